package clustertest

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/mailbox"
)

// A truth holds all changes committed to the store, published or not, as read from its feed.
type truth struct {
	store *memory.Store // opened for reading the feed; not used by any node

	mu     sync.Mutex
	cursor mailstore.Cursor
	boxes  map[mailbox.ID]*boxTruth
	latest time.Time // when the latest change was found
}

// A boxTruth is the history of one mailbox.
type boxTruth struct {
	truth    *truth
	id       mailbox.ID
	validity uint32
	messages map[imap.UID]*message
	modseq   mailbox.ModSeq
	by       map[mailbox.ModSeq]string // name of the publishing node
}

// A message is the history of one message.
type message struct {
	versions []version
	expunged mailbox.ModSeq // 0: not expunged
	by       string         // node that expunged the message, if that node has published the change
}

// A version holds the flags of a message from a ModSeq on.
type version struct {
	modseq mailbox.ModSeq
	flags  string
}

func newTruth(store *memory.Store) (*truth, error) {
	cursor, err := store.FeedEnd(context.Background())
	return &truth{store: store, cursor: cursor, boxes: make(map[mailbox.ID]*boxTruth)}, err
}

// follow begins to record the history of a mailbox, which must still be empty.
func (t *truth) follow(i mailstore.Info) *boxTruth {
	b := &boxTruth{
		truth:    t,
		id:       i.ID,
		validity: i.UIDValidity,
		messages: make(map[imap.UID]*message),
		modseq:   i.ModSeq,
		by:       make(map[mailbox.ModSeq]string),
	}
	t.boxes[i.ID] = b
	return b
}

// read reads the changes committed since the last call. The caller holds mu.
func (t *truth) read() {
	for {
		const limit = 100
		events, cursor, err := t.store.ReadFeed(context.Background(), t.cursor, limit)
		if err != nil {
			panic(err) // the feed is in memory and has no faults
		}
		t.cursor = cursor
		for _, e := range events {
			if b := t.boxes[e.Mailbox]; b != nil && e.Change != nil {
				b.apply(e.Change)
				t.latest = time.Now()
			}
		}
		if len(events) < limit {
			return
		}
	}
}

func (b *boxTruth) apply(c *mailbox.Change) {
	b.modseq = c.ModSeq
	for _, r := range c.Added {
		for uid := r.Start; uid <= r.Stop; uid++ {
			b.messages[uid] = new(message)
		}
	}
	for _, f := range c.Flags {
		flags := string(f.Flags.Append(nil))
		for _, r := range f.UIDs {
			for uid := r.Start; uid <= r.Stop; uid++ {
				m := b.messages[uid]
				m.versions = append(m.versions, version{c.ModSeq, flags})
			}
		}
	}
	for _, r := range c.Expunged {
		for uid := r.Start; uid <= r.Stop; uid++ {
			b.messages[uid].expunged = c.ModSeq
		}
	}
}

// published records the events that a node publishes.
func (t *truth) published(node string, events []mailbox.Event) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range events {
		if b := t.boxes[e.Mailbox]; b != nil && e.Change != nil {
			b.by[e.Change.ModSeq] = node
		}
	}
	t.read()
}

// message returns the current history of a message, or nil if it never existed.
func (b *boxTruth) message(uid imap.UID) *message {
	b.truth.mu.Lock()
	defer b.truth.mu.Unlock()
	b.truth.read()
	m := b.messages[uid]
	if m == nil {
		return nil
	}
	return &message{slices.Clone(m.versions), m.expunged, b.by[m.expunged]}
}

// now returns the current content of the mailbox.
func (b *boxTruth) now() (uids []imap.UID, flags map[imap.UID]string, modseq mailbox.ModSeq) {
	b.truth.mu.Lock()
	defer b.truth.mu.Unlock()
	b.truth.read()
	flags = make(map[imap.UID]string)
	for uid, m := range b.messages {
		if m.expunged == 0 {
			uids = append(uids, uid)
			flags[uid] = m.versions[len(m.versions)-1].flags
		}
	}
	slices.Sort(uids)
	return uids, flags, b.modseq
}

// changed returns the time at which the latest change was found.
func (t *truth) changed() time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.read()
	return t.latest
}
