package sharded

import (
	"context"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/postgres"
	"github.com/starling-mail/starling/mailbox"
)

// GroupSources implements mailstore.Events: each shard is a source.
//
// Each event is in the feed of one shard. After a move of an account, its new events are in the
// feed of its new shard. A group may handle them before the last events of the old shard.
func (s *Store) GroupSources() (list []mailstore.GroupSource) {
	for _, sh := range s.shards {
		list = append(list, mailstore.GroupSource{Name: sh.Name, Groups: groups{sh, &s.missing}})
	}
	return list
}

// groups gives access to the durable groups of one shard. Until the shard has been reached for the
// first time, all calls fail with kind Unavailable.
type groups struct {
	sh      *shard
	missing *missingShards
}

// do calls f with the shard's store, or returns an error of kind Unavailable.
func (sh *shard) do(op string, f func(*postgres.Store) error) error {
	store, err := sh.get(op)
	if err != nil {
		return err
	}
	return f(store)
}

func (g groups) FeedEnd(ctx context.Context) (mailstore.Cursor, error) {
	return ask(g.sh, "read feed", func(s *postgres.Store) (mailstore.Cursor, error) { return s.FeedEnd(ctx) })
}

func (g groups) ReadFeed(
	ctx context.Context, after mailstore.Cursor, limit int,
) ([]mailbox.Event, mailstore.Cursor, error) {
	store, err := g.sh.get("read feed")
	if err != nil {
		return nil, "", err
	}
	return store.ReadFeed(ctx, after, limit)
}

func (g groups) LeaseGroup(ctx context.Context, name, holder string, ttl time.Duration) (*mailstore.Lease, error) {
	return ask(g.sh, "lease group", func(s *postgres.Store) (*mailstore.Lease, error) {
		return s.LeaseGroup(ctx, name, holder, ttl)
	})
}

func (g groups) AdvanceGroup(ctx context.Context, l *mailstore.Lease, p mailstore.Progress) error {
	return g.sh.do("record progress of group", func(s *postgres.Store) error { return s.AdvanceGroup(ctx, l, p) })
}

func (g groups) ReleaseGroup(ctx context.Context, l *mailstore.Lease) error {
	return g.sh.do("release group", func(s *postgres.Store) error { return s.ReleaseGroup(ctx, l) })
}

func (g groups) GroupList(ctx context.Context) ([]mailstore.Group, error) {
	return ask(g.sh, "list groups", func(s *postgres.Store) ([]mailstore.Group, error) { return s.GroupList(ctx) })
}

func (g groups) ChangeGroup(ctx context.Context, name string, c mailstore.GroupChange) error {
	return g.sh.do("change group", func(s *postgres.Store) error { return s.ChangeGroup(ctx, name, c) })
}

func (g groups) RemoveGroup(ctx context.Context, name string) error {
	return g.sh.do("remove group", func(s *postgres.Store) error { return s.RemoveGroup(ctx, name) })
}

func (g groups) DeadLetters(ctx context.Context, group string, after int64, limit int) ([]mailstore.DeadLetter, error) {
	return ask(g.sh, "list dead letters", func(s *postgres.Store) ([]mailstore.DeadLetter, error) {
		return s.DeadLetters(ctx, group, after, limit)
	})
}

func (g groups) RedeliverDead(ctx context.Context, group string, id int64) (int, error) {
	return ask(g.sh, "redeliver dead letters", func(s *postgres.Store) (int, error) {
		return s.RedeliverDead(ctx, group, id)
	})
}

func (g groups) RemoveDead(ctx context.Context, group string, id int64) (int, error) {
	return ask(g.sh, "remove dead letters", func(s *postgres.Store) (int, error) { return s.RemoveDead(ctx, group, id) })
}
