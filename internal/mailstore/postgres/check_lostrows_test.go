package postgres

import (
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore"
)

// TestRepairKeepsBodiesOfLostRows removes rows of messages, as a zeroed page does.
func TestRepairKeepsBodiesOfLostRows(t *testing.T) {
	s := open(t, checkable())
	populate(t, s)
	exec(t, s.o.URL, `DELETE FROM messages WHERE uid = 4`)
	for _, f := range repair(t, s) {
		if f.Repaired {
			t.Errorf("repaired: %+v", f)
		}
	}
	left := check(t, s, false)
	if !slices.ContainsFunc(left, func(f mailstore.Finding) bool { return strings.Contains(f.What, "has no message") }) {
		t.Errorf("the bodies are gone: %+v", left)
	}
}
