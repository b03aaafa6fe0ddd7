package routed

import (
	"context"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// UpstreamSource is the name of the source from which durable groups read the events of backend
// accounts. Each node has its own source of this name, because a node can read the mail of a
// backend user only while the user is logged in on this node.
const UpstreamSource = "upstream"

// GroupSources implements mailstore.Events. It returns the sources of the local store and, if
// SetRecorder was called, UpstreamSource.
func (s *Store) GroupSources() []mailstore.GroupSource {
	list := s.Served.GroupSources()
	if s.recorder != nil {
		list = append(list, mailstore.GroupSource{Name: UpstreamSource, Groups: s.recorder.Groups()})
	}
	return list
}

// SetRecorder sets the Recorder that receives the events of the backend store. It must be called
// before any other method. Close also closes the Recorder.
func (s *Store) SetRecorder(r *Recorder) { s.recorder = r }

// recorded implements mailstore.Groups for a Recorder's store. Until that store is open, all methods
// return an error of kind Unavailable.
type recorded struct{ r *Recorder }

// LeaseGroup also creates the group. If it fails, the Recorder repeats it before it records events,
// because a group gets no events from before its creation.
func (g recorded) LeaseGroup(ctx context.Context, name, holder string, ttl time.Duration) (lease *mailstore.Lease, err error) {
	store, err := g.r.openedStore()
	if err == nil {
		lease, err = store.LeaseGroup(ctx, name, holder, ttl)
	}
	if err != nil && ctx.Err() == nil && mailbox.KindOf(err) != mailbox.Cannot {
		g.r.repeatLease(name, leaseRequest{holder, ttl})
	}
	return lease, err
}

// ReadFeed first records the events that still wait in the Recorder, because a group reads the feed
// as soon as the bus tells it of an event.
func (g recorded) ReadFeed(ctx context.Context, after mailstore.Cursor, limit int) ([]mailbox.Event, mailstore.Cursor, error) {
	_ = g.r.record(ctx) // the method run logs the error and tries again
	store, err := g.r.openedStore()
	if err != nil {
		return nil, after, err
	}
	return store.ReadFeed(ctx, after, limit)
}

// GroupList records the waiting events too, so that a stopping node finds them in the backlogs.
func (g recorded) GroupList(ctx context.Context) ([]mailstore.Group, error) {
	_ = g.r.record(ctx) // the method run logs the error and tries again
	store, err := g.r.openedStore()
	if err != nil {
		return nil, err
	}
	return store.GroupList(ctx)
}

func (g recorded) FeedEnd(ctx context.Context) (mailstore.Cursor, error) {
	store, err := g.r.openedStore()
	if err != nil {
		return "", err
	}
	return store.FeedEnd(ctx)
}

func (g recorded) AdvanceGroup(ctx context.Context, l *mailstore.Lease, p mailstore.Progress) error {
	store, err := g.r.openedStore()
	if err != nil {
		return err
	}
	return store.AdvanceGroup(ctx, l, p)
}

func (g recorded) ReleaseGroup(ctx context.Context, l *mailstore.Lease) error {
	store, err := g.r.openedStore()
	if err != nil {
		return err
	}
	return store.ReleaseGroup(ctx, l)
}

func (g recorded) ChangeGroup(ctx context.Context, name string, c mailstore.GroupChange) error {
	store, err := g.r.openedStore()
	if err != nil {
		return err
	}
	return store.ChangeGroup(ctx, name, c)
}

func (g recorded) RemoveGroup(ctx context.Context, name string) error {
	store, err := g.r.openedStore()
	if err != nil {
		return err
	}
	return store.RemoveGroup(ctx, name)
}

func (g recorded) DeadLetters(ctx context.Context, group string, afterID int64, limit int) ([]mailstore.DeadLetter, error) {
	store, err := g.r.openedStore()
	if err != nil {
		return nil, err
	}
	return store.DeadLetters(ctx, group, afterID, limit)
}

func (g recorded) RedeliverDead(ctx context.Context, group string, id int64) (int, error) {
	store, err := g.r.openedStore()
	if err != nil {
		return 0, err
	}
	return store.RedeliverDead(ctx, group, id)
}

func (g recorded) RemoveDead(ctx context.Context, group string, id int64) (int, error) {
	store, err := g.r.openedStore()
	if err != nil {
		return 0, err
	}
	return store.RemoveDead(ctx, group, id)
}
