package tracker

import (
	"context"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
)

// A comparison compares the watched mailboxes of a Set with the store, one after the other, at most
// CompareRate of them a second. It is needed when the node cannot know which changes it missed:
// after a long absence, or after a restore of the store from a backup.
type comparison struct {
	mu      sync.Mutex
	queue   []*tracker
	running bool
}

// compareLater queues t for comparison. The bus calls it if any mailbox may have changed without an
// event. Until t is compared, its Views continue with the known state and with new events. A
// session that selects the mailbox in the meantime gets the store's state.
func (t *tracker) compareLater() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.needSnapshot = true
	if t.queued {
		return
	}
	t.queued = true
	c := &t.set.comparison
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queue = append(c.queue, t)
	if !c.running {
		c.running = t.set.background.run(t.set.compareQueued)
	}
}

// next removes the first tracker from the queue. If the queue is empty, it returns nil and the
// comparison ends.
func (c *comparison) next() *tracker {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.queue) == 0 {
		c.queue, c.running = nil, false
		return nil
	}
	t := c.queue[0]
	c.queue = c.queue[1:]
	return t
}

// compareQueued compares all queued trackers with the store.
func (s *Set) compareQueued() {
	compared, began := 0, time.Now()
	for t := s.comparison.next(); t != nil; t = s.comparison.next() {
		t.mu.Lock()
		t.queued = false
		due := t.gone == nil && len(t.views) > 0 && t.behind() && !t.repairing
		t.mu.Unlock()
		if !due {
			continue
		}
		if err := t.reach(s.background.ctx, 0, 0); err != nil { // a repair has been scheduled
			s.Log.Warn().Err(err).Stringer("mailbox", t.box).Msg("mailbox cannot be compared with the store")
		}
		compared++
		if pause.Sleep(s.background.ctx, time.Second/time.Duration(s.CompareRate)) != nil {
			return
		}
	}
	s.Log.Info().Int("mailboxes", compared).Dur("took", time.Since(began)).Msg("watched mailboxes were compared with the store")
}

// background runs the goroutines of a Set. They exist only while a tracker needs repair.
type background struct {
	ctx    context.Context
	cancel context.CancelFunc

	mu      sync.Mutex
	stopped bool
	running sync.WaitGroup
}

// run calls f on a new goroutine and returns true. After the method stop was called, run does
// nothing and returns false. f must end soon after ctx does.
func (b *background) run(f func()) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stopped {
		return false
	}
	b.running.Go(f)
	return true
}

// stop ends all goroutines and waits for them.
func (b *background) stop() {
	b.mu.Lock()
	b.stopped = true
	b.mu.Unlock()
	b.cancel()
	b.running.Wait()
}
