//go:build linux

package proxy

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/courier"
	"github.com/starling-mail/starling/e2e/cyrus"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/testhost"
)

// The tests in this file compare the proxy with a direct connection.

// dropInProxy starts a node that keeps the separator of the server at an address. keys are further
// ones of its backend.
func dropInProxy(t *testing.T, address string, keys map[string]any) *node.Node {
	t.Helper()
	upstream := map[string]any{"address": address, "tls": "none", "users": []string{"*"}}
	maps.Copy(upstream, keys)
	n, err := node.New(e2e.Binary, t.TempDir(), node.Settings{"store": {"kind": "none"}, "upstream": {"mail": upstream}})
	e2e.Must(t, err)
	e2e.Serve(t, n)
	return n
}

// appendCommand returns the command that appends a message.
func appendCommand(name string) string {
	const text = "Subject: x\r\n\r\ntext\r\n"
	return fmt.Sprintf("APPEND %s {%d+}\r\n%s", name, len(text), text)
}

// withNestedMail starts a Dovecot with the separator ".", and two messages in nested mailboxes.
func withNestedMail(t *testing.T, c dovecot.Config) *dovecot.Server {
	t.Helper()
	testhost.NeedReal(t)
	server := e2e.StartDovecot(t, c, e2e.User)
	direct := e2e.RawLogin(t, server.IMAP)
	for _, name := range []string{"Lists.go", "INBOX.Bills"} {
		direct.Command(t, "CREATE "+name)
		direct.Command(t, "SUBSCRIBE "+name)
		direct.Command(t, appendCommand(name))
	}
	return server
}

func TestKeptSeparator(t *testing.T) {
	t.Parallel()
	server := withNestedMail(t, dovecot.Config{ACL: true})
	direct, proxied := e2e.RawLogin(t, server.IMAP), e2e.RawLogin(t, dropInProxy(t, server.IMAP, nil).IMAP)
	proxied.Command(t, "CREATE Work.2026")
	proxied.Command(t, "RENAME Work.2026 Work.2027")
	proxied.Command(t, `APPEND Work.2027 CATENATE (URL "/Lists.go/;UID=1")`)
	proxied.Command(t, "SELECT INBOX.Bills")
	proxied.Command(t, "COPY 1 Work.2027")
	for _, command := range []string{
		`NAMESPACE`, `LIST "" ""`, `LIST "" Lists.%`, `LIST Work. *`, `LIST "" Lists/%`, `LSUB "" *.*`, `MYRIGHTS Lists.go`,
		`STATUS Work.2027 (MESSAGES)`, `XLIST "" Lists.go`,
	} {
		got, gotErr := proxied.Try(command)
		want, wantErr := direct.Try(command)
		for _, lines := range [][]string{got, want} {
			for i, line := range lines {
				lines[i] = strings.NewReplacer(`"`, "", ` \UnMarked`, "", ` \Marked`, "").Replace(line)
			}
			slices.Sort(lines)
		}
		if !slices.Equal(got, want) || (gotErr == nil) != (wantErr == nil) {
			t.Errorf("%s: %q, %v; directly: %q, %v", command, got, gotErr, want, wantErr)
		}
	}
	if _, err := proxied.Try("EXAMINE Lists/go"); err == nil {
		t.Error("a mailbox has a second name")
	}
}

func TestMbsyncSwitchesWithoutDownloads(t *testing.T) {
	e2e.Need(t, "mbsync")
	t.Parallel()
	server := withNestedMail(t, dovecot.Config{})
	proxy := dropInProxy(t, server.IMAP, nil)
	dir := t.TempDir()
	local := filepath.Join(dir, "mail")
	e2e.Must(t, os.Mkdir(local, 0o700))
	for i, address := range []string{server.IMAP, proxy.IMAP, server.IMAP} {
		rc := fmt.Sprintf(e2e.Mbsyncrc, e2e.Port(address), e2e.User, e2e.Password, server.CertFile, local)
		rc = strings.Replace(rc, "SSLType IMAPS", "SSLType None", 1)
		traffic := e2e.Run(t, "mbsync", "-Dn", "-c", e2e.WriteFile(t, dir, "mbsyncrc", rc), "all")
		e2e.WantOutput(t, traffic, `"Lists.go"`)
		if downloads := strings.Contains(traffic, "BODY.PEEK[]"); downloads != (i == 0) {
			t.Errorf("run %d:\n%s", i+1, traffic)
		}
	}
}

