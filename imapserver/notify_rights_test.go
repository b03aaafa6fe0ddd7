package imapserver_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A slowRightsStore needs a second to read the rights on a mailbox.
type slowRightsStore struct{ mailstore.Store }

func (s slowRightsStore) GrantsOn(ctx context.Context, box mailbox.ID) ([]mailbox.Grant, error) {
	time.Sleep(time.Second) // fake time
	return s.Store.GrantsOn(ctx, box)
}

// TestNotifyWithLateRights: the events of several changes arrive at once, and the node learns the rights one by one.
func TestNotifyWithLateRights(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var store mailstore.Store
		connect := startSharingServer(t, func(inner mailstore.Store) mailstore.Store {
			store = inner
			return slowRightsStore{inner}
		})
		alice, err := store.User(t.Context(), "alice")
		if err != nil {
			t.Fatal(err)
		}
		bob, err := store.User(t.Context(), "bob")
		if err != nil {
			t.Fatal(err)
		}
		guest := connect("bob")
		guest.Send("a NOTIFY SET (subtree \"Other Users\" (MailboxName))\r\n")
		synctest.Wait()

		for _, names := range [][]string{{"First"}, {"A", "B", "C"}} {
			for _, name := range names {
				box, err := store.Create(t.Context(), alice.Account, name, nil)
				if err != nil {
					t.Fatal(err)
				}
				change := mailbox.RightsChange{
					Mailbox: box.ID,
					Owner:   alice.Account,
					To:      mailbox.Grantee{User: bob.Account},
					Add:     mailbox.RightLookup | mailbox.RightRead,
				}
				if err := store.ChangeRights(t.Context(), change); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(time.Minute)
			got := guest.Received()
			for _, name := range names {
				if !strings.Contains(got, `(\HasNoChildren) "/" "Other Users/alice/`+name+`"`) {
					t.Errorf("the guest has not learned of %s: %q", name, got)
				}
			}
		}
	})
}
