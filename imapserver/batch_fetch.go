package imapserver

import (
	"cmp"
	"context"
	"slices"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/tracker"
)

// maxBatchDownloads limits the messages of one command that asks for sections. A backend may send them before
// their turn, and they then wait in the node.
const maxBatchDownloads = 32

// A fetchBatch is a batch of UID FETCH that sets no flags.
type fetchBatch struct {
	conn     *conn
	messages batchMessages
	fetchers []*fetcher
	requests []mailstore.FetchRequest

	rows    []tracker.FlagRow // of all messages
	rowsErr error
	key     bodyKey // before the requests
	answers []mailstore.Relayed
	done    func()
}

func (b *fetchBatch) add(d *imapwire.Decoder) bool {
	c := b.conn
	args, err := d.Fetch(true)
	if err != nil || args.ChangedSince > 0 || args.Partial != nil || c.checkFetch(&args) != nil {
		return false
	}
	f := c.newFetcher(&args.Items)
	if f.marksSeen() {
		return false
	}
	which, ok := b.messages.claim(c, args.Set)
	if !ok || len(args.Items.Sections) > 0 && uidset.Count(which.UIDs) > maxBatchDownloads {
		return false
	}
	b.fetchers = append(b.fetchers, f)
	b.requests = append(b.requests, mailstore.FetchRequest{UIDs: which.UIDs, Gaps: c.session.gapsAmong(which.UIDs), Items: f.items})
	return true
}

func (b *fetchBatch) send(ctx context.Context, to mailstore.Batcher) int {
	c := b.conn
	reader := b.fetchers[max(slices.IndexFunc(b.fetchers, (*fetcher).needsFlags), 0)]
	b.rowsErr = reader.readRows(b.messages.uids)
	if b.rowsErr != nil {
		return 1
	}
	b.rows = slices.Clone(c.rows)
	b.key = reader.bodyKey()
	requests := slices.Clone(b.requests)
	for i, f := range b.fetchers {
		if f.immutableItems == 0 {
			requests[i].UIDs = nil // the rows are enough
		}
	}
	b.answers, b.done = to.FetchAll(ctx, c.session.box, requests)
	return len(b.answers)
}

func (b *fetchBatch) respond(i int) error {
	f := b.fetchers[i]
	f.noteItems(f.items)
	if err := cmp.Or(b.rowsErr, f.checkStopped()); err != nil {
		return err
	}
	f.rows = appendRowsOf(f.rows[:0], b.rows, b.requests[i].UIDs)
	if f.immutableItems == 0 {
		return cmp.Or(b.answers[i].Close(), f.writeRows())
	}
	f.bodyCache = f.bodyCacheSize(len(f.rows))
	if err := f.writeAnswer(b.answers[i], f.rows, b.key); err != nil {
		return err
	}
	return f.failed
}

// tell reports no changes: that might need the batch's connection, and would renumber its rows.
func (b *fetchBatch) tell(int) error {
	b.conn.limitModSeq()
	return nil
}

func (b *fetchBatch) close() {
	if b.done != nil {
		b.done()
		b.done = nil
	}
}
