package admin

import (
	"slices"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

func TestRestoredMailboxKeepsItsUse(t *testing.T) {
	junk := []imap.MailboxAttr{imap.MailboxAttrJunk}
	for _, test := range []struct{ inBackup, byName []imap.MailboxAttr }{{junk, nil}, {nil, junk}} {
		storeWith := func(use []imap.MailboxAttr) (mailstore.Store, mailstore.Info) {
			store := openMemory()
			t.Cleanup(func() { store.Close() })
			user, err := store.AddUser(t.Context(), mailbox.User{Name: "ada"}, nil)
			if err != nil {
				t.Fatal(err)
			}
			box, err := store.Create(t.Context(), user.Account, "Old", use)
			if err != nil {
				t.Fatal(err)
			}
			return store, box
		}
		backup, _ := storeWith(test.inBackup)
		store, box := storeWith(test.byName)
		r := restorer{from: backup, to: store}
		if err := r.restoreUse(t.Context(), MailReport{User: "ada", Mailbox: "Old"}, box.ID); err != nil {
			t.Fatal(err)
		}
		got, err := store.Lookup(t.Context(), box.Account, "Old")
		if err != nil || !slices.Equal(got.SpecialUse, test.inBackup) {
			t.Errorf("got %v, %v; want %v", got.SpecialUse, err, test.inBackup)
		}
	}
}
