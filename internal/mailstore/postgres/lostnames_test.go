package postgres

import (
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// TestRecipientWithLostRows empties each table that leads to an INBOX, as a zeroed page does.
func TestRecipientWithLostRows(t *testing.T) {
	for _, table := range []string{"names", "users", "accounts", "mailboxes"} {
		t.Run(table, func(t *testing.T) {
			s := open(t, Options{NoMaintenance: true})
			if _, err := s.AddUser(t.Context(), mailbox.User{Name: "ada", Aliases: []string{"a+l"}}, nil); err != nil {
				t.Fatal(err)
			}
			exec(t, s.o.URL, `SET session_replication_role = replica; DELETE FROM `+table) // without triggers
			for _, name := range []string{"ada", "a+l"} {
				if _, err := s.Recipient(t.Context(), name); mailbox.KindOf(err) != mailbox.Corrupt {
					t.Errorf("%s: %v", name, err)
				}
			}
		})
	}
}