func TestThunderbirdSwitchesWithoutDownloads(t *testing.T) {
	e2e.Need(t, "python3", "thunderbird")
	t.Parallel()
	server := withNestedMail(t, dovecot.Config{})
	proxy := dropInProxy(t, server.IMAP, nil)
	output := e2e.Run(t, "python3", "thunderbird/tb.py", "--user", e2e.User, "--password", e2e.Password,
		"--imap", server.IMAP, "switch", proxy.IMAP, "switch", server.IMAP)
	if strings.Count(output, "2 messages stay") != 2 {
		t.Error(output)
	}
}

func TestProxyWithIndexInMemory(t *testing.T) {
	t.Parallel()
	server := withNestedMail(t, dovecotWith(t, map[string]string{
		"2.3": "mail_location = maildir:~/Maildir:INDEX=MEMORY",
		"2.4": "mail_index_path = MEMORY",
	}))
	proxy := dropInProxy(t, server.IMAP, nil)
	first, second := e2e.RawLogin(t, proxy.IMAP), e2e.RawLogin(t, proxy.IMAP)
	e2e.WantOutput(t, first.Answer(t, "SELECT Lists.go (CONDSTORE)"), "[NOMODSEQ]")
	second.Command(t, `LIST "" * RETURN (STATUS (MESSAGES))`) // the node knows the mailbox before its SELECT
	e2e.WantOutput(t, second.Answer(t, "SELECT INBOX.Bills"), "* 1 EXISTS")
	second.Command(t, appendCommand("Lists.go"))
	e2e.WantOutput(t, first.Answer(t, "NOOP"), "* 2 EXISTS")
}

// dovecotWith returns a configuration with the settings for the series of the installed Dovecot.
func dovecotWith(t *testing.T, settings map[string]string) dovecot.Config {
	t.Helper()
	e2e.Need(t, "doveadm")
	series, err := dovecot.Series()
	e2e.Must(t, err)
	return dovecot.Config{Extra: settings[series]}
}

func dovecotWithMbox(t *testing.T) dovecot.Config {
	t.Helper()
	return dovecotWith(t, map[string]string{
		"2.3": "mail_location = mbox:~/mail:INBOX=~/inbox",
		"2.4": "mail_driver = mbox\nmail_path = ~/mail\nmail_inbox_path = ~/inbox",
	})
}

// TestRenamedInboxOnMbox: Dovecot creates a new INBOX, which is no sign of lost storage.
func TestRenamedInboxOnMbox(t *testing.T) {
	testhost.NeedReal(t)
	t.Parallel()
	users := []string{"ada@example.org", "bob@example.org", "cat@example.org"}
	for _, mode := range []string{"track", "relay"} {
		t.Run(mode, func(t *testing.T) {
			server := e2e.StartDovecot(t, dovecotWithMbox(t), users...)
			proxy := dropInProxy(t, server.IMAP, map[string]any{"mode": mode})
			for _, user := range users {
				c := e2e.RawSession(t, proxy.IMAP, user, appendCommand("INBOX"), "SELECT INBOX", "UNSELECT")
				c.Command(t, "RENAME inbox Old")
				e2e.WantOutput(t, c.Answer(t, "SELECT INBOX"), "* 0 EXISTS")
			}
			status, _ := proxy.Run(t.Context(), "", "status") // a busy machine may cause a warning
			e2e.WantOutput(t, status, "on 1 node")
			if strings.Contains(status, "replaced") {
				t.Error(status)
			}
		})
	}
}

func TestProxyCreatesParentOnMbox(t *testing.T) {
	testhost.NeedReal(t)
	t.Parallel()
	server := e2e.StartDovecot(t, dovecotWithMbox(t), e2e.User)
	c := e2e.RawLogin(t, dropInProxy(t, server.IMAP, nil).IMAP)
	direct := e2e.RawLogin(t, server.IMAP)
	direct.Command(t, "CREATE Home/")
	c.Command(t, "CREATE Work/")
	// Dovecot 2.3 creates a directory for further mailboxes, and 2.4.1 a mailbox.
	want := strings.ReplaceAll(direct.Answer(t, `LIST "" Home`), "Home", "Work")
	// The node asks for the status of a new mailbox, after which Dovecot lists it as \UnMarked.
	got := strings.Replace(direct.Answer(t, `LIST "" Work`), ` \UnMarked`, "", 1)
	e2e.WantOutput(t, got, want)
	if strings.Contains(want, `\Noselect`) {
		c.Command(t, "CREATE Work/Bills")
		e2e.WantOutput(t, c.Answer(t, `LIST "" Work`), `\Noselect`)
	}
}

