//go:build unix

package newmail

import (
	"fmt"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

func deviceState(t *testing.T, n *node.Node, want string) {
	t.Helper()
	e2e.Within(t, e2e.Soon, "the device is "+want, func() bool {
		return strings.Contains(e2e.Administer(t, n, "", "user", "device", "list", e2e.User), want)
	})
}

// TestDevicesOfASource: a lock in a source suspends devices while it lasts, and a removal until an
// administrator resumes them. This also holds if the source is the lookup of a backend.
func TestDevicesOfASource(t *testing.T) {
	for _, lookup := range []bool{false, true} {
		t.Run(fmt.Sprint("lookup=", lookup), func(t *testing.T) {
			t.Parallel()
			_, push := e2e.PushTo(t, 0)
			delete(push, "apple_certificate")
			dir := t.TempDir()
			setUser := func(name, hash string) string {
				return e2e.WriteFile(t, dir, "users", name+":"+hash+"\n")
			}
			hash := "{PLAIN}" + e2e.Password
			source := map[string]any{"name": "staff", "kind": "passwd-file", "file": setUser(e2e.User, hash)}
			settings := node.Settings{"push": push, "auth": {"source": []map[string]any{source}}}
			var n *node.Node
			if lookup {
				d := e2e.StartDovecot(t, dovecot.Config{Master: "master"}, "ada")
				n = e2e.NewProxyNode(t, d, settings, map[string]any{"login": "master", "master_user": "master", "master_password": e2e.Password, "lookup": "staff"})
			} else {
				var err error
				n, err = node.New(e2e.Binary, t.TempDir(), settings)
				e2e.Must(t, err)
			}
			e2e.Serve(t, n)
			e2e.RawLogin(t, n.IMAP)
			e2e.Administer(t, n, "", "user", "device", "add", e2e.User, "ntfy", "--topic", "k3x9")
			setUser(e2e.User, "!"+hash)
			deviceState(t, n, "may not log in")
			setUser(e2e.User, hash)
			deviceState(t, n, "active")
			if lookup {
				return // users without an entry go to the backend's address
			}
			setUser("other@example.org", hash)
			deviceState(t, n, "was removed")
			setUser(e2e.User, "{PLAIN}another")
			e2e.Within(t, e2e.Soon, "the next owner logs in", func() bool {
				_, err := e2e.RawConnect(t, n.IMAP).Try(fmt.Sprintf("LOGIN %q another", e2e.User))
				return err == nil
			})
			deviceState(t, n, "was removed")
			e2e.Administer(t, n, "", "user", "device", "resume", e2e.User)
			deviceState(t, n, "active")
		})
	}
}

// TestDevicesOfAReplacedAccount: after the INBOX on Dovecot has become another one, only a new
// device gets its mail.
func TestDevicesOfAReplacedAccount(t *testing.T) {
	t.Parallel()
	p, push := e2e.PushTo(t, 0)
	delete(push, "apple_certificate")
	d := e2e.StartDovecot(t, dovecot.Config{Master: "master"}, "ada")
	n := e2e.NewProxyNode(t, d, node.Settings{"push": push, "events": {"watch_interval": "1s"}},
		map[string]any{"login": "master", "master_user": "master", "master_password": e2e.Password})
	e2e.Serve(t, n)
	e2e.AwaitPushGroup(t, n)
	doveadm := func(stdin string, args ...string) {
		t.Helper()
		_, err := d.Doveadm(t.Context(), stdin, args...)
		e2e.Must(t, err)
	}
	e2e.Administer(t, n, "", "user", "device", "add", e2e.User, "ntfy", "--topic", "old")
	e2e.Within(t, e2e.Soon, "the mailbox is watched", func() bool {
		return strings.Contains(e2e.Administer(t, n, "", "events", "watches", "--json"), "next_uid")
	})
	doveadm("", "mailbox", "update", "-u", "ada", "--uid-validity", "7", "INBOX")
	e2e.Administer(t, n, "", "user", "device", "add", e2e.User, "ntfy", "--topic", "new")
	e2e.Within(t, e2e.Soon, "the watch has started over", func() bool {
		return strings.Contains(e2e.Administer(t, n, "", "events", "watches", "--json"), "last_reset")
	})
	doveadm(e2e.Mail("private"), "save", "-u", "ada", "-m", "INBOX")
	awaitNotice(t, p, "new", "private")
	e2e.Within(t, e2e.Soon, "the old device is suspended", func() bool { return strings.Contains(n.Log(), "a device is suspended") })
	deviceState(t, n, "was replaced")
	if got := p.Notices("old"); len(got) > 0 {
		t.Errorf("the old device got %q", got)
	}
}
