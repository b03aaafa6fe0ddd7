package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/mailbox"
)

// A Follower reads the store's feed for a process outside of any cluster. This is necessary because
// other processes may use the same store: a subcommand on another machine, or a node without
// [cluster] in its configuration. A Follower is also a Transport of its Receiver's bus, so that
// events published by this process are not delivered to it again.
type Follower struct {
	recent *recent
	cancel context.CancelFunc
	work   sync.WaitGroup
}

var _ eventbus.Transport = (*Follower)(nil)

// Follow starts a Follower at the current end of the feed, so call it before opening the first
// mailbox. ctx bounds the start only. repairInterval means the same as in Options.
func Follow(
	ctx context.Context,
	feed Feed,
	receiver eventbus.Receiver,
	repairInterval time.Duration,
	log zerolog.Logger,
) (*Follower, error) {
	f := &Follower{recent: newRecent(recentLife * repairInterval)}
	r := newRepair(feed, receiver, f.recent, repairInterval/2, log)
	if err := r.begin(ctx); err != nil {
		return nil, err
	}
	running, cancel := context.WithCancel(context.Background())
	f.cancel = cancel
	f.work.Go(func() { r.run(running) })
	return f, nil
}

// Send implements eventbus.Transport.
func (f *Follower) Send(events []mailbox.Event) { f.recent.fromStream(events) }

// Close stops reading and waits until it has stopped.
func (f *Follower) Close() {
	f.cancel()
	f.work.Wait()
}
