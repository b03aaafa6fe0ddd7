package upstream

import (
	"context"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// Published events have counts that only STATUS shows. For the size a server may have to read all
// messages. So clients get a Change first, and the mailbox's watcher publishes it with the counts later.

// needsCounts reports whether the mailbox's Changes are published with the counts of STATUS.
func (b *box) needsCounts() bool {
	_, native := b.source.(*nativeSource)
	forListeners := b.session.hasListeners != nil && b.session.hasListeners()
	return native && (!b.session.noCounts || forListeners)
}

// showChange implements host.
func (s *Store) showChange(b *box, c *mailbox.Change) bool {
	return s.tellTracker(b, mailbox.ChangeEvent(c))
}

// withCounts returns a copy of a Change that the watcher has just found, with the counts of STATUS. If
// the server fails, they stay 0.
func (w *mailboxWatcher) withCounts(change *mailbox.Change) *mailbox.Change {
	complete := *change
	n := w.box.source.(*nativeSource)
	_ = n.askCounts(w.ctx, w.connection.lease.Conn, &complete.Counts) // the next step finds a broken connection
	return &complete
}

// askCounts adds the counts that SELECT does not send, on a connection that has just reported the
// mailbox's state. A refusal is no error.
func (n *nativeSource) askCounts(ctx context.Context, c *imapclient.Conn, counts *mailbox.Counts) error {
	status := &imapclient.Status{Mailbox: n.box.name, Items: imapclient.StatusMessages | imapclient.StatusUIDNext | imapclient.StatusUnseen}
	if !n.sizeRefused.Load() {
		status.Items |= n.box.session.sizeItems()
	}
	err := imapclient.IgnoreRefusal(c.Do(ctx, status))
	if status.Err == nil && status.Items&^status.Data.Has&imapclient.StatusSize != 0 {
		n.sizeRefused.Store(true)
	}
	completeCounts(counts, &status.Data)
	return err
}
