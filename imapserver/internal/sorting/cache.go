package sorting

import (
	"sync"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/lru"
	"github.com/starling-mail/starling/mailbox"
)

// A Cache keeps the Tables of the mailboxes that were sorted last. It is safe for concurrent use.
// The zero value is an empty Cache.
type Cache struct {
	mu     sync.Mutex
	tables lru.Map[Mailbox, *Table]
}

// A Mailbox names a mailbox whose UIDs always belong to the same messages. On some backends, the
// UIDVALIDITY of a mailbox changes, but its ID does not.
type Mailbox struct {
	ID          mailbox.ID
	UIDValidity uint32
}

// Get returns the Table of a mailbox, which may be empty.
func (c *Cache) Get(box Mailbox) *Table {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t := c.tables.Get(box); t != nil {
		return *t
	}
	return &Table{}
}

// Put replaces the Table of a mailbox. All Tables together may need at most limit bytes: if
// necessary, Put removes the Tables that were not used for the longest time. A Table that alone
// exceeds the limit is not kept.
func (c *Cache) Put(box Mailbox, t *Table, limit int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t.bytes > limit {
		c.tables.Remove(box)
		return
	}
	*c.tables.At(box, int64(t.bytes)) = t
	for c.tables.Size() > int64(limit) {
		c.tables.RemoveOldest()
	}
}

// Move removes the Table of from, and makes its values of the UIDs up to last the Table of to. If last is
// 0, the Table of to stays as it is. limit is as for Put.
func (c *Cache) Move(from, to Mailbox, last imap.UID, limit int) {
	t := c.Get(from)
	c.mu.Lock()
	c.tables.Remove(from)
	c.mu.Unlock()
	if last > 0 {
		c.Put(to, t.upTo(last), limit)
	}
}

// Bytes returns the approximate memory that all Tables need.
func (c *Cache) Bytes() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.tables.Size()
}
