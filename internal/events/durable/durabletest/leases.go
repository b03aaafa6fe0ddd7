package durabletest

import (
	"context"
	"sync/atomic"

	"github.com/starling-mail/starling/internal/events/durable"
)

// holderKilled: the node that has the lease is cut off from the database while it handles events,
// as if it were killed. Another node takes over, and no event is skipped.
func holderKilled(f *fixture) {
	l := f.listen("a", nil, all...)
	f.fill(20)
	l.wait("events", func(list []handled) bool { return len(list) > 5 })
	killed := f.holder("a")
	f.sources[killed].cut.Store(true)
	f.fill(20)
	l.complete(true)
	if now := f.holder("a"); now == killed {
		f.Errorf("node %d still has the lease", now)
	}
}

// leaseLost: if a node loses the lease, the context of its handler ends before another node begins,
// and the handler's result does not count.
func leaseLost(f *fixture) {
	var stuck atomic.Int64 // fence of the node whose handler hangs
	begun, ended := make(chan struct{}, 1), make(chan struct{}, 1)
	l := f.listen("a", func(ctx context.Context, d durable.Delivery) error {
		if stuck.CompareAndSwap(0, d.Fence) {
			begun <- struct{}{}
			<-ctx.Done()
			ended <- struct{}{}
			return nil // ignored
		}
		if d.Fence <= stuck.Load() {
			f.Errorf("fence %d after %d", d.Fence, stuck.Load())
		}
		select {
		case <-ended:
		default:
			f.Error("two nodes handle one event at a time")
		}
		return nil
	}, all...)
	f.add(0, 0)
	f.await(begun, "the first call")
	f.sources[f.holder("a")].cut.Store(true)
	l.wait("the second call", func(list []handled) bool { return len(list) == 2 })
}

// handOver: a node that stops hands its groups over. No event is skipped or repeated.
func handOver(f *fixture) {
	l := f.listen("a", nil, all...)
	for range len(all) - 1 {
		f.fill(20)
		f.must(f.runners[f.holder("a")].Close(f.Context()))
		f.fill(10)
		l.complete(false)
	}
}
