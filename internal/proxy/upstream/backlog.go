package upstream

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

const (
	// maxBacklog limits the updates in a backlog. Beyond that, the watcher reads its mailbox again.
	maxBacklog = 8192
	// maxExpected limits the further room for the responses to STORE.
	maxExpected = 1 << 16
)

// A backlog collects the updates of a mailbox while commands use the watcher's connection. So the watcher
// can continue there without reading the mailbox again.
type backlog struct {
	conn    *imapclient.Conn
	watcher atomic.Pointer[mailboxWatcher] // nil until one has taken over a firstListing

	mu        sync.Mutex
	updates   []imapclient.Update
	expected  int  // see expect
	broken    bool // updates is incomplete, or the mailbox is no longer selected
	abandoned bool // the watcher has ended, or uses another connection
}

// newBacklog starts a backlog on c. w may be nil.
func newBacklog(c *imapclient.Conn, w *mailboxWatcher) *backlog {
	b := &backlog{conn: c}
	b.watcher.Store(w)
	c.Follow = b.follow
	return b
}

// startBacklog starts a backlog on c, which the watcher is about to release.
func (w *mailboxWatcher) startBacklog(c *imapclient.Conn) {
	w.backlog.Store(newBacklog(c, w))
	w.unfollowed.Store(false)
}

// follow is imapclient.Conn.Follow.
func (b *backlog) follow(u imapclient.Update) {
	first, abandoned := b.record(u)
	w := b.watcher.Load()
	switch {
	case w == nil || u.Kind == imapclient.Left || u.Kind == imapclient.Flags:
	case abandoned: // polls and NOTIFY still leave the mailbox to this connection
		w.group.deliver(report{w.name, &imapclient.StatusData{HighestModSeq: u.Row.ModSeq}})
	case u.Kind == imapclient.Exists: // new mail does not wait for the end of a series of commands
		w.noteReport()
	case first:
		w.wakeUp()
	}
}

// expect makes room for the new flags of so many messages. b may be nil.
func (b *backlog) expect(messages uint32) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.expected = min(b.expected+int(min(messages, maxExpected)), maxExpected)
}

// record adds u, and reports whether it is the first update.
func (b *backlog) record(u imapclient.Update) (first, abandoned bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.abandoned, u.Kind == imapclient.Flags:
	case u.Kind == imapclient.Left:
		b.broken = true
	case len(b.updates) >= maxBacklog+b.expected:
		b.broken = true
	default:
		u.UIDs = slices.Clone(u.UIDs)
		b.updates = append(b.updates, u)
		return len(b.updates) == 1, false
	}
	return false, b.abandoned
}

// noteUse precedes each command of a client that needs the mailbox selected on c. If c has no backlog,
// nobody would notice its reports until the end of a series of commands.
func (b *box) noteUse(c *imapclient.Conn) {
	w := b.currentWatcher()
	if c.Follow != nil || w == nil {
		return
	}
	known := w.unfollowed.Swap(true)
	if !known && w.group.isDelayed(w) {
		w.wakeUp()
	}
}

// mirrorBacklog is backlogOn for a mailbox with a mirror, and nil for others.
func (b *box) mirrorBacklog(c *imapclient.Conn) *backlog {
	if _, m := b.mirror(); m == nil {
		return nil
	}
	return b.backlogOn(c)
}

// backlogOn returns the backlog by which the mailbox's watcher gets the responses of c, or nil.
func (b *box) backlogOn(c *imapclient.Conn) *backlog {
	w := b.currentWatcher()
	if w == nil {
		return nil
	}
	if log := w.backlog.Load(); log != nil && log.conn == c {
		return log
	}
	return nil
}

// isPending reports whether the backlog is complete, and its watcher has yet to replay it or to list the
// mailbox. Then the watcher will know the effects of all commands so far. b may be nil.
func (b *backlog) isPending() bool {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return !b.broken && !b.abandoned
}

// hasUpdates reports whether the server has reported anything. b may be nil.
func (b *backlog) hasUpdates() bool {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.updates) > 0
}

// abandonBacklog ends the backlog, and returns its connection and updates. The connection is nil if
// they are incomplete.
func (w *mailboxWatcher) abandonBacklog() (*imapclient.Conn, []imapclient.Update) {
	b := w.backlog.Swap(nil)
	if b == nil {
		return nil, nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	updates := b.updates
	b.updates, b.abandoned = nil, true
	if b.broken {
		return nil, updates
	}
	return b.conn, updates
}

// replay gives the syncer the responses that a connection has had since the watcher released it.
func (w *mailboxWatcher) replay(updates []imapclient.Update) {
	if _, isMirrored := w.syncer.(*mirrorSyncer); isMirrored {
		updates = withoutOutdatedFlags(updates)
	}
	for _, u := range updates {
		w.onUpdate(u)
	}
}

// withoutOutdatedFlags removes the flags that a later update replaces. A mirror may have the later flags
// already, as the effect of a STORE, and would mistake the old flags for a new change.
func withoutOutdatedFlags(updates []imapclient.Update) []imapclient.Update {
	var kept []imapclient.Update
	replaced := map[uint32]bool{} // by sequence number
	for _, u := range slices.Backward(updates) {
		switch {
		case u.Kind != imapclient.Fetched: // it may have changed the numbers
			clear(replaced)
		case replaced[u.Row.Num]:
			continue
		case u.Row.HasFlags:
			replaced[u.Row.Num] = true
		}
		kept = append(kept, u)
	}
	slices.Reverse(kept)
	return kept
}
