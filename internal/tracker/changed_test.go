package tracker

import (
	"testing"

	"github.com/emersion/go-imap/v2"
)

// TestChangedSince shows that a session gets all messages with changed flags: also those that it has
// changed itself, those of which it has told its client, and those that the log no longer has.
func TestChangedSince(t *testing.T) {
	set, store := newSet(t)
	store.add(5, 0)
	c := openClient(t, set, store)
	defer c.view.Close()
	m := c.view.Now()
	expect := func(want string) {
		t.Helper()
		uids, until, err := c.view.ChangedSince(t.Context(), m)
		if err != nil || uids.String() != want || until != c.view.Now() {
			t.Errorf("%s, %v, %+v, want %s, %+v", uids, err, until, want, c.view.Now())
		}
		m = until
	}
	expect("")
	c.view.Suppress(store.flag([]imap.UID{2}, imap.FlagSeen).ModSeq)
	store.flag([]imap.UID{4, 5}, imap.FlagFlagged)
	store.expunge(5)
	c.flush(t, true, 10)
	store.add(1, 0)
	store.flag([]imap.UID{6}, imap.FlagFlagged) // the client was not told of this message
	expect("2,4")
	expect("")

	c.flush(t, true, 10)
	for range 3 * trimEvery {
		store.flag([]imap.UID{1}, imap.FlagSeen)
		store.flag([]imap.UID{3}, imap.FlagSeen)
		c.flush(t, true, 10)
	}
	if log := &c.view.t.log; log.from <= m.modseq {
		t.Fatalf("the log reaches back to %d", log.from)
	}
	expect("1,3")
	m.line++
	expect("1:4,6")
}
