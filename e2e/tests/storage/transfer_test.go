//go:build unix

package storage

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"
	"github.com/google/go-cmp/cmp"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
)

// contents are the mailboxes of an account, as a client sees them.
type contents map[string]box

type box struct {
	UIDValidity uint32
	Subscribed  bool
	Messages    []message
}

type message struct {
	UID   imap.UID
	Flags []imap.Flag
	Date  string // INTERNALDATE
	Text  string
}

// read returns the contents of the whole account.
func read(t *testing.T, c *imapclient.Client) contents {
	t.Helper()
	list, err := c.List("", "*", nil).Collect()
	if err != nil {
		t.Fatal(err)
	}
	subscribed, err := c.List("", "*", &imap.ListOptions{SelectSubscribed: true}).Collect()
	if err != nil {
		t.Fatal(err)
	}
	all := contents{}
	for _, data := range list {
		sel := e2e.Select(t, c, data.Mailbox)
		b := box{UIDValidity: sel.UIDValidity, Subscribed: slices.ContainsFunc(subscribed, func(s *imap.ListData) bool { return s.Mailbox == data.Mailbox })}
		if sel.NumMessages > 0 {
			rows, err := c.Fetch(imap.SeqSet{{Start: 1}}, &imap.FetchOptions{
				UID: true, Flags: true, InternalDate: true, BodySection: []*imap.FetchItemBodySection{{Peek: true}},
			}).Collect()
			if err != nil {
				t.Fatal(err)
			}
			for _, r := range rows {
				flags := slices.Sorted(slices.Values(slices.DeleteFunc(r.Flags, func(f imap.Flag) bool { return f == `\Recent` })))
				b.Messages = append(b.Messages, message{r.UID, flags, r.InternalDate.UTC().String(), string(r.BodySection[0].Bytes)})
			}
		}
		all[data.Mailbox] = b
	}
	return all
}

// TestTransfer moves an account from a real Dovecot to Starling and back. Clients need not download
// their mail again: UIDs, UIDVALIDITY, flags, keywords, dates and subscriptions stay the same.
func TestTransfer(t *testing.T) {
	old := startDovecot(t, "")
	want := contents{}
	func() {
		c := loginDovecot(t, old)
		for _, name := range []string{"Work", "Work.Plans", "Empty"} {
			if err := c.Create(name, nil).Wait(); err != nil {
				t.Fatal(err)
			}
		}
		for _, name := range []string{"INBOX", "Work.Plans"} {
			if err := c.Subscribe(name).Wait(); err != nil {
				t.Fatal(err)
			}
		}
		for i, flags := range [][]imap.Flag{nil, {imap.FlagSeen}, {imap.FlagSeen, imap.FlagAnswered, "$Label1"}, {imap.FlagFlagged, "later"}} {
			e2e.Append(t, c, "INBOX", e2e.Mail("inbox "+string(rune('a'+i))), flags...)
			e2e.Append(t, c, "Work.Plans", e2e.Mail("plan "+string(rune('a'+i))), flags...)
		}
		e2e.Select(t, c, "INBOX") // leaves a gap in the UIDs
		e2e.StoreFlag(t, c, imap.SeqSetNum(2), imap.StoreFlagsAdd, imap.FlagDeleted)
		if err := c.Expunge().Close(); err != nil {
			t.Fatal(err)
		}
		for name, b := range read(t, c) {
			want[strings.ReplaceAll(name, ".", "/")] = b
		}
	}()
	if err := old.Stop(e2e.TestTimeout); err != nil {
		t.Fatal(err)
	}

	n := e2e.StartNode(t, nil)
	if _, err := n.Run(t.Context(), "", "import", e2e.User, old.Mail("ada")); err != nil {
		t.Fatal(err)
	}
	got := read(t, e2e.Login(t, n, nil))
	for name := range got { // the empty mailboxes that every new account has
		if _, ok := want[name]; !ok && len(got[name].Messages) == 0 {
			delete(got, name)
		}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Fatalf("after import (- Dovecot, + Starling):\n%s", diff)
	}

	// A second import adds no message.
	if _, err := n.Run(t.Context(), "", "import", e2e.User, old.Mail("ada")); err != nil {
		t.Fatal(err)
	}
	if again := read(t, e2e.Login(t, n, nil)); len(again["INBOX"].Messages) != len(want["INBOX"].Messages) {
		t.Errorf("after the second import, INBOX has %d messages", len(again["INBOX"].Messages))
	}

	// A dot in a name does not begin a new level, and Dovecot can still open the mailbox.
	c := e2e.Login(t, n, nil)
	if err := c.Create("Work/Plans 1.5", nil).Wait(); err != nil {
		t.Fatal(err)
	}
	e2e.Append(t, c, "Work/Plans 1.5", e2e.Mail("dotted"))
	want[`Work/Plans 1\2e5`] = read(t, c)["Work/Plans 1.5"]

	folder := filepath.Join(t.TempDir(), "export")
	if _, err := n.Run(t.Context(), "", "export", e2e.User, folder); err != nil {
		t.Fatal(err)
	}
	back := startDovecot(t, folder)
	got = contents{}
	for name, b := range read(t, loginDovecot(t, back)) {
		if name = strings.ReplaceAll(name, ".", "/"); len(b.Messages) > 0 {
			got[name] = b
		}
	}
	maps.DeleteFunc(want, func(_ string, b box) bool { return len(b.Messages) == 0 })
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("after export (- the first Dovecot, + the second):\n%s", diff)
	}
}

// startDovecot starts a Dovecot with the user ada. Her mail is a copy of maildir unless that is
// empty.
func startDovecot(t *testing.T, maildir string) *dovecot.Server {
	t.Helper()
	s, err := dovecot.Start(t.Context(), dovecot.Config{Users: []string{"ada"}, Password: e2e.Password})
	e2e.Started(t, s, err, dovecot.ErrMissing)
	if maildir != "" {
		if err := s.SetMail("ada", maildir); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

func loginDovecot(t *testing.T, s *dovecot.Server) *imapclient.Client {
	t.Helper()
	c, err := imapclient.DialInsecure(s.IMAP, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if err := c.Login("ada", e2e.Password).Wait(); err != nil {
		t.Fatalf("%v\n%s", err, s.Log())
	}
	return c
}

// TestImportThunderbird imports the profile of a real Thunderbird, with its flags and without its
// deleted messages.
func TestImportThunderbird(t *testing.T) {
	e2e.SkipIfShort(t)
	e2e.Need(t, "python3", "thunderbird")
	t.Parallel() // Thunderbird is idle most of the time
	profile := filepath.Join(t.TempDir(), "profile")
	t.Log(e2e.Run(t, "python3", "thunderbird/local.py", profile, "new", "seen:read", "deleted:gone", "starred:star"))
	n := e2e.StartNode(t, nil)
	if _, err := n.Run(t.Context(), "", "import", e2e.User, profile); err != nil {
		t.Fatal(err)
	}
	box, ok := read(t, e2e.Login(t, n, nil))["Plans_1.5"]
	if !ok || !box.Subscribed {
		t.Errorf("%+v", box)
	}
	var got []string
	for _, m := range box.Messages {
		_, subject, _ := strings.Cut(m.Text, "Subject: ")
		subject, _, _ = strings.Cut(subject, "\r\n")
		got = append(got, fmt.Sprintf("%s %v", subject, m.Flags))
	}
	if diff := cmp.Diff([]string{"new []", `seen [\Seen]`, `starred [\Flagged]`}, got); diff != "" {
		t.Error(diff)
	}
}
