package sharded

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/postgres"
	"github.com/starling-mail/starling/mailbox"
)

// A cursor has one part for each shard, in the order of the shards. A part is empty if its shard
// was unavailable when the cursor was made. ReadFeed refuses such a cursor once the shard is
// available again, because events may be missing.
type cursor []mailstore.Cursor

// In the text of a cursor, partEnd follows each part, and nameEnd separates the name of the shard
// from its part.
const (
	partEnd = ";"
	nameEnd = "="
)

func (s *Store) format(c cursor) mailstore.Cursor {
	var b strings.Builder
	for i, sh := range s.shards {
		b.WriteString(sh.Name + nameEnd + string(c[i]) + partEnd)
	}
	return mailstore.Cursor(b.String())
}

func (s *Store) parse(text mailstore.Cursor) (cursor, bool) {
	parts := strings.Split(string(text), partEnd)
	if len(parts) != len(s.shards)+1 || parts[len(s.shards)] != "" {
		return nil, false
	}
	c := make(cursor, len(s.shards))
	for i, sh := range s.shards {
		name, part, ok := strings.Cut(parts[i], nameEnd)
		if !ok || name != sh.Name {
			return nil, false
		}
		c[i] = mailstore.Cursor(part)
	}
	return c, true
}

// FeedEnd implements mailstore.Feed. After this call, a caller reloads all data, perhaps because a
// shard was restored. So FeedEnd also empties the cache of the accounts' shards.
func (s *Store) FeedEnd(ctx context.Context) (mailstore.Cursor, error) {
	s.routes.accounts.forgetAll()
	c := make(cursor, len(s.shards))
	all := func(int) bool { return true }
	errs := s.ask(ctx, all, func(ctx context.Context, i int, feed mailstore.Feed) (err error) {
		c[i], err = feed.FeedEnd(ctx)
		return err
	})
	if err := feedError(errs); err != nil {
		return "", err
	}
	return s.format(c), nil
}

// feedError returns an error if all shards are unavailable, or if a shard has failed for another
// reason.
func feedError(errs []error) error {
	away := 0
	for _, err := range errs {
		switch {
		case mailbox.KindOf(err) == mailbox.Unavailable:
			away++
		case err != nil:
			return err
		}
	}
	if away == len(errs) {
		return errors.Join(errs...)
	}
	return nil
}

// ask calls f concurrently for all shards for which want returns true. Each call may take
// FeedTimeout. ask skips shards that were unavailable within the last RetryAfter.
func (s *Store) ask(
	ctx context.Context, want func(i int) bool, f func(ctx context.Context, i int, feed mailstore.Feed) error,
) []error {
	const op = "read feed"
	errs := make([]error, len(s.shards))
	var asking sync.WaitGroup
	for i, sh := range s.shards {
		if !want(i) {
			continue
		}
		if pause := sh.feedPause.Load(); pause != nil && time.Now().Before(*pause) {
			errs[i] = unavailable(op, "shard "+sh.Name+" could not be reached a moment ago")
			continue
		}
		asking.Go(func() {
			limited, cancel := context.WithTimeout(ctx, s.o.FeedTimeout)
			defer cancel()
			err := sh.do(op, func(store *postgres.Store) error { return f(limited, i, store) })
			if mailbox.KindOf(err) == mailbox.Unavailable && ctx.Err() == nil {
				s.o.Log.Warn().Err(err).Str("shard", sh.Name).Msg("cannot read the shard's feed; trying again")
				sh.feedPause.Store(new(time.Now().Add(s.o.RetryAfter)))
			}
			errs[i] = err
		})
	}
	asking.Wait()
	return errs
}

// ReadFeed implements mailstore.Feed. If a shard is unavailable, its part of the cursor stays
// unchanged, so that a later call returns the events of this shard.
func (s *Store) ReadFeed(
	ctx context.Context, after mailstore.Cursor, limit int,
) ([]mailbox.Event, mailstore.Cursor, error) {
	lost := refuse(mailbox.NonExistent, "read feed", "the feed no longer has all events after the cursor")
	c, ok := s.parse(after)
	if !ok {
		return nil, "", lost
	}
	var events []mailbox.Event
	failed := make([]error, len(s.shards))
	left := slices.Repeat([]bool{true}, len(s.shards)) // shards that may have more events
	// Each round divides the rest of the limit equally among the shards that may have more events.
	for n := len(left); n > 0 && len(events) < limit; {
		room := limit - len(events)
		share := max(1, room/n)
		found := make([][]mailbox.Event, len(s.shards))
		next := make(cursor, len(s.shards))
		asked := 0
		errs := s.ask(ctx, func(i int) bool {
			if !left[i] || asked*share >= room {
				return false
			}
			asked++
			return true
		}, func(ctx context.Context, i int, feed mailstore.Feed) (err error) {
			if c[i] == "" {
				// The shard was unavailable when the cursor was made, so events may be missing.
				// Refuse the cursor if the shard is available now.
				if _, err := feed.FeedEnd(ctx); err != nil {
					return err
				}
				return lost
			}
			found[i], next[i], err = feed.ReadFeed(ctx, c[i], share)
			return err
		})
		n = 0
		for i := range s.shards {
			switch {
			case mailbox.KindOf(errs[i]) == mailbox.Unavailable:
				failed[i], left[i] = errs[i], false
			case errs[i] != nil:
				return nil, "", errs[i]
			case next[i] != "":
				events, c[i] = append(events, found[i]...), next[i]
				left[i] = len(found[i]) == share
			}
			if left[i] {
				n++
			}
		}
	}
	if err := feedError(failed); err != nil {
		return nil, "", err
	}
	return events, s.format(c), nil
}
