package imapserver

import (
	"context"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver/wire"
	"github.com/starling-mail/starling/internal/proxy/contract"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/tracker"
)

// A storeBatch is a batch of UID STORE.
type storeBatch struct {
	conn     *conn
	messages batchMessages
	storers  []*storer

	chunks  []storeChunk
	results []contract.Result[mailstore.Flagged]
	rows    []tracker.FlagRow // see readRows
}

func (b *storeBatch) add(d *wire.Decoder) bool {
	c := b.conn
	args, err := d.Store(true)
	if err != nil || args.Other != nil || c.mayWrite() != nil || args.Conditional && !c.sendsModSeq() {
		return false
	}
	s, err := c.newStorer(&args)
	if err != nil {
		return false
	}
	which, ok := b.messages.claim(c, args.Set)
	if ok {
		s.which = which
		b.storers = append(b.storers, &s)
	}
	return ok
}

func (b *storeBatch) send(ctx context.Context, to contract.Batcher) int {
	c := b.conn
	b.chunks = make([]storeChunk, len(b.storers))
	requests := make([]contract.StoreRequest, len(b.storers))
	for i, s := range b.storers {
		b.chunks[i], requests[i] = s.prepare(s.which.UIDs)
	}
	b.results = to.StoreAll(ctx, c.session.box, requests)
	return len(b.results)
}

func (b *storeBatch) respond(i int) error {
	s := b.storers[i]
	done := b.results[i].Value
	if done.Change == nil || done.Change.Truncated || done.Change.Merged {
		s.batch = b
	}
	if done.Change != nil && done.Change.Truncated {
		b.rows = nil // the view may only now learn of the effects
	}
	if err := s.respond(b.chunks[i], done, b.results[i].Err); err != nil {
		return err
	}
	return s.result()
}

// readRows is conn.readFlags for a command whose Change does not show its flags. The backend may have to be
// asked, so it reads those of all commands at once.
func (b *storeBatch) readRows(uids imap.UIDSet) error {
	c := b.conn
	if b.rows == nil {
		for _, result := range b.results {
			if change := result.Value.Change; change != nil && change.ModSeq > 0 && !c.session.behind {
				c.reachWritten(change)
			}
		}
		if err := c.readFlags(b.messages.uids); err != nil {
			return err
		}
		b.rows = slices.Clone(c.rows)
	}
	c.rows = appendRowsOf(c.rows[:0], b.rows, uids)
	return nil
}

// tell reports no changes, since those of the later commands would be among them.
func (b *storeBatch) tell(int) error {
	b.conn.limitModSeq()
	return nil
}

func (*storeBatch) close() {}
