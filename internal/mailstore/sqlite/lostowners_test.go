package sqlite

import (
	"testing"

	"github.com/emersion/go-imap/v2"
)

// TestLostOwners deletes copies after damage has lost the numbers of their bodies' owners.
func TestLostOwners(t *testing.T) {
	t.Parallel()
	s := open(t, Options{NoMaintenance: true, Inline: 1000})
	a, inbox := account(t, s, "ada")
	other, err := s.Create(t.Context(), a, "other", nil)
	noError(t, err)
	addLarge(t, s, inbox, 1, 3)
	_, err = s.Copy(t.Context(), inbox, other.ID, imap.UIDSet{{Start: 1, Stop: 3}})
	noError(t, err)
	spoil(t, s, `DELETE FROM shared`)
	noError(t, s.Delete(t.Context(), a, "other"))
	noError(t, s.Maintain(t.Context()))
	wantLarge(t, s, inbox, 3)
}
