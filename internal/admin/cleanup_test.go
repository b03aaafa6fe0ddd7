package admin

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/mailbox"
)

// An erasureCounter is a store that counts erasures, and may let them fail.
type erasureCounter struct {
	*sqlite.Store
	erasures int
	err      error
}

func (s *erasureCounter) Erase(context.Context) ([]string, error) {
	s.erasures++
	return nil, s.err
}

// TestPendingErasure: a purge that deletes nothing reads the store only to complete an earlier one.
func TestPendingErasure(t *testing.T) {
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	db, err := sqlite.Open(ctx, sqlite.Options{Dir: t.TempDir(), Reserve: -1, NoMaintenance: true, DeletedRetention: time.Hour})
	must(err)
	defer db.Close()
	names, err := auth.NewNormalizer(auth.NameOptions{})
	must(err)
	store := &erasureCounter{Store: db}
	s := &Service{Store: store, Names: names}
	s.ParseKeys = func(keys string, store mailstore.Mail) (MailQuery, error) {
		return func(context.Context, mailstore.Info) (imap.UIDSet, error) { return imap.UIDSetNum(1), nil }, nil
	}
	ada, err := db.AddUser(ctx, mailbox.User{Name: "ada"}, nil)
	must(err)
	inbox, err := db.Lookup(ctx, ada.Account, mailbox.Inbox)
	must(err)
	purge := func(step string, want int) {
		t.Helper()
		must(s.Each(ctx, MailWork{Do: MailPurge, User: "ada", Keys: "ALL"}, func(MailReport) {}))
		store.erasures = 0
		if _, err := s.Do(ctx, Erase{IfPending: true}); err != store.err || store.erasures != want {
			t.Errorf("%s: %d erasures, want %d: %v", step, store.erasures, want, err)
		}
	}
	purge("nothing deleted", 0)

	_, err = mailIn(db).Append(ctx, inbox.ID, func(yield func(transfer.Message, error) bool) {
		yield(transfer.Message{Received: time.Now(), Body: strings.NewReader("Subject: a\r\n\r\n")}, nil)
	})
	must(err)
	must(mailIn(db).Remove(ctx, inbox.ID, imap.UIDSetNum(1)))
	store.err = errors.New("interrupted")
	purge("a message deleted", 1)
	store.err = nil
	purge("after an interruption", 1)
	purge("after the erasure", 0)
}