func startCourier(t *testing.T) (imap string) {
	server, err := courier.Start(t.Context(), courier.Config{Users: []string{e2e.User}, Password: e2e.Password})
	if errors.Is(err, courier.ErrMissing) && !e2e.Strict() {
		t.Skip(err)
	}
	e2e.Must(t, err)
	t.Cleanup(func() { e2e.Must(t, server.Close()) })
	return server.IMAP
}

func TestProxyCreatesParentOnCourier(t *testing.T) {
	t.Parallel()
	c := e2e.RawLogin(t, dropInProxy(t, startCourier(t), nil).IMAP)
	c.Command(t, "CREATE INBOX.Work.")
	e2e.WantOutput(t, c.Answer(t, "NAMESPACE"), "((INBOX. .))")
}

// Courier answers a FETCH with the flags that it knew before, and only then reports a change.
func TestProxyMarksAsReadAgainOnCourier(t *testing.T) {
	t.Parallel()
	backend := startCourier(t)
	direct := e2e.RawLogin(t, backend)
	direct.Command(t, "APPEND INBOX (\\Seen) {17}\r\nSubject: x\r\n\r\nx\r\n")
	direct.Command(t, "SELECT INBOX")
	c := e2e.RawLogin(t, dropInProxy(t, backend, map[string]any{"idle": false}).IMAP)
	c.Command(t, "SELECT INBOX")
	c.Command(t, "FETCH 1 BODY.PEEK[]")

	direct.Command(t, `STORE 1 -FLAGS (\Seen)`)
	c.Command(t, "FETCH 1 BODY[]")
	direct.Command(t, "SELECT INBOX")
	e2e.WantOutput(t, direct.Answer(t, "FETCH 1 FLAGS"), `\Seen`)
}

func TestProxyRenamesInboxOnCyrus(t *testing.T) {
	t.Parallel()
	server, err := cyrus.Start(t.Context(), cyrus.Config{Users: []string{"ada"}, Password: e2e.Password})
	if errors.Is(err, cyrus.ErrMissing) && !e2e.Strict() {
		t.Skip(err)
	}
	e2e.Must(t, err)
	t.Cleanup(func() { e2e.Must(t, server.Close()) })
	c := e2e.RawLogin(t, dropInProxy(t, server.IMAP, map[string]any{"strip_domain": true}).IMAP)
	c.Command(t, appendCommand("INBOX"))
	c.Command(t, "SELECT INBOX")
	e2e.WantOutput(t, c.Answer(t, "RENAME INBOX Old")+c.Answer(t, "NOOP"), "* 1 EXPUNGE")
	e2e.WantOutput(t, c.Answer(t, "STATUS Old (MESSAGES)"), "MESSAGES 1")
}

func TestProxyStoresOnExpungedMessage(t *testing.T) {
	t.Parallel()
	server := withNestedMail(t, dovecot.Config{})
	proxy := dropInProxy(t, server.IMAP, nil)
	direct, proxied, other := e2e.RawLogin(t, server.IMAP), e2e.RawLogin(t, proxy.IMAP), e2e.RawLogin(t, proxy.IMAP)
	other.Command(t, appendCommand("Lists.go"))
	for _, c := range []*e2e.Raw{direct, proxied, other} {
		c.Command(t, "SELECT Lists.go")
	}
	for _, c := range []*e2e.Raw{direct, proxied} {
		e2e.WantOutput(t, c.Answer(t, "SEARCH RETURN (PARTIAL 4:2) ALL"), "PARTIAL (2:4 2)")
	}
	other.Command(t, `STORE 1 +FLAGS (\Deleted)`)
	other.Command(t, "EXPUNGE")
	direct.Command(t, `STORE 1:2 +FLAGS (\Seen)`)
	e2e.WantOutput(t, proxied.Answer(t, `STORE 1:2 +FLAGS (\Flagged)`), `\Flagged`)
}

func TestDeliveryToUnixSocket(t *testing.T) {
	testhost.NeedReal(t)
	t.Parallel()
	backend := e2e.StartNode(t, nil)
	lmtp, err := testhost.FreeAddr()
	e2e.Must(t, err)
	proxy, err := node.New(e2e.Binary, t.TempDir(), node.Settings{
		"store":    {"kind": "none"},
		"listen":   {"lmtp": lmtp},
		"upstream": {"mail": map[string]any{"address": backend.IMAP, "tls": "none", "users": []string{"*"}, "lmtp": "unix:" + backend.LMTPSocket}},
	})
	e2e.Must(t, err)
	e2e.Serve(t, proxy)
	e2e.SieveFilter{LMTP: lmtp}.Deliver(t, "by the socket", "")
	e2e.WantOutput(t, e2e.RawLogin(t, backend.IMAP).Answer(t, "STATUS INBOX (MESSAGES)"), "MESSAGES 1")
}
