//go:build unix

package newmail

import (
	"encoding/json"
	"reflect"
	"slices"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

const describedMail = "From: =?utf-8?q?Gr=C3=A4ce?= <grace@example.org>\r\nTo: team: ada@example.org, Bob <bob@example.org>;\r\nCc: eve@example.org\r\n" +
	"Subject: =?utf-8?q?Pl=C3=A4ne_\"1\"?=\r\nDate: Mon, 23 Nov 2026 10:00:00 +0100\r\nMessage-ID: <plans@e2e.example>\r\nMIME-Version: 1.0\r\n" +
	"Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\nContent-Type: text/html\r\n\r\n<p>See the <b>plans</b>.\r\n" +
	"--b\r\nContent-Type: application/pdf\r\nContent-Disposition: attachment; filename*=utf-8''Pl%C3%A4ne.pdf\r\n\r\n12345\r\n--b--\r\n"

// TestDescribe: a mail has the same description in the built-in store, in a watched mailbox of a backend,
// and in one that only a client has open. A copy has not arrived. Other webhooks get no description.
func TestDescribe(t *testing.T) {
	t.Parallel()
	const local, watched, open = "ada@example.net", "bob@example.org", "cy@example.org"
	d := e2e.StartDovecot(t, dovecot.Config{Services: true, Master: "master"}, "bob", "cy")
	described, plain, all := e2e.NewNoticeLog(t, "127.0.0.1"), e2e.NewNoticeLog(t, "127.0.0.1"), e2e.NewNoticeLog(t, "127.0.0.1")
	n := e2e.NewProxyNode(t, d, node.Settings{
		"webhook": {"described": described.Table(true, "messages.added", "watch"), "plain": plain.Table(false, "messages.added"), "all": all.Table(false, "messages")},
		"watch":   {"": map[string]any{"users": []string{watched}, "mailboxes": []string{"INBOX", "Work/2026"}, "password": e2e.Password}},
	}, map[string]any{"address": d.IMAP, "tls": "none", "ca_file": "", "server_name": "", "lmtp": d.LMTP})
	e2e.Must(t, e2e.LoginAt(t, d.IMAP, "bob").Create("Work.2026", nil).Wait())
	e2e.Serve(t, n)
	e2e.Must(t, n.AddUser(t.Context(), local, e2e.Password))
	described.AwaitKind(t, 1, "watch.started")
	var want map[string]any
	e2e.Must(t, json.Unmarshal([]byte(`{"uid": 1, "arrived": true, "from": {"name": "Gräce", "address": "grace@example.org"},
		"to": [{"address": "ada@example.org"}, {"name": "Bob", "address": "bob@example.org"}], "cc": [{"address": "eve@example.org"}],
		"subject": "Pläne \"1\"", "date": "2026-11-23T10:00:00+01:00", "message_id": "plans@e2e.example", "preview": "See the plans.",
		"attachments": [{"name": "Pläne.pdf", "type": "application/pdf", "size": 5}]}`), &want))
	for _, name := range []string{local, watched, open} {
		c := e2e.LoginAt(t, n.IMAP, name)
		folder := "Work.2026" // events have "/" for every separator
		if name == local {
			folder = "Work/2026"
		}
		if name != watched {
			e2e.Must(t, c.Create(folder, nil).Wait())
		}
		_, err := c.Select("INBOX", nil).Wait()
		e2e.Must(t, err)
		if name == open { // earlier mail is part of the mailbox's first state
			all.Await(t, 1, "the node follows the mailbox", func(n e2e.Notice) bool { return n.User == open && n.Truncated })
		}
		e2e.DeliverAt(t, n.LMTP, name, describedMail)
		got := described.Await(t, 1, name, func(n e2e.Notice) bool { return n.User == name && n.Message != nil }).Message
		size, _ := got["size"].(float64)
		received := got["received"]
		delete(got, "size")
		if _, hasID := got["email_id"]; hasID != (name == local) {
			t.Errorf("%s: only mail of the built-in store has an email_id, but got %v", name, got)
		}
		delete(got, "email_id")
		if delete(got, "received"); !reflect.DeepEqual(got, want) || int(size) < len(describedMail) || received == nil {
			t.Errorf("%s: size %v, received %v, %v\nwant %v", name, size, received, got, want)
		}
		if name == open {
			continue // a copy within seconds counts as arrived here
		}
		e2e.Must(t, c.Noop().Wait())
		// On a backend, an unread copy within seconds looks like a filter's.
		read := &imap.StoreFlags{Op: imap.StoreFlagsAdd, Silent: true, Flags: []imap.Flag{imap.FlagSeen}}
		e2e.Must(t, c.Store(imap.UIDSetNum(1), read, nil).Close())
		_, err = c.Copy(imap.UIDSetNum(1), folder).Wait()
		e2e.Must(t, err)
		copied := described.Await(t, 1, "the copy of "+name, func(n e2e.Notice) bool { return n.User == name && n.Mailbox == "Work/2026" })
		if copied.Message["arrived"] != false || copied.Subject() != want["subject"] {
			t.Errorf("%s: the copy is %v", name, copied.Message)
		}
	}
	plain.Await(t, 5, "the other webhook", func(n e2e.Notice) bool { return n.Added != "" })
	if got, want := plain.Added(), []string{"INBOX 1", "INBOX 1", "INBOX 1", "Work/2026 1", "Work/2026 1"}; !slices.Equal(got, want) || len(described.Added()) != 5 {
		t.Errorf("%q, want %q; described: %q", got, want, described.Added())
	}
}
