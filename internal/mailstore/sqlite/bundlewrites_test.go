package sqlite

import (
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// TestUnchangedBundlesAreNotWritten: marking all messages as seen writes only the bundles that have
// an unseen one.
func TestUnchangedBundlesAreNotWritten(t *testing.T) {
	t.Parallel()
	s, _, inbox := bundled(t, 0)
	for _, sql := range []string{
		`CREATE TABLE written (last INTEGER)`,
		`CREATE TRIGGER note_written AFTER UPDATE ON bundles BEGIN INSERT INTO written VALUES (new.last); END`,
	} {
		if err := s.exec(t.Context(), "count writes", sql); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.UpdateFlags(t.Context(), inbox, allUIDs, mailstore.FlagUpdate{Flags: mailbox.NewFlags(imap.FlagSeen)}); err != nil {
		t.Fatal(err)
	}
	if n := countOf(t, s, "written"); n != 1 {
		t.Errorf("%d bundles were written, want 1", n)
	}
	if seen := pageOf(t, s, inbox, mailstore.Filter{With: mailbox.Seen}); len(seen) != 40 {
		t.Errorf("%d messages are seen, want 40", len(seen))
	}
}
