package upstream

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"sync"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/lru"
	"github.com/starling-mail/starling/internal/proxy/mirror"
	"github.com/starling-mail/starling/mailbox"
)

const (
	// pageUIDs is the number of neighbouring UIDs that share an entry of the cache. Clients ask for
	// them together, and the garbage collector has less work with fewer entries.
	pageUIDs = 16
	// entryCost is the approximate memory of an entry without its content, in octets.
	entryCost = 300
)

// A cache has the servers' latest answers that stay right, because messages never change: ENVELOPE,
// BODY, BODYSTRUCTURE, RFC822.SIZE and INTERNALDATE in the form sent to clients, and the results of
// SORT. It also has listings of large mailboxes, which are compared with the server before they are
// used. It uses about as much memory as its budget. Any number of goroutines may use it.
type cache struct {
	budget int64 // in octets

	mu      sync.Mutex
	entries lru.Map[cacheKey, cacheEntry]
}

// A boxKey is a mailbox with its UIDVALIDITY. Some servers keep a mailbox's ID when UIDVALIDITY
// changes, and then its UIDs stand for other messages.
type boxKey struct {
	box         mailbox.ID
	uidValidity uint32
	owner       uint64 // box.contentKey; 0 for a listing
}

// contentKey returns the number under which data of the mailbox's messages are cached. It differs in
// each session.
//
// After a restore from a copy of its files, a server gives the UIDs of lost messages to new ones, and
// may have the same UIDVALIDITY, UIDNEXT and mod-sequence as before. Only a client that stays in the
// mailbox can notice that. So the number changes when a client opens the mailbox, a watcher starts, or a
// connection is lost.
func (b *box) contentKey() uint64 { return b.generation.Load() + b.session.Lost() }

// ContentKey returns the number under which the caller may cache data of a mailbox's messages.
func (r remote) ContentKey(id mailbox.ID) uint64 {
	b, err := r.store.box(r.context(context.Background()), id, "read messages")
	if err != nil {
		return rand.Uint64() // nothing is cached under it
	}
	return b.contentKey()
}

// cacheKey returns the key of the mailbox's listing. It is needed before SELECT has shown the mailbox's ID.
func (b *box) cacheKey() boxKey {
	return boxKey{box: mailbox.ID(hash("starling listing", string(b.Account[:]), b.name))}
}

// A cacheKey names a page of messages, an order or a baseline.
type cacheKey struct {
	boxKey
	page       imap.UID // UID / pageUIDs
	criteria   string   // of a SORT
	isBaseline bool
}

// A cacheEntry is a page, an order or a baseline. Its elements never change, so callers use them without a lock.
type cacheEntry struct {
	items    []byte // for each item: an octet with the rest of the UID and the item's number, its length, and its value
	order    []imap.UID
	baseline *mirror.Baseline
}

// values are the cacheable items of one message. Missing ones are nil.
type values [cachedItems][]byte

// newCache returns a cache of about budget octets. If budget is not positive, the cache stays
// empty.
func newCache(budget int) *cache { return &cache{budget: int64(max(budget, 0))} }

func (c *cache) entry(k cacheKey) cacheEntry {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries.Get(k); e != nil {
		return *e
	}
	return cacheEntry{}
}

// change changes an entry, which may be new. It then evicts the entries that were not used for the
// longest time.
func (c *cache) change(k cacheKey, f func(*cacheEntry)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries.At(k, 0)
	f(e)
	c.entries.At(k, int64(entryCost+cap(e.items)+4*cap(e.order)+e.baseline.Size()))
	for c.entries.Size() > c.budget {
		c.entries.RemoveOldest()
	}
}

// get returns the cached items of a message. The caller must not change them.
func (c *cache) get(box boxKey, uid imap.UID) values {
	return valuesIn(c.entry(cacheKey{boxKey: box, page: uid / pageUIDs}).items, uid)
}

func valuesIn(page []byte, uid imap.UID) (v values) {
	for len(page) > 0 {
		size, n := binary.Uvarint(page[1:])
		end := 1 + n + int(size)
		if page[0]%pageUIDs == byte(uid%pageUIDs) {
			v[page[0]/pageUIDs] = page[1+n : end : end]
		}
		page = page[end:]
	}
	return v
}

// put adds copies of the items that the cache lacks.
func (c *cache) put(box boxKey, uid imap.UID, v values) {
	c.change(cacheKey{boxKey: box, page: uid / pageUIDs}, func(e *cacheEntry) { e.add(uid, v) })
}

func (e *cacheEntry) add(uid imap.UID, v values) {
	for n, known := range valuesIn(e.items, uid) {
		if known == nil && v[n] != nil {
			e.items = append(e.items, byte(n*pageUIDs)+byte(uid%pageUIDs))
			e.items = append(binary.AppendUvarint(e.items, uint64(len(v[n]))), v[n]...)
		}
	}
}

// merge adds the items of another copy of the page, and may keep their memory.
func (e *cacheEntry) merge(items []byte) {
	if e.items == nil {
		e.items = items
		return
	}
	for uid := range imap.UID(pageUIDs) {
		e.add(uid, valuesIn(items, uid))
	}
}

// take removes a page, and returns its items.
func (c *cache) take(k cacheKey) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries.Get(k)
	if e == nil {
		return nil
	}
	items := e.items
	c.entries.Remove(k)
	return items
}

// pendingItems are the items of a FETCH that the server may still refuse. They wait in the cache under
// a key that no reader has, so that they count towards its budget.
type pendingItems struct {
	cache  *cache
	box    boxKey
	hidden boxKey
	pages  []imap.UID
}

// begin returns an empty set of items for a mailbox.
func (c *cache) begin(box boxKey) pendingItems {
	return pendingItems{cache: c, box: box, hidden: boxKey{owner: rand.Uint64()}}
}

func (p *pendingItems) put(uid imap.UID, v values) {
	page := uid / pageUIDs
	if len(p.pages) == 0 || p.pages[len(p.pages)-1] != page {
		p.pages = append(p.pages, page)
	}
	p.cache.put(p.hidden, uid, v)
}

// commit makes the items visible to readers.
func (p *pendingItems) commit() {
	for _, page := range p.pages {
		items := p.cache.take(cacheKey{boxKey: p.hidden, page: page})
		if items == nil { // evicted
			continue
		}
		p.cache.change(cacheKey{boxKey: p.box, page: page}, func(e *cacheEntry) { e.merge(items) })
	}
	p.pages = nil
}

func (p *pendingItems) discard() {
	for _, page := range p.pages {
		p.cache.take(cacheKey{boxKey: p.hidden, page: page})
	}
	p.pages = nil
}

// baseline returns the cached listing of a mailbox, or nil.
func (c *cache) baseline(box boxKey) *mirror.Baseline {
	return c.entry(cacheKey{boxKey: box, isBaseline: true}).baseline
}

// putBaseline replaces the cached listing of a mailbox. b may be nil.
func (c *cache) putBaseline(box boxKey, b *mirror.Baseline) {
	if int64(b.Size()) > c.budget/4 { // it would evict too much
		b = nil
	}
	c.change(cacheKey{boxKey: box, isBaseline: true}, func(e *cacheEntry) { e.baseline = b })
}
