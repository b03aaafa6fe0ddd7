package upstream

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// A nativeSyncer asks the server for the changes since its last request. It selects the mailbox
// again (RFC 7162 §3.2.5), or uses FETCH (§3.2.6), which is much cheaper for large mailboxes.
// Unsolicited responses only show that there is something to ask for.
type nativeSyncer struct {
	n        *nativeSource
	ignoring bool // the next request covers unsolicited responses that arrive now

	mu    sync.Mutex
	known Known
}

func (f *nativeSyncer) begin(ctx context.Context, c *conn.Conn) (*mailbox.Change, error) {
	return f.refresh(ctx, c, true, nil)
}

func (f *nativeSyncer) update(u conn.Update) bool {
	if f.ignoring {
		return false
	}
	switch u.Kind {
	case conn.Exists, conn.Expunged:
		return true
	case conn.Fetched:
		return u.Row.ModSeq == 0 || u.Row.ModSeq > f.at().modseq // otherwise a client on this node has written it
	case conn.Vanished:
		return !u.Earlier
	case conn.Notice:
		return u.Code == "UIDVALIDITY"
	}
	return false
}

// distant is the round trip from which EXAMINE is faster than fetch, even in a large mailbox. It
// needs one round trip, and fetch at least three.
const distant = 20 * time.Millisecond

func (f *nativeSyncer) refresh(ctx context.Context, c *conn.Conn, full bool, _ imap.UIDSet) (*mailbox.Change, error) {
	f.mu.Lock()
	known := f.known
	f.mu.Unlock()
	var s *conn.Select
	var status *conn.Status
	err := retryWhileBehind(ctx, func() (err error) {
		if !full && c.RoundTrip() < distant {
			status = f.n.statusCommand()
			s, err = f.fetch(ctx, c, known.ModSeq, status)
			if err != errChangedMeanwhile {
				return err
			}
		}
		status = f.n.statusCommand()
		s, err = f.n.examine(ctx, c, !isWritable(c, f.n.box.name), known.ModSeq, status)
		return err
	})
	if err != nil {
		return nil, err
	}
	var change *mailbox.Change
	if known.ModSeq > 0 {
		change, err = f.n.box.Delta(known, s, &status.Data)
		if err != nil {
			return nil, err
		}
		if change.ModSeq == change.Prev {
			change = nil
		}
	}
	f.n.count(s, &status.Data)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.known = Known{
		UIDValidity: s.UIDValidity,
		ModSeq:      max(s.HighestModSeq, f.known.ModSeq),
		UIDNext:     max(known.UIDNext, s.UIDNext),
	}
	return change, nil
}

// fetch returns the same data as examine, but does not select the mailbox again. It runs the
// command status to get the mailbox's counts.
//
// The result needs a mod-sequence that the mailbox had after the call of refresh and before the
// FETCH. STATUS returns it, between two NOOPs. Some servers answer STATUS of the selected mailbox
// with the state last reported on the connection, so they need the first NOOP. Others answer with
// the current state, so they must report the changes up to it in the second NOOP. Dovecot executes
// NOOP only when it has read the next command, so fetch waits for the answers before it goes on.
//
// FETCH must not report changes after this mod-sequence. Otherwise clients and other nodes that
// rely on the mod-sequence would miss existing messages. Later expunges cannot be left out, since
// an expunge has no mod-sequence of its own. So if the mailbox has changed since STATUS, the error
// is errChangedMeanwhile.
func (f *nativeSyncer) fetch(ctx context.Context, c *conn.Conn, since mailbox.ModSeq, status *conn.Status) (*conn.Select, error) {
	least := f.n.minModSeq()
	f.ignoring = true
	err := c.Do(ctx, &conn.Noop{})
	f.ignoring = false // from here on unsolicited responses may be newer than the mod-sequence
	if err == nil {
		err = c.Do(ctx, status, &conn.Noop{})
	}
	if err != nil {
		return nil, err
	}
	s := &conn.Select{
		UIDValidity:   c.Selected().UIDValidity,
		HighestModSeq: status.Data.HighestModSeq,
		UIDNext:       status.Data.UIDNext,
		Exists:        status.Data.Messages,
	}
	var latestRow mailbox.ModSeq
	// "*" is the highest UID in use (RFC 9051 §9, seq-range), so 1:* would leave out the last
	// message after its expunge.
	all := imap.UIDSet{{Start: 1, Stop: max(s.UIDNext, 2) - 1}}
	m := c.Fetch(ctx, conn.Fetch{UIDs: all, Items: "UID FLAGS MODSEQ", ChangedSince: since, EarlierToo: true})
	for m.Next() {
		row := m.Row()
		if s.Truncated || len(s.Changed) == maxSpan || !m.Keep() {
			s.Truncated = true
		} else {
			s.Changed = append(s.Changed, row)
		}
		latestRow = max(latestRow, row.ModSeq)
	}
	if err := m.Close(); err != nil {
		return nil, err
	}
	s.Vanished, s.Truncated = m.Vanished, s.Truncated || m.Truncated || m.Unreadable > 0
	ahead := latestRow > s.HighestModSeq
	if len(s.Vanished) > 0 && !ahead {
		now := conn.Status{Mailbox: f.n.box.name, Items: conn.StatusHighestModSeq}
		if err := c.Do(ctx, &now); err != nil {
			return nil, err
		}
		ahead = now.Data.HighestModSeq != s.HighestModSeq
	}
	if ahead {
		return nil, errChangedMeanwhile
	}
	return s, f.n.checkState(s, latestRow, least)
}

// errChangedMeanwhile means that the mailbox has changed during a fetch.
var errChangedMeanwhile = errors.New("mailbox has changed during the request")

// startAt sets the known state, unless there is one.
func (f *nativeSyncer) startAt(known Known) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.known.ModSeq == 0 {
		f.known = known
	}
}

// notePublished records that c was published, if the syncer knows all changes before c.
func (f *nativeSyncer) notePublished(c *mailbox.Change) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.known.ModSeq >= c.Prev && f.known.ModSeq < c.ModSeq {
		f.known.ModSeq = c.ModSeq
	}
}

func (f *nativeSyncer) at() progress {
	f.mu.Lock()
	defer f.mu.Unlock()
	return progress{f.n.box.Line, f.known.ModSeq}
}
