package upstream

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/frontend/ending"
)

// Clients do not wait for the events of their writes, and may leave at once. So a watcher that has lost
// its last client resyncs once more if webhooks would otherwise miss a change.

const (
	// lastResyncPause is the time between the attempts of a last resync.
	lastResyncPause = time.Second
	// closeGrace limits the time for which Close waits for last resyncs.
	closeGrace = 2 * time.Second
)

// A lastResync keeps a watcher and its account open after the last client has left. Store.mu guards it.
type lastResync struct {
	done bool
	// repeatUntil is the time until which it is repeated for further changes. Other sessions rely on a publisher
	// for as long as it watches, and may have left since their writes.
	repeatUntil time.Time

	work ending.Work
	user string
}

// A lastResync is an ending.Session, so that a planned end waits for the events of the last writes. Leave
// and Close do not interrupt it: the end of the Plan closes the account's connections.

func (l *lastResync) Work() *ending.Work  { return &l.work }
func (l *lastResync) User() string        { return l.user }
func (l *lastResync) Leave(ending.Reason) {}

func (l *lastResync) Close() error {
	l.work.End()
	return nil
}

// owesEvents reports whether a last resync is worth waiting for. With a backend that fails, it is not.
// Store.mu is held.
func (b *box) owesEvents() bool {
	w := b.currentWatcher()
	return b.lastResync != nil && !b.lastResync.done && w != nil && !w.failing.Load()
}

// lastResyncsOf returns the last resyncs of an account that are worth waiting for.
func (s *Store) lastResyncsOf(acc *userAccount) (list []*lastResync) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, sess := range acc.sessions {
		for _, b := range sess.boxes {
			if b.owesEvents() {
				list = append(list, b.lastResync)
			}
		}
	}
	return list
}

// awaitsLastResync reports whether a watcher that is not needed any more must stay for a moment. mu is
// held.
func (s *Store) awaitsLastResync(b *box, w *mailboxWatcher) bool {
	switch {
	case s.tracked[b.trackedID] != b:
		return false
	case b.lastResync != nil:
		return !b.lastResync.done
	case !s.hasConsumers() || s.closing:
		return false
	}
	// A successor may have started after the arrival of a message that the publisher has not found yet.
	handsOver := b.isPublisher.Load() && s.hasSuccessor(b) && !w.failing.Load()
	switch {
	case w.hasUnpublished():
		needsNoop := handsOver || w.hasRequests()
		s.startLastResync(b, w, resyncRequest{inBacklog: !needsNoop}, confirmTimeout)
	case handsOver:
		s.startLastResync(b, w, resyncRequest{}, s.o.Takeover)
	default:
		return false
	}
	return true
}

// hasSuccessor reports whether another session, on any node, watches the mailbox. mu is held.
func (s *Store) hasSuccessor(b *box) bool {
	watchesToo := func(other *box) bool { return other != b && other.currentWatcher() != nil }
	return slices.ContainsFunc(s.boxes[b.ID], watchesToo) || s.election.HasStandby(b.ID)
}

// startLastResync stops the watcher after a resync, or after the timeout. mu is held.
func (s *Store) startLastResync(b *box, w *mailboxWatcher, r resyncRequest, timeout time.Duration) {
	if b.lastResync == nil {
		b.lastResync = &lastResync{repeatUntil: time.Now().Add(confirmTimeout), user: b.session.account.user}
		b.lastResync.work.Set(ending.Uncommitted)
	}
	last := b.lastResync
	acc := b.session.account
	acc.logins++
	acc.stopTimer()
	s.lastResyncs.Go(func() {
		defer s.EndLogin(acc.id)
		ctx, cancel := context.WithTimeout(w.stopping, timeout)
		defer cancel()
		err := w.insistOnResync(ctx, r)
		if err != nil && !b.endIsKnown.Load() {
			s.o.Log.Warn().Err(err).Str("user", b.session.Name()).Str("mailbox", b.name).
				Msg("webhooks may miss the last changes of a mailbox, because the backend has not answered in time")
		}

		s.mu.Lock()
		defer s.mu.Unlock()
		mayRepeat := err == nil && b.lastResync == last && time.Now().Before(last.repeatUntil)
		if mayRepeat && b.isPublisher.Load() && w.hasUnpublished() {
			s.startLastResync(b, w, resyncRequest{}, confirmTimeout)
			return
		}
		last.done = true
		last.work.End()
		s.adjustWatcher(b)
	})
}

// insistOnResync requests resyncs until one succeeds, or ctx ends.
func (w *mailboxWatcher) insistOnResync(ctx context.Context, r resyncRequest) error {
	for {
		_, _, err := w.awaitResync(ctx, r)
		if err == nil || errors.Is(err, errStopped) || pause.Sleep(ctx, lastResyncPause) != nil {
			return err
		}
		r.inBacklog = false // the connection may be another one
	}
}

// publishTree waits for the events of earlier writes in the mailbox root and in those below it. After a RENAME
// or DELETE, their watchers could not read these changes any more.
func (s *Store) publishTree(ctx context.Context, sess *session, root string) {
	if !s.hasConsumers() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	for _, b := range s.knownTree(sess, root) {
		w := b.currentWatcher()
		if w != nil && w.hasUnpublished() {
			_, _ = w.requestPoll(ctx) // the client's command must not fail for the sake of an event
		}
	}
}

// AwaitEvents waits until the writes of clients that have left have their events, or ctx ends. Close by
// itself waits only two seconds.
func (s *Store) AwaitEvents(ctx context.Context) {
	for range pause.Ticks(ctx, ending.CheckInterval) {
		if !s.owesEvents() {
			return
		}
	}
}

func (s *Store) owesEvents() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range s.tracked {
		if b.owesEvents() {
			return true
		}
	}
	return false
}

// finishLastResyncs waits for the last resyncs, at most for closeGrace, and allows no further ones.
func (s *Store) finishLastResyncs() {
	s.mu.Lock()
	s.closing = true
	s.mu.Unlock()
	timer := time.AfterFunc(closeGrace, s.abandonLastResyncs)
	defer timer.Stop()
	s.lastResyncs.Wait()
}

func (s *Store) abandonLastResyncs() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range s.tracked {
		if b.lastResync != nil {
			b.lastResync.done = true
			s.adjustWatcher(b)
		}
	}
}
