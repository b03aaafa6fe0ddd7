package upstream

import (
	"context"
	"time"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// Events for webhooks have counts that only STATUS shows. For the size a server may have to read all
// messages. So clients get a Change first, and the mailbox's watcher publishes it with the counts later.

// needsCounts reports whether the mailbox's Changes are published with the counts of STATUS.
func (b *box) needsCounts() bool {
	_, native := b.source.(*nativeSource)
	return native && !b.session.noCounts
}

// showChange implements host.
func (s *Store) showChange(b *box, c *mailbox.Change) bool {
	if !s.tellTracker(b, mailbox.ChangeEvent(c)) {
		return false
	}
	s.linger(b, c.ModSeq)
	return true
}

// lingerTime is the time that a watcher has for publishing a change after its last client has left.
const lingerTime = 5 * time.Second

// linger keeps a mailbox watched and its account open, as a client would, until the changes up to modseq
// are published.
func (s *Store) linger(b *box, modseq mailbox.ModSeq) {
	s.mu.Lock()
	defer s.mu.Unlock()
	acc := b.session.account
	b.lingersFor = max(b.lingersFor, modseq)
	switch {
	case b.lingering != nil && b.lingering.Stop():
		b.lingering.Reset(lingerTime)
	case s.accounts[acc.id] == acc && acc.logins > 0 && s.watches[b.trackedID] > 0:
		acc.logins++
		s.watches[b.trackedID]++
		b.lingering = time.AfterFunc(lingerTime, func() {
			s.countWatch(b.trackedID, -1)
			s.EndLogin(acc.id)
		})
	}
}

// endLinger follows the publication of the changes up to modseq.
func (s *Store) endLinger(b *box, modseq mailbox.ModSeq) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if b.lingering != nil && modseq >= b.lingersFor && b.lingering.Stop() {
		b.lingering.Reset(time.Nanosecond) // not on the watcher's goroutine, which it may end
	}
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
func (n *nativeSource) askCounts(ctx context.Context, c *conn.Conn, counts *mailbox.Counts) error {
	status := &conn.Status{Mailbox: n.box.name, Items: conn.StatusMessages | conn.StatusUIDNext | conn.StatusUnseen}
	if !n.sizeRefused.Load() {
		status.Items |= n.box.session.sizeItems()
	}
	err := conn.IgnoreRefusal(c.Do(ctx, status))
	if status.Err == nil && status.Items&^status.Data.Has&conn.StatusSize != 0 {
		n.sizeRefused.Store(true)
	}
	completeCounts(counts, &status.Data)
	return err
}
