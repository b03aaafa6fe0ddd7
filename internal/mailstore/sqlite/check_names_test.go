package sqlite

import (
	"fmt"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/testsupport/named"
)

// TestMissingNames: the check reports the damage, and the last intact backup stays.
func TestMissingNames(t *testing.T) {
	t.Parallel()
	for sql, want := range map[string]string{
		`DELETE FROM users`:                            `mailbox "INBOX" (number 1) belongs to no user`,
		`UPDATE mailboxes SET account = account + 256`: "belongs to no user",
		`DELETE FROM names`:                            "cannot be found by name",
		`DELETE FROM accounts`:                         "has no account",
		`DELETE FROM mailboxes`:                        "has messages, but no name",
	} {
		s := open(t, Options{NoMaintenance: true})
		_, inbox := account(t, s, "ada")
		add(t, s, inbox, mail(1, 100))
		dir := t.TempDir()
		if err := s.Backup(t.Context(), dir); err != nil {
			t.Fatal(err)
		}
		spoil(t, s, sql)
		if findings := fmt.Sprint(check(t, s, true)); !strings.Contains(findings, want) {
			t.Errorf("%s: the check finds %s", sql, findings)
		}
		done, err := s.BackUp(t.Context(), dir, 1)
		if err != nil || done.Kept != 2 || !strings.Contains(fmt.Sprint(done.Lost), want) {
			t.Errorf("%s: the backup is %+v, %v", sql, done, err)
		}
		if faults := fmt.Sprint(verify(t, dir)); !strings.Contains(faults, want) {
			t.Errorf("%s: the check of the backup finds %s", sql, faults)
		}
	}
}

func TestRemovedUserIsNotMissing(t *testing.T) {
	t.Parallel()
	s := open(t, Options{NoMaintenance: true})
	_, inbox := account(t, s, "ada")
	add(t, s, inbox, mail(1, 100))
	if err := s.RemoveUser(t.Context(), named.Account(t.Context(), s, "ada"), nil); err != nil {
		t.Fatal(err)
	}
	if findings := check(t, s, false); len(findings) > 0 {
		t.Errorf("got %+v", findings)
	}
}
