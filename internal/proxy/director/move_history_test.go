package director

import (
	"testing"
	"time"
)

// TestKeptOnNewServer: after a move, the new server keeps the user from a third one.
func TestKeptOnNewServer(t *testing.T) {
	const first, second, third = 1, 2, 3
	now := instant(time.Hour)
	var h history
	h.add(now, first)
	h.admit(second)
	h.add(now, second)
	if got := h.keptOn(now, third); got != second {
		t.Errorf("the user is kept on server %d, want %d", got, second)
	}
}
