package sharded

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/mailstore"
)

// missingRecheck is the pause between two searches while a shard is missing. A search reads the
// whole directory.
const missingRecheck = time.Minute

// missingShards are the shards that have accounts, but are not in Options.Shards.
type missingShards struct {
	names     atomic.Pointer[[]string] // nil before the first search
	suspected chan struct{}            // has room for one signal
}

// suspect asks for a new search.
func (m *missingShards) suspect() {
	select {
	case m.suspected <- struct{}{}:
	default:
	}
}

// watchMissing keeps s.missing up to date until ctx ends.
func (s *Store) watchMissing(ctx context.Context) {
	for ctx.Err() == nil {
		names, err := s.findMissing(ctx)
		if err == nil {
			s.missing.names.Store(&names)
		}
		if err != nil || len(names) > 0 {
			_ = pause.Sleep(ctx, missingRecheck) // the loop notices the end of ctx
			continue
		}
		select {
		case <-s.missing.suspected:
		case <-ctx.Done():
		}
	}
}

func (s *Store) findMissing(ctx context.Context) ([]string, error) {
	names, err := s.directory().Shards(ctx)
	return slices.DeleteFunc(names, func(name string) bool {
		return slices.ContainsFunc(s.shards, func(sh *shard) bool { return sh.Name == name })
	}), err
}

var (
	_ mailstore.MissingShardLister = groups{}
	_ mailstore.IdentifiedDatabase = groups{}
)

// MissingShards returns the shards that have accounts, but are not configured. It does not wait for
// a database, and the result is the same for all shards.
func (g groups) MissingShards() []string {
	if names := g.missing.names.Load(); names != nil {
		return *names
	}
	return nil
}
