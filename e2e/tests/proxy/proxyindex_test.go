//go:build unix

package proxy

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

// TestProxyIndexLost removes Dovecot's index files while a client is connected. Dovecot then refuses
// the mailbox on all old connections, so the node must use new ones.
func TestProxyIndexLost(t *testing.T) {
	d := e2e.StartDovecot(t, dovecot.Config{}, e2e.User)
	f := &e2e.ProxyCluster{Upstream: d}
	f.Doveadm(t, e2e.Mail("hello"), "save", e2e.User)
	n := e2e.NewProxyNode(t, d, node.Settings{"store": {"kind": "none"}, "imap": {"plaintext_auth": "always"}}, map[string]any{"strip_domain": false})
	e2e.Serve(t, n)
	c := e2e.RawLogin(t, n.IMAP)
	c.Command(t, "SELECT INBOX")
	c.Command(t, `STORE 1 +FLAGS (\Seen)`)
	files, err := filepath.Glob(filepath.Join(d.Mail("ada"), "dovecot.index*"))
	if err != nil || len(files) == 0 {
		t.Fatal("no index files", err)
	}
	for _, name := range files {
		if err := os.Remove(name); err != nil {
			t.Fatal(err)
		}
	}
	refused := 0
	reconnected := false
	for range 20 {
		for _, command := range []string{`STORE 1 +FLAGS (\Flagged)`, "STATUS INBOX (MESSAGES)", `STORE 1 -FLAGS (\Flagged)`} {
			_, err := c.Try(command)
			if err == nil {
				continue
			}
			t.Log(command, err)
			// The new index has lower mod-sequences. If the node sees them, it ends the session.
			ended := errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
			if ended && !reconnected {
				reconnected = true
				c = e2e.RawLogin(t, n.IMAP)
				c.Command(t, "SELECT INBOX")
				continue
			}
			refused++
		}
	}
	if refused > 3 {
		t.Errorf("%d commands were refused", refused)
	}
}
