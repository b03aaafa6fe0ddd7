package sqlite

import (
	"path/filepath"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// TestMessageWithoutBytes: a message whose rows were lost is damaged. If it counted as expunged,
// export would leave it out without a word.
func TestMessageWithoutBytes(t *testing.T) {
	t.Parallel()
	for _, lose := range []string{`DELETE FROM packed; DELETE FROM bodies`, `DELETE FROM contents`} {
		dir := dirWithSchema(t)
		s := open(t, Options{Dir: dir})
		_, inbox := account(t, s, "ada")
		add(t, s, inbox, mail(1, 500))
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		c, err := sqlite3.Open(filepath.Join(dir, databaseName), "unix")
		if err != nil {
			t.Fatal(err)
		}
		err = c.Exec(lose)
		c.Close()
		if err != nil {
			t.Fatal(err)
		}
		s = open(t, Options{Dir: dir})
		for uid, want := range map[imap.UID]mailbox.Kind{1: mailbox.Corrupt, 2: mailbox.Expunged} {
			if _, err := s.Body(t.Context(), inbox, uid); mailbox.KindOf(err) != want {
				t.Errorf("%s, UID %d: %v", lose, uid, err)
			}
		}
	}
}
