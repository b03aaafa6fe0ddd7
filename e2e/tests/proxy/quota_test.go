//go:build unix

package proxy

import (
	"reflect"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2/imapclient"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

// TestProxyQuota: through a node, clients see the quota of Dovecot's quota plugin, and a message
// over quota is refused.
func TestProxyQuota(t *testing.T) {
	f := e2e.StartProxies(t, 1, dovecot.Config{Quota: "storage=10K:messages=3"}, nil, nil)
	c, err := imapclient.DialInsecure(f.Nodes[0].IMAP, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Login(e2e.User, e2e.Password).Wait(); err != nil {
		t.Fatal(err)
	}
	add := func(size int) error {
		mail := "Subject: x\r\n\r\n" + strings.Repeat("x", size) + "\r\n"
		w := c.Append("INBOX", int64(len(mail)), nil)
		w.Write([]byte(mail))
		w.Close()
		_, err := w.Wait()
		return err
	}
	if err := add(3000); err != nil {
		t.Fatal(err)
	}
	got, err := c.GetQuotaRoot("INBOX").Wait()
	if err != nil {
		t.Fatal(err)
	}
	want, err := f.Direct(t).GetQuotaRoot("INBOX").Wait()
	if err != nil || len(want) == 0 || !reflect.DeepEqual(got, want) {
		t.Errorf("through the node %+v, directly %+v, %v", got, want, err)
	}
	if err := add(9000); err == nil || !strings.Contains(err.Error(), "OVERQUOTA") {
		t.Errorf("a message over quota: %v", err)
	}
}

// TestThunderbirdQuota fills an account, and checks that Thunderbird then shows its quota bar.
func TestThunderbirdQuota(t *testing.T) {
	e2e.SkipIfShort(t)
	e2e.Need(t, "python3", "thunderbird")
	t.Parallel()
	n := e2e.StartNode(t, node.Settings{"quota": {"default_storage": "1KiB"}})
	e2e.Thunderbird(t, "--imap", n.IMAP, "--cert", n.CertFile, "deliver", n.IMAP, "quota")
}
