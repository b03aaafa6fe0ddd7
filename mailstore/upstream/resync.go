package upstream

import (
	"context"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/ask"
	"github.com/starling-mail/starling/internal/tracing"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailbox/uidset"
)

const (
	// maxChange limits the size of a Change in the answer to an ask.Resync request, in octets. A
	// larger Change is sent as Truncated, and the other node then asks for the changes.
	maxChange = 1 << 20
	// maxWritten limits the ranges of UIDs in an ask.Resync request.
	maxWritten = 4096
)

// bounded returns uids, which may be in any order, as an ascending and disjoint set. A set with too
// many ranges becomes one range from the first UID to the last.
func bounded(uids imap.UIDSet) imap.UIDSet {
	set := uidset.Merge(slices.Clone(uids))
	if n := len(set); n > maxWritten {
		return imap.UIDSet{{Start: set[0].Start, Stop: set[n-1].Stop}}
	}
	return set
}

// resync asks the mailbox's leader, which may be this node, to find new changes. The leader checks
// the written messages even if the server has reported nothing. resync returns the resulting
// Change, which the leader has already published.
//
// If nothing is new, it returns a Truncated Change whose ModSeq covers all changes up to
// the call. It returns nil if nobody watches the mailbox yet.
//
// resync waits for at most Takeover. If it returns an error, the leader may still publish the
// changes later.
func (s *Store) resync(ctx context.Context, b *box, written imap.UIDSet) (*mailbox.Change, error) {
	tracing.AskServer(ctx)
	leader, ok := s.table.Leader(b.ID)
	if !ok {
		return nil, nil
	}
	if leader != s.o.Peers.Self() {
		request := appendID([]byte{ask.Resync}, b.ID)
		request = appendUIDs(request, bounded(written))
		p, err := s.ask(ctx, leader, request)
		if err != nil {
			return nil, unavailable(err)
		}
		c := p.change(b.Box)
		return c, p.End()
	}
	w := b.currentWatcher()
	if w == nil {
		return nil, nil // the watcher has not started, and resyncs when it does
	}
	return s.resyncHere(ctx, w, written)
}

// resyncHere lets a watcher of this node resync. If nothing has changed, it returns a Truncated
// Change with the mailbox's current mod-sequence.
func (s *Store) resyncHere(ctx context.Context, w *mailboxWatcher, written imap.UIDSet) (*mailbox.Change, error) {
	ctx, cancel := context.WithTimeout(ctx, s.o.Takeover)
	defer cancel()
	c, at, err := w.requestResync(ctx, written)
	if err == nil && c == nil {
		c = w.box.hint(at)
	}
	return c, err
}

// answerResync answers a request that Store.resync has sent from another node.
func (s *Store) answerResync(ctx context.Context, p *parser) ([]byte, error) {
	id, written := p.id(), p.uids()
	if err := p.End(); err != nil {
		return nil, err
	}
	w := s.watcher(id)
	if w == nil {
		return nil, errStopped
	}
	c, err := s.resyncHere(ctx, w, written)
	if err != nil {
		return nil, err
	}
	reply := appendChange(nil, c)
	if len(reply) > maxChange {
		reply = appendChange(nil, &mailbox.Change{
			Line:      c.Line,
			Prev:      c.Prev,
			ModSeq:    c.ModSeq,
			Counts:    c.Counts,
			Truncated: true,
		})
	}
	return reply, nil
}
