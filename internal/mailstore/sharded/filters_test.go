package sharded

import (
	"testing"

	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/mailstore"
)

// TestMoveScripts: Sieve scripts move with their account, also if they change during the move.
func TestMoveScripts(t *testing.T) {
	s := open(t, Options{Shards: shards(t, 2)})
	account := furnish(t, s, "ada")
	editor := filters.Editor{Store: s}
	apply := func(change filters.Change) {
		if _, err := editor.Apply(t.Context(), filters.Owner{Account: account}, filters.Author{}, change); err != nil {
			t.Error(err)
		}
	}
	apply(filters.PutScript{Name: "main", Text: "discard;"})
	isActivated := false
	err := s.MoveAccount(t.Context(), account, "b", func(r mailstore.MoveReport) {
		if !isActivated && !r.Done {
			isActivated = true
			apply(filters.SetActive{Name: "main"})
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	scripts, err := filters.Read(t.Context(), s, account)
	if err != nil || scripts.Active != "main" || scripts.Texts["main"] != "discard;" {
		t.Errorf("scripts %+v, %v", scripts, err)
	}
	to, err := s.Recipient(t.Context(), "ada")
	if err != nil || to.Filter == (mailstore.FilterDigest{}) {
		t.Errorf("recipient %+v, %v", to, err)
	}
}
