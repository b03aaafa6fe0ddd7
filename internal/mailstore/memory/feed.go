package memory

import (
	"context"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/feedcodec"
	"github.com/starling-mail/starling/mailbox"
)

// A feedEvent is one event of the feed.
type feedEvent struct {
	at    time.Time
	event []byte // encoded by feedcodec, so that each reader gets a copy
}

// end returns the number of events since the beginning, including trimmed ones.
func (w *World) end() uint64 { return w.floor + uint64(len(w.feed)) }

// cursor returns the position after the first n events of this World.
func (w *World) cursor(n uint64) mailstore.Cursor {
	return mailstore.Cursor(hex.EncodeToString(w.system[:]) + "." + strconv.FormatUint(n, 16))
}

// parseCursor parses a cursor. It returns false if the cursor belongs to another feed, or lies
// beyond the end of this one.
func (w *World) parseCursor(c mailstore.Cursor) (n uint64, ok bool) {
	_, text, _ := strings.Cut(string(c), ".")
	n, err := strconv.ParseUint(text, 16, 64)
	return n, err == nil && w.cursor(n) == c && n <= w.end()
}

// FeedEnd implements mailstore.Feed.
func (s *Store) FeedEnd(ctx context.Context) (c mailstore.Cursor, err error) {
	err = s.read(ctx, "FeedEnd", func(w *World) error {
		c = w.cursor(w.end())
		return nil
	})
	return c, err
}

// ReadFeed implements mailstore.Feed. Changes too large for the feed are Truncated.
func (s *Store) ReadFeed(ctx context.Context, after mailstore.Cursor, limit int) ([]mailbox.Event, mailstore.Cursor, error) {
	const op = "ReadFeed"
	var events []mailbox.Event
	var next mailstore.Cursor
	err := s.read(ctx, op, func(w *World) error {
		n, ok := w.parseCursor(after)
		if !ok || n < w.floor {
			return refuse(mailbox.NonExistent, op, "the feed no longer has all events after the cursor")
		}
		rest := w.feed[n-w.floor:]
		for i, en := range rest[:min(limit, len(rest))] {
			e, err := feedcodec.Decode(en.event)
			if err != nil {
				return &mailbox.Error{Kind: mailbox.Corrupt, Op: op, Err: err}
			}
			e.Seq, e.At = int64(n)+int64(i)+1, en.at
			events = append(events, e)
		}
		next = w.cursor(n + uint64(len(events)))
		return nil
	})
	if err != nil {
		return nil, "", err
	}
	return events, next, nil
}

// Maintain trims the feed and the expunge logs to the retention times in Options, for all nodes.
// Nothing else trims them.
func (s *Store) Maintain(ctx context.Context) error {
	return s.write(ctx, "Maintain", func(t *tx) error {
		t.trimFeed()
		t.clearRemoved()
		before := t.now.Add(-t.w.o.ExpungeRetention)
		for _, b := range t.w.boxes {
			n := 0
			for n < len(b.expunged) && b.expunged[n].at.Before(before) {
				b.floor = b.expunged[n].modseq
				n++
			}
			b.expunged = slices.Delete(b.expunged, 0, n)
		}
		return nil
	})
}

// trimFeed removes expired events that all groups have handled, and events that are too old to be
// kept for any group.
func (t *tx) trimFeed() {
	before, always := t.now.Add(-t.w.o.FeedRetention), t.now.Add(-t.w.o.GroupRetention)
	for len(t.w.feed) > 0 {
		if at := t.w.feed[0].at; !at.Before(before) || !at.Before(always) && t.w.holds(t.w.floor) {
			return
		}
		t.w.feed = slices.Delete(t.w.feed, 0, 1)
		t.w.floor++
	}
}
