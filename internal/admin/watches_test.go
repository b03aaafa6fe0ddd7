package admin

import (
	"slices"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/internal/testsupport/emptystore"
	"github.com/starling-mail/starling/mailbox"
)

// TestListWatches: a watch is listed until it has ended, even if its pattern matches no mailbox.
func TestListWatches(t *testing.T) {
	store, err := emptystore.Open(t, sqlite.Options{Publish: func([]mailbox.Event) {}})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	const ended = `{"unlisted":"2026-12-24T17:00:00Z"}`
	for user, state := range map[string]string{
		"name":          `{"mailboxes":{"INBOX":{}}}`,
		"pattern":       `{"mailboxes":{},"patterns":{"Lists/*":{}}}`,
		"ended name":    `{"mailboxes":{"INBOX":` + ended + `}}`,
		"ended pattern": `{"mailboxes":{},"patterns":{"*":` + ended + `}}`,
	} {
		err := store.ChangeEntry(t.Context(), "watch", mailbox.AccountID{1}, user, func([]byte) ([]byte, []mailbox.Event, error) { return []byte(state), nil, nil })
		if err != nil {
			t.Fatal(err)
		}
	}
	var users []string
	err = ListWatches{}.each(t.Context(), &Service{Store: store}, func(w Watch) { users = append(users, w.User) })
	slices.Sort(users)
	if err != nil || !slices.Equal(users, []string{"name", "pattern"}) {
		t.Errorf("%q, %v", users, err)
	}
}
