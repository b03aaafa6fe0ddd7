package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

func deviceState(t *testing.T, n *node.Node, want string) {
	t.Helper()
	within(t, soon, "the device is "+want, func() bool {
		return strings.Contains(administer(t, n, "", "user", "device", "list", user), want)
	})
}

// TestDevicesOfASource: a lock in a source suspends devices while it lasts, and a removal until an
// administrator resumes them. This also holds if the source is the lookup of an upstream.
func TestDevicesOfASource(t *testing.T) {
	for _, lookup := range []bool{false, true} {
		t.Run(fmt.Sprint("lookup=", lookup), func(t *testing.T) {
			t.Parallel()
			_, push := pushTo(t, 0)
			delete(push, "apple_certificate")
			dir := t.TempDir()
			setUser := func(name, hash string) string {
				return write(t, dir, "users", name+":"+hash+"\n")
			}
			hash := "{PLAIN}" + password
			source := map[string]any{"name": "staff", "kind": "passwd-file", "file": setUser(user, hash)}
			settings := node.Settings{"push": push, "auth": {"source": []map[string]any{source}}}
			var n *node.Node
			if lookup {
				d := startUpstream(t, dovecot.Config{Master: "master"}, "ada")
				n = nodeBefore(t, d, settings, map[string]any{"login": "master", "master_user": "master", "master_password": password, "lookup": "staff"})
			} else {
				var err error
				n, err = node.New(binary, t.TempDir(), settings)
				must(t, err)
			}
			serve(t, n)
			rawLogin(t, n.IMAP)
			administer(t, n, "", "user", "device", "add", user, "ntfy", "--topic", "k3x9")
			setUser(user, "!"+hash)
			deviceState(t, n, "may not log in")
			setUser(user, hash)
			deviceState(t, n, "active")
			if lookup {
				return // users without an entry go to the upstream's address
			}
			setUser("other@example.org", hash)
			deviceState(t, n, "was removed")
			setUser(user, "{PLAIN}another")
			within(t, soon, "the next owner logs in", func() bool {
				_, err := rawConnect(t, n.IMAP).try(fmt.Sprintf("LOGIN %q another", user))
				return err == nil
			})
			deviceState(t, n, "was removed")
			administer(t, n, "", "user", "device", "resume", user)
			deviceState(t, n, "active")
		})
	}
}

// TestDevicesOfAReplacedAccount: after the INBOX on Dovecot has become another one, only a new
// device gets its mail.
func TestDevicesOfAReplacedAccount(t *testing.T) {
	t.Parallel()
	p, push := pushTo(t, 0)
	delete(push, "apple_certificate")
	d := startUpstream(t, dovecot.Config{Master: "master"}, "ada")
	n := nodeBefore(t, d, node.Settings{"push": push, "events": {"watch_interval": "1s"}},
		map[string]any{"login": "master", "master_user": "master", "master_password": password})
	serve(t, n)
	awaitPushGroup(t, n)
	doveadm := func(stdin string, args ...string) {
		t.Helper()
		_, err := d.Doveadm(t.Context(), stdin, args...)
		must(t, err)
	}
	administer(t, n, "", "user", "device", "add", user, "ntfy", "--topic", "old")
	within(t, soon, "the mailbox is watched", func() bool {
		return strings.Contains(administer(t, n, "", "events", "watches", "--json"), "next_uid")
	})
	doveadm("", "mailbox", "update", "-u", "ada", "--uid-validity", "7", "INBOX")
	administer(t, n, "", "user", "device", "add", user, "ntfy", "--topic", "new")
	within(t, soon, "the watch has started over", func() bool {
		return strings.Contains(administer(t, n, "", "events", "watches", "--json"), "last_reset")
	})
	doveadm(mail("private"), "save", "-u", "ada", "-m", "INBOX")
	awaitNotice(t, p, "new", "private")
	within(t, soon, "the old device is suspended", func() bool { return strings.Contains(n.Log(), "a device is suspended") })
	deviceState(t, n, "was replaced")
	if got := p.Notices("old"); len(got) > 0 {
		t.Errorf("the old device got %q", got)
	}
}
