package sqlite

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/testsupport/named"
)

// TestClockJump moves all recorded times a year back, as if the clock had jumped ahead.
func TestClockJump(t *testing.T) {
	t.Parallel()
	s := open(t, Options{NoMaintenance: true, RemovedRetention: time.Hour})
	account(t, s, "ada")
	noError(t, s.RemoveUser(t.Context(), named.Account(t.Context(), s, "ada"), nil))
	cleanUp(t, s)
	then := time.Now().AddDate(-1, 0, 0)
	noError(t, s.exec(t.Context(), "test", `UPDATE removed_accounts SET at = ?`, then))
	for _, c := range []struct {
		clock cleanup.Clock
		left  int
	}{
		{cleanup.Clock{Seen: then}, 1},
		{cleanup.Clock{Seen: time.Now(), Before: then, Noticed: time.Now().AddDate(0, 0, -4)}, 0},
	} {
		value, err := json.Marshal(c.clock)
		noError(t, err)
		noError(t, s.exec(t.Context(), "test", `UPDATE entries SET value = ? WHERE kind = 'clock'`, value))
		cleanUp(t, s)
		removed, err := s.RemovedUserList(t.Context())
		noError(t, err)
		if len(removed) != c.left || strings.Contains(cleanupProblems(s), "clock") != (c.left > 0) {
			t.Errorf("%+v: %d removed users, problems %q", c.clock, len(removed), cleanupProblems(s))
		}
	}
}
