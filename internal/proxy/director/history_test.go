package director

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestHistoryOutlastsNode: the node that has served the user on the substitute crashes.
func TestHistoryOutlastsNode(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		s := &expirySite{network: n, nodes: n.startAll("n1", "n2", "n3", "n4")}
		s.decide(Weight+"pool/a", "1000000")
		s.decide(State+"pool/c", Down)
		s.visit(0, "a")
		s.decide(State+"pool/a", Draining)
		s.attempt(3, "b").Served()
		s.decide(State+"pool/a", "")
		s.kill("n4")
		synctest.Sleep(2 * lease)
		s.visit(0, "b")
	})
}

// TestHistoryEndsByItself: a voter frees expired users only from time to time.
func TestHistoryEndsByItself(t *testing.T) {
	var v voter
	const user, server = 1, 2
	began := instant(time.Hour)
	v.noteUse(began, user, server)
	if v.historyOf(began.add(UserExpiry-1), user) == nil {
		t.Error("the user expires early")
	}
	if v.historyOf(began.add(UserExpiry), user) != nil {
		t.Error("the user does not expire")
	}
}

// TestPreviousServer: a voter completes its history only for a user on another server, and prolongs no wait.
func TestPreviousServer(t *testing.T) {
	const user, previous, current = 1, 2, 3
	began := instant(time.Hour)
	now := began.add(time.Minute)
	for name, tt := range map[string]struct {
		visits []uint64
		heldOn uint64
		want   time.Duration
	}{
		"no history":           {nil, current, UserExpiry},
		"only the current one": {[]uint64{current}, current, time.Minute},
		"known as the last":    {[]uint64{previous}, current, time.Minute},
		"known as earlier":     {[]uint64{previous, current}, current, time.Minute},
		"a late question":      {nil, 0, 0},
		"back on that server":  {nil, previous, 0},
	} {
		var v voter
		for _, server := range tt.visits {
			v.noteUse(began, user, server)
		}
		v.sessions = map[uint64]*session{1: {users: map[uint64]uint64{user: tt.heldOn}}}
		v.notePrevious(now, user, previous)
		v.sessions = nil
		v.noteUse(now, user, current)
		if got := v.historyOf(now, user).outdatedFor(now, previous); got != tt.want {
			t.Errorf("%s: the server is outdated for %v, want %v", name, got, tt.want)
		}
	}
}

// TestEarlierServerExpires: it does so by its own visit, while the user is still on the last server.
func TestEarlierServerExpires(t *testing.T) {
	const earlier, last, next = 1, 2, 3
	began := instant(time.Hour)
	var h history
	h.add(began, earlier)
	h.add(began.add(time.Minute), last)
	h.admit(next) // the last server now keeps the user only from outdated ones
	for _, tt := range []struct {
		elapsed time.Duration
		wait    time.Duration
		keptOn  uint64
	}{
		{UserExpiry - time.Second, time.Second, last},
		{UserExpiry, 0, 0},
		{UserExpiry + time.Second, 0, 0},
	} {
		now := began.add(tt.elapsed)
		wait := h.outdatedFor(now, earlier)
		keptOn := h.keptOn(now, earlier)
		if wait != tt.wait || keptOn != tt.keptOn {
			t.Errorf("after %v: waits %v and is kept on %d, want %v and %d", tt.elapsed, wait, keptOn, tt.wait, tt.keptOn)
		}
	}
}
