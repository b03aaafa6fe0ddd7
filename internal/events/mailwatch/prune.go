package mailwatch

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// grace is how long a position outlasts its watch. Nodes do not get a new list at the same time.
const grace = 15 * time.Minute

// Prune marks the positions of mailboxes that are not watched, and removes them after the grace, so
// that a later watch reports no old mail. It reports whether no marked position is left.
func (w *Watcher) Prune(ctx context.Context, entries mailstore.Entries, now time.Time) (done bool, err error) {
	done = true
	for e, err := range entries.EachEntry(ctx, Kind) {
		if err != nil {
			return false, err
		}
		names := w.Mailboxes(e.Key)
		next, marked := pruned(e.Value, names, now)
		done = done && !marked
		if bytes.Equal(next, e.Value) {
			continue
		}
		err = entries.ChangeEntry(ctx, Kind, e.Account, e.Key, func(stored []byte) ([]byte, []mailbox.Event, error) {
			next, _ := pruned(stored, names, now)
			return next, nil, nil
		})
		if err != nil {
			return false, err
		}
	}
	return done, nil
}

// pruned returns a stored state after pruning, or nil if nothing is left of it. marked reports
// whether anything in it was not among names.
func pruned(stored []byte, names []string, now time.Time) (next []byte, marked bool) {
	s, err := decodeState(stored)
	if err != nil {
		return stored, false // polls report it
	}
	for name, p := range s.Positions {
		if selects(names, name) {
			continue
		}
		marked = true
		p.Unlisted = cmp.Or(p.Unlisted, now.UTC())
		if now.Sub(p.Unlisted) > grace {
			delete(s.Positions, name)
		}
	}
	for text, p := range s.Patterns {
		if slices.Contains(names, text) {
			continue
		}
		marked = true
		p.Unlisted = cmp.Or(p.Unlisted, now.UTC())
		if now.Sub(p.Unlisted) > grace {
			delete(s.Patterns, text)
		}
	}
	if len(s.Positions) == 0 && len(s.Patterns) == 0 {
		return nil, marked
	}
	return s.encode(), marked
}
