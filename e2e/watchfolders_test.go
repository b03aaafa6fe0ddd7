//go:build unix

package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

// TestWatchOnlyMatches: a pattern reports nothing from an INBOX that it does not match.
func TestWatchOnlyMatches(t *testing.T) {
	t.Parallel()
	d, log := startUpstream(t, dovecot.Config{Services: true, NoSync: true}, "ada"), newNoticeLog(t, "127.0.0.1")
	_, err := d.Doveadm(t.Context(), "", "mailbox", "create", "-u", "ada", "Orders")
	must(t, err)
	serve(t, nodeBefore(t, d, node.Settings{
		"events":  {"watch_interval": "1d"},
		"webhook": {"all": log.table(true)},
		"watch":   {"": map[string]any{"users": []string{user}, "password": password, "mailboxes": []string{"Order*"}}},
	}, nil))
	log.awaitKind(t, 1, "watch.started")
	for _, subject := range []string{"first", "second", "third"} {
		deliverAt(t, d.LMTP, "ada", mail("private"))
		_, err := d.Doveadm(t.Context(), mail(subject), "save", "-u", "ada", "-m", "Orders")
		must(t, err)
		log.awaitMail(t, "Orders", subject)
	}
	if leaked := log.matching(func(n notice) bool { return n.Mailbox == "INBOX" }); len(leaked) > 0 {
		t.Errorf("%+v", leaked)
	}
}

// TestWatchManyFolders: a watch of 100 folders on Dovecot with its default limit reports mail in any
// of them without regular polls, and leaves room for the user's own clients.
func TestWatchManyFolders(t *testing.T) {
	t.Parallel()
	var folders []string
	for i := range 100 {
		folders = append(folders, fmt.Sprint("Folder", i))
	}
	for name, watched := range map[string][]string{"pattern": {"*"}, "names": folders} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := startUpstream(t, dovecot.Config{PerUser: dovecot.PackagedPerUser, NoSync: true}, "ada")
			doveadm := func(stdin string, args ...string) {
				t.Helper()
				_, err := d.Doveadm(t.Context(), stdin, args...)
				must(t, err)
			}
			doveadm("", append([]string{"mailbox", "create", "-u", "ada"}, folders...)...)
			log, admin := newNoticeLog(t, "127.0.0.1"), freeOn(t, 1)
			n := nodeBefore(t, d, node.Settings{
				"admin":   {"listen": admin},
				"events":  {"watch_interval": "1d"},
				"webhook": {"all": log.table(true, "messages.added", "watch")},
				"watch":   {"": map[string]any{"users": []string{user}, "password": password, "mailboxes": watched}},
			}, nil)
			serve(t, n)
			log.awaitKind(t, 1, "watch.started")
			arrives := func(folder string) {
				t.Helper()
				doveadm(mail("in "+folder), "save", "-u", "ada", "-m", folder)
				if e := log.awaitMail(t, folder, "in "+folder); e.Message["arrived"] != true {
					t.Errorf("%+v", e)
				}
			}
			arrives("Folder99")

			for range 4 { // a desktop client and a phone, which connect directly
				client, err := imapLogin(d.IMAP, "ada", password)
				must(t, err)
				defer client.Close()
			}
			defer idling(t, n, false).Close()
			arrives("Folder0")
			arrives("Folder57")
			if name == "pattern" {
				doveadm("", "mailbox", "create", "-u", "ada", "Later")
				arrives("Later")
			}
			if m := metricsOf(t, admin); !strings.Contains(m, "\nstarling_watch_connections 3\n") {
				t.Errorf("not three reserved connections:\n%s", m)
			}
			if failures := log.matching(func(n notice) bool { return n.Kind == "watch.failed" }); len(failures) > 0 {
				t.Errorf("%+v", failures)
			}
		})
	}
}
