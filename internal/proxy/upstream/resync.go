package upstream

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/changeform"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/telemetry/tracing"
	"github.com/starling-mail/starling/mailbox"
)

// maxWritten limits the ranges of UIDs that a watcher must check.
const maxWritten = 4096

// bounded returns uids, which may be in any order, as an ascending and disjoint set. A set with too
// many ranges becomes one range from the first UID to the last.
func bounded(uids imap.UIDSet) imap.UIDSet {
	set := uidset.Merge(slices.Clone(uids))
	if n := len(set); n > maxWritten {
		return imap.UIDSet{{Start: set[0].Start, Stop: set[n-1].Stop}}
	}
	return set
}

// confirmTimeout limits the wait for the effects of a write that the server has acknowledged. Clients
// give up after a minute or two without an answer, and would then repeat the write.
const confirmTimeout = 30 * time.Second

// resync lets the mailbox's watcher find new changes, and returns the resulting Change, which is
// already published. The watcher checks the written messages even if the server has reported nothing.
// If nothing is new, the Change is Truncated, and its ModSeq covers all changes up to the call.
//
// The result is nil if the session does not watch the mailbox, the server fails, or confirmTimeout
// passes. Clients then get the changes later.
func (b *box) resync(ctx context.Context, written imap.UIDSet) *mailbox.Change {
	return b.resyncFor(ctx, resyncRequest{written: written})
}

// resyncFor is resync with a request.
func (b *box) resyncFor(ctx context.Context, r resyncRequest) *mailbox.Change {
	w := b.currentWatcher()
	if w == nil {
		return nil
	}
	tracing.AskServer(ctx)
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	change, at, err := w.awaitResync(ctx, r)
	switch {
	case err != nil:
		w.log().Debug().Err(err).Msg("the mailbox's watcher has not confirmed a write in time")
		return nil
	case change == nil:
		return b.progressChange(at)
	}
	return change
}

// resyncAfterWrite is resync after a client's write. written is nil if the changed messages are not
// known.
func (s *Store) resyncAfterWrite(ctx context.Context, b *box, written imap.UIDSet) *mailbox.Change {
	s.tellOthers(b, written)
	return b.resync(ctx, written)
}

// doubtfulWrites has the mailboxes that failed commands may have changed, with the written messages.
type doubtfulWrites map[*box]imap.UIDSet

func (d doubtfulWrites) add(b *box, written imap.UIDSet) { d[b] = append(d[b], written...) }

// resyncAll calls resyncAfterWrite for all mailboxes at once.
func (s *Store) resyncAll(ctx context.Context, writes doubtfulWrites) {
	var resyncs sync.WaitGroup
	for b, written := range writes {
		resyncs.Go(func() { s.resyncAfterWrite(ctx, b, written) })
	}
	resyncs.Wait()
}

// resyncSoon is resyncAfterWrite for a client that knows its changes already, and does not wait.
func (s *Store) resyncSoon(b *box, written imap.UIDSet) { s.resyncSoonAfter(nil, b, written) }

// resyncSoonAfter is resyncSoon for a write on a connection with a backlog, which may be nil. If the
// server has reported the changes there, the watcher need not look for them.
func (s *Store) resyncSoonAfter(log *backlog, b *box, written imap.UIDSet) {
	s.tellOthers(b, written)
	w := b.currentWatcher()
	if w == nil {
		return
	}
	r := resyncRequest{urgency: urgent, written: written}
	if log.isPending() && log.hasUpdates() {
		r = resyncRequest{urgency: urgent, inBacklog: true}
	}
	if b.session.Clients() == 1 {
		r.urgency = whenLeased // the client's next command goes first
	}
	w.request(r)
}

// A progress is the epoch and mod-sequence up to which a watcher has found all changes. The
// mod-sequence is 0 if it has not read the mailbox yet.
type progress struct {
	epoch  uint64
	modseq mailbox.ModSeq
}

// progressChange returns a Change that contains only the mailbox's progress.
func (b *box) progressChange(at progress) *mailbox.Change {
	return changeform.Progress(b.ID, b.Account, at.epoch, at.modseq)
}
