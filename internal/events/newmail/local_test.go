package newmail

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/mailbox"
)

func TestMailThatHasLeftItsMailbox(t *testing.T) {
	for _, c := range []struct {
		fate              string
		delivery, deleted bool // Incoming.Delivery and Reader.Deleted
		described, hasID  bool
	}{
		{"stays", true, false, true, true},
		{"moved", true, true, false, true},
		{"expunged", true, true, true, true},
		{"expunged", true, false, false, true},
		{"expunged", false, true, true, true},
		{"mailbox deleted", true, true, true, true},
		{"erased", true, true, false, true},
		{"erased", false, true, false, false},
	} {
		ctx := t.Context()
		store, err := sqlite.Open(ctx, sqlite.Options{Dir: t.TempDir(), Reserve: -1, DeletedRetention: time.Hour})
		must(t, err)
		defer store.Close()
		user, err := store.AddUser(ctx, mailbox.User{Name: "ada"}, nil)
		must(t, err)
		first := imap.UIDSetNum(1)
		add := func(subject string) *mailbox.Change {
			_, err := store.Create(ctx, user.Account, "Work", nil)
			must(t, err)
			box, err := store.Lookup(ctx, user.Account, "Work")
			must(t, err)
			draft, err := store.Receive(ctx, strings.NewReader("Subject: "+subject+"\r\n\r\n"), 100)
			must(t, err)
			defer draft.Discard()
			in := mailstore.Incoming{Draft: draft, Flags: mailbox.NewFlags(imap.FlagDeleted), Delivery: c.delivery}
			added, err := store.Append(ctx, box.ID, []mailstore.Incoming{in})
			must(t, err)
			return added.Change
		}
		// An earlier mailbox of the same name had a message with the same UID.
		_, err = store.Expunge(ctx, add("earlier").Mailbox, first)
		must(t, err)
		must(t, store.Delete(ctx, user.Account, "Work"))

		change := add("hello")
		switch c.fate {
		case "moved":
			inbox, lookupErr := store.Lookup(ctx, user.Account, mailbox.Inbox)
			must(t, lookupErr)
			_, err = store.Move(ctx, change.Mailbox, inbox.ID, first)
		case "expunged", "erased":
			_, err = store.Expunge(ctx, change.Mailbox, first)
		case "mailbox deleted":
			err = store.Delete(ctx, user.Account, "Work")
		}
		must(t, err)
		if c.fate == "erased" {
			kept, err := store.KeptMailboxes(ctx, user.Account)
			must(t, err)
			latest := slices.MaxFunc(kept, func(a, b mailstore.Info) int { return cmp.Compare(a.Number, b.Number) })
			_, err = store.DeleteKept(ctx, latest.ID, first)
			must(t, err)
		}

		r := &Reader{Store: store, Names: workNames{}, Deleted: c.deleted}
		var got Message
		must(t, r.Each(ctx, mailbox.ChangeEvent(change), func(m Mail) error {
			got = m.Message
			return nil
		}))
		if got.Missing == c.described || (got.Subject == "hello") != c.described || (got.EmailID != "") != c.hasID {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}

type workNames struct{ fixedNames }

func (workNames) Mailbox(_ context.Context, _ mailbox.AccountID, id mailbox.ID) (Mailbox, error) {
	return Mailbox{ID: id, Name: "Work"}, nil
}
