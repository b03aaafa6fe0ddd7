package cluster

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starling-mail/starling/eventbus/codec"
	"github.com/starling-mail/starling/mailbox"
)

// A serverFeed is an empty feed on a database server. One mailbox is outside the database.
type serverFeed struct {
	source, reads atomic.Uint64
	external      mailbox.ID
}

func (f *serverFeed) End(context.Context) (string, error) { return "", nil }
func (f *serverFeed) Source() uint64                      { return f.source.Load() }
func (f *serverFeed) IsExternal(e *mailbox.Event) bool    { return e.Mailbox == f.external }

func (f *serverFeed) Read(context.Context, string, int) ([]mailbox.Event, string, error) {
	f.reads.Add(1)
	return nil, "", nil
}

// TestEventsOfAnotherDatabase shows that a node applies only events of its own database server. Any
// other event makes it read its feed, and does not hide the true event with the same ModSeq.
func TestEventsOfAnotherDatabase(t *testing.T) {
	for name, o := range map[string]Options{
		"streams":    {Lanes: Streams},
		"JSON":       {Lanes: Streams, Codec: codec.JSON},
		"broadcasts": {Lanes: Broadcasts},
	} {
		t.Run(name, func(t *testing.T) {
			const production, copied, unnamed = 1, 2, 0
			stored, external := mailbox.NewID(), mailbox.NewID()
			own, other := &serverFeed{external: external}, &serverFeed{external: external}
			own.source.Store(production)
			o.Keys, o.RepairInterval = []Key{NewKey()}, time.Hour
			o.Name, o.Feed = "n1", own
			receiver := start(t, o, 64)
			o.Name, o.Feed, o.Join = "n2", other, []string{receiver.GossipAddress().String()}
			sender := start(t, o, 64)
			await(t, "the join", func() bool { return len(sender.Members()) == 2 })
			if o.Lanes == Streams {
				awaitStreams(t, receiver, sender)
				await(t, "the reading for the new stream", func() bool { return own.reads.Load() > 0 })
			}
			inDatabase, outside := watch(t, receiver.bus, stored), watch(t, receiver.bus, external)

			for i, source := range []uint64{copied, unnamed} {
				modseq := mailbox.ModSeq(i + 1)
				other.source.Store(source)
				reads := own.reads.Load()
				sender.publish(stored, modseq)
				await(t, "a reading of the feed", func() bool { return own.reads.Load() > reads })
				sender.publish(external, modseq)
				outside.await(t, modseq)
			}
			if got := inDatabase.all(); len(got) != 0 {
				t.Errorf("got the changes %v of another database, want none", got)
			}

			other.source.Store(production)
			sender.publish(stored, 1)
			inDatabase.await(t, 1)
			if got, want := inDatabase.all(), []mailbox.ModSeq{1}; !slices.Equal(got, want) {
				t.Errorf("got the changes %v, want %v", got, want)
			}
		})
	}
}
