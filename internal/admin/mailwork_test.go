package admin

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/internal/search"
	"github.com/starling-mail/starling/internal/testsupport/emptystore"
	"github.com/starling-mail/starling/mailbox"
)

// newMailWorker returns a Service for a store with this number of users.
func newMailWorker(tb testing.TB, users int) *Service {
	tb.Helper()
	store, err := sqlite.Open(tb.Context(), sqlite.Options{Dir: tb.TempDir(), DeletedRetention: time.Hour})
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { store.Close() })
	for i := range users {
		if _, err := store.AddUser(tb.Context(), mailbox.User{Name: fmt.Sprintf("user%d", i)}, nil); err != nil {
			tb.Fatal(err)
		}
	}
	finder := imapserver.Finder{Store: store, Index: search.NewSearcher(store, nil, zerolog.Nop())}
	return &Service{Store: store, ParseKeys: func(keys string, _ mailstore.Mail) (MailQuery, error) {
		q, err := finder.Parse(keys)
		if err != nil {
			return nil, err
		}
		return q.Find, nil
	}}
}

// deliver appends a message for each subject to the INBOX of each user.
func (m *Service) deliver(tb testing.TB, subjects ...string) {
	tb.Helper()
	store := m.Store
	var mails []mailstore.Incoming
	for _, subject := range subjects {
		text := "From: Ann <ann@example.org>\r\nSubject: " + subject + "\r\n\r\n" + strings.Repeat("Some words of a usual message.\r\n", 30)
		draft, err := store.Receive(tb.Context(), strings.NewReader(text), 1<<20)
		if err != nil {
			tb.Fatal(err)
		}
		defer draft.Discard()
		mails = append(mails, mailstore.Incoming{Draft: draft})
	}
	users, err := store.UserList(tb.Context())
	if err != nil {
		tb.Fatal(err)
	}
	for _, u := range users {
		inbox, err := store.Lookup(tb.Context(), u.Account, mailbox.Inbox)
		if err != nil {
			tb.Fatal(err)
		}
		if _, err := store.Append(tb.Context(), inbox.ID, mails); err != nil {
			tb.Fatal(err)
		}
	}
}

// TestMailWorkFailures: a mailbox that cannot be searched does not stop the work on others, and its
// matches among the readable messages are changed.
func TestMailWorkFailures(t *testing.T) {
	m := newMailWorker(t, 30)
	m.deliver(t, "one", "two", "three")
	users, err := m.Store.UserList(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	broken, partly := users[5].Account, users[6].Account
	m.ParseKeys = func(string, mailstore.Mail) (MailQuery, error) {
		return func(_ context.Context, box mailstore.Info) (imap.UIDSet, error) {
			switch box.Account {
			case broken:
				return nil, &mailbox.Error{Kind: mailbox.Unavailable, Op: "test"}
			case partly:
				return imap.UIDSetNum(1), &mailbox.Error{Kind: mailbox.Corrupt, Op: "test"}
			}
			return imap.UIDSetNum(1, 3), nil
		}, nil
	}
	deleted, ended, failed := 0, 0, map[string]bool{}
	if err := m.WorkOnMail(t.Context(), MailWork{Do: MailExpunge, Keys: "ALL"}, func(r MailReport) {
		deleted += r.Count
		if r.UserDone {
			ended++
		}
		if r.Error != "" {
			failed[r.User] = true
		}
	}); err != nil {
		t.Fatal(err)
	}
	if deleted != 28*2+1 || ended != 30 || len(failed) != 2 || !failed[users[5].Name] || !failed[users[6].Name] {
		t.Errorf("%d messages deleted, %d users done, failures: %v", deleted, ended, failed)
	}
}

// BenchmarkExpungeEverywhere deletes one message from each of 2,000 mailboxes with 50 messages.
func BenchmarkExpungeEverywhere(b *testing.B) {
	const users = 2000
	m := newMailWorker(b, users)
	subjects := make([]string, 49)
	for i := range subjects {
		subjects[i] = fmt.Sprintf("Notes %d", i)
	}
	m.deliver(b, subjects...)
	for b.Loop() {
		b.StopTimer()
		m.deliver(b, "Your invoice")
		b.StartTimer()
		deleted := 0
		if err := m.WorkOnMail(b.Context(), MailWork{Do: MailExpunge, Keys: `SUBJECT "your invoice"`}, func(r MailReport) { deleted += r.Count }); err != nil {
			b.Fatal(err)
		}
		if deleted != users {
			b.Fatalf("%d messages deleted, want %d", deleted, users)
		}
	}
}

// TestWithdraw: messages that were withdrawn are restored only on request. If the mailbox has no room
// for the keyword that marks them, they are deleted for good.
func TestWithdraw(t *testing.T) {
	for _, full := range []bool{false, true} {
		store, err := emptystore.Open(t, sqlite.Options{DeletedRetention: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		u, err := store.AddUser(t.Context(), mailbox.User{Name: "ann"}, nil)
		if err != nil {
			t.Fatal(err)
		}
		m := &Service{Store: store, ParseKeys: func(string, mailstore.Mail) (MailQuery, error) {
			return func(context.Context, mailstore.Info) (imap.UIDSet, error) { return imap.UIDSetNum(1, 2), nil }, nil
		}}
		m.deliver(t, "one", "two")
		if full {
			inbox, err := store.Lookup(t.Context(), u.Account, mailbox.Inbox)
			if err != nil {
				t.Fatal(err)
			}
			var keywords []imap.Flag
			for i := range 200 { // the limit of a mailbox
				keywords = append(keywords, imap.Flag(fmt.Sprint("k", i)))
			}
			if err := mailIn(store).ChangeFlags(t.Context(), inbox.ID, imap.UIDSetNum(1), mailbox.NewFlags(keywords...), mailbox.Flags{}); err != nil {
				t.Fatal(err)
			}
		}
		work := func(w MailWork) (count, leftOut int) {
			if err := m.WorkOnMail(t.Context(), w, func(r MailReport) {
				if r.Error != "" {
					t.Error(r.Error)
				}
				count, leftOut = count+r.Count, leftOut+r.LeftOut
			}); err != nil {
				t.Fatal(err)
			}
			return count, leftOut
		}
		kept := 2
		if full {
			kept = 0
		}
		if n, _ := work(MailWork{Do: MailExpunge, Withdraw: true}); n != 2 {
			t.Errorf("%d messages deleted", n)
		}
		if n, leftOut := work(MailWork{Do: MailRestore}); n != 0 || leftOut != kept {
			t.Errorf("full %v: %d messages restored, %d left out; want %d left out", full, n, leftOut, kept)
		}
		if n, _ := work(MailWork{Do: MailRestore, Withdrawn: true}); n != kept {
			t.Errorf("full %v: %d withdrawn messages restored, want %d", full, n, kept)
		}
	}
}
