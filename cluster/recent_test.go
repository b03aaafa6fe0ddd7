package cluster

import (
	"testing"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// TestWriteHintsInARow: the hints for writes to a backend differ only in their Line. A proxy has no feed that
// would repair the loss of one.
func TestWriteHintsInARow(t *testing.T) {
	for name, lanes := range map[string]Lanes{"streams": Streams, "broadcasts": Broadcasts, "both": Streams | Broadcasts} {
		t.Run(name, func(t *testing.T) {
			nodes := startAllBy(t, 2, lanes, func(*Options) {})
			if lanes.has(Streams) {
				awaitStreams(t, nodes...)
			}
			box := mailbox.NewID()
			receiver := watch(t, nodes[1].bus, box)
			for i, line := range []uint64{70, 30} {
				hint := &mailbox.Change{Mailbox: box, Line: line, ModSeq: 1, Truncated: true}
				nodes[0].bus.Publish([]mailbox.Event{mailbox.ChangeEvent(hint)})
				await(t, "the hint at the other node", func() bool { return len(receiver.all()) > i })
			}
		})
	}
}

// TestForgetOlderEvents: a replaced store can repeat the ModSeqs of both halves of the memory.
func TestForgetOlderEvents(t *testing.T) {
	box := mailbox.NewID()
	r := newRecent(time.Hour)
	for modSeq := range mailbox.ModSeq(recentSize + 2) {
		r.fromStream([]mailbox.Event{change(box, modSeq+1)})
	}
	older := []mailbox.Event{change(box, 1)}
	if r.lacks(older) {
		t.Fatal("the change is forgotten too early")
	}
	r.forget()
	if !r.lacks(older) {
		t.Error("the change is still remembered")
	}
}
