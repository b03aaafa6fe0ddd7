package upstream

import (
	"encoding/binary"
	"slices"
	"sync"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailbox/uidset"
)

const (
	// maxLookups limits the messages in a request that uses the cache. The cache would lack most
	// messages of a larger request anyway.
	maxLookups = 1 << 20
	// indexSize is the approximate size of an entry in cache.index, in octets.
	indexSize = 32
	// entryHead is the size of an entry's header: the number of the mailbox, the UID, the size of
	// the items, and an octet that is 1 if the entry was read.
	entryHead = 4 + 4 + 4 + 1
	// When evict removes a segment, it saves the entries that were read. maxSaved limits the size
	// of the entries that one call saves, in segments. Further entries are evicted even if they
	// were read.
	maxSaved = 4
)

// A cache stores ENVELOPE, BODY, BODYSTRUCTURE, RFC822.SIZE and INTERNALDATE of the most recently
// requested messages, in the form sent to clients. It uses about as much memory as its budget. The
// number of its pointers does not grow with the entries, which saves work for the garbage
// collector. Any number of goroutines may use it.
//
// New entries are appended to the newest segment. When the cache exceeds its budget, it evicts the
// oldest segment. The entries in it that were read meanwhile move to the newest segment.
type cache struct {
	budget, size int // octets of the cache and of a segment

	orders orders // may take a quarter of the budget in addition

	mu       sync.Mutex
	boxes    map[boxKey]*cachedBox
	numbers  map[uint32]boxKey // the mailboxes by number
	last     uint32            // the last number assigned
	index    map[uint64]uint64 // number of mailbox and UID -> number of segment and offset in it
	segments [][]byte          // the oldest first
	oldest   uint32            // number of segments[0]
}

// A boxKey is a mailbox with its UIDVALIDITY. Some servers keep a mailbox's ID when UIDVALIDITY
// changes, and then its UIDs stand for other messages.
type boxKey struct {
	box         mailbox.ID
	uidValidity uint32
	owner       uint64 // see openAccount.owner
}

// A cachedBox is a mailbox that has entries in the cache.
type cachedBox struct {
	number  uint32
	entries int
}

// newCache returns a cache of about budget octets. If budget is not positive, the cache stays
// empty.
func newCache(budget int) *cache {
	return &cache{budget: budget, size: min(max(budget/64, 4<<10), 1<<20),
		boxes: map[boxKey]*cachedBox{}, numbers: map[uint32]boxKey{}, index: map[uint64]uint64{}}
}

func cacheKey(box uint32, uid imap.UID) uint64 { return uint64(box)<<32 | uint64(uid) }

// holds reports whether it is useful to look up uids in the cache. It returns false if uids has
// more than maxLookups messages, or if the cache has no message of the mailbox.
func (c *cache) holds(box boxKey, uids imap.UIDSet) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return uidset.Count(uids) <= maxLookups && c.boxes[box] != nil
}

// get reads the wanted items of a message into v, and reports whether the cache has all of them.
func (c *cache) get(box boxKey, uid imap.UID, wanted *[namedItems]bool, v *values) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	b := c.boxes[box]
	if b == nil {
		return false
	}
	at, ok := c.index[cacheKey(b.number, uid)]
	if !ok {
		return false
	}
	e := c.entry(at)
	if !v.read(e[entryHead:], wanted) {
		return false
	}
	e[entryHead-1] = 1
	return true
}

// entry returns the entry at a position, which is a value of c.index.
func (c *cache) entry(at uint64) []byte {
	return whole(c.segments[uint32(at>>32)-c.oldest][uint32(at):])
}

// whole returns the entry at the start of b.
func whole(b []byte) []byte { return b[:entryHead+binary.LittleEndian.Uint32(b[8:])] }

// put adds items of a message.
func (c *cache) put(box boxKey, uid imap.UID, v *values) {
	if c.budget <= 0 || v.empty() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	b := c.boxes[box]
	if b == nil {
		c.last++
		for c.numbers[c.last] != (boxKey{}) {
			c.last++
		}
		b = &cachedBox{number: c.last}
	}
	key := cacheKey(b.number, uid)
	at, known := c.index[key]
	if known && !v.merge(c.entry(at)[entryHead:]) {
		return // nothing new
	}
	size := entryHead + v.encoded()
	if size > c.size/4 {
		return
	}
	if !known {
		c.boxes[box], c.numbers[b.number] = b, box
		b.entries++
	}
	pos, e := c.room(size)
	binary.LittleEndian.PutUint32(e, b.number)
	binary.LittleEndian.PutUint32(e[4:], uint32(uid))
	binary.LittleEndian.PutUint32(e[8:], uint32(size-entryHead))
	v.write(e[entryHead:])
	c.index[key] = pos
	c.evict()
}

// room allocates an entry of size octets. It returns the entry's position and memory.
func (c *cache) room(size int) (uint64, []byte) {
	n := len(c.segments)
	if n == 0 || len(c.segments[n-1])+size > c.size {
		c.segments = append(c.segments, make([]byte, 0, c.size))
		n++
	}
	s := &c.segments[n-1]
	start := len(*s)
	*s = (*s)[:start+size]
	return uint64(c.oldest+uint32(n-1))<<32 | uint64(start), (*s)[start:]
}

// evict removes the oldest segments until the cache fits its budget.
func (c *cache) evict() {
	saved := 0
	for len(c.segments) > 1 && len(c.segments)*c.size+len(c.index)*indexSize > c.budget {
		number, old := c.oldest, c.segments[0]
		for start := 0; start < len(old); {
			e := whole(old[start:])
			box, uid := binary.LittleEndian.Uint32(e), imap.UID(binary.LittleEndian.Uint32(e[4:]))
			key, pos := cacheKey(box, uid), uint64(number)<<32|uint64(start)
			start += len(e)
			switch {
			case c.index[key] != pos: // replaced by a newer entry
			case e[entryHead-1] != 0 && saved < maxSaved*c.size:
				e[entryHead-1] = 0
				saved += len(e)
				to, room := c.room(len(e))
				copy(room, e)
				c.index[key] = to
			default:
				c.forget(key, box)
			}
		}
		c.segments[0] = nil
		c.segments = c.segments[1:]
		c.oldest++
	}
}

func (c *cache) forget(key uint64, number uint32) {
	delete(c.index, key)
	id := c.numbers[number]
	b := c.boxes[id]
	if b.entries--; b.entries == 0 {
		delete(c.boxes, id)
		delete(c.numbers, number)
	}
}

// values are the cacheable items of one message. The zero value has none.
type values struct {
	has [cachedItems]bool
	at  [cachedItems]struct{ start, end int } // in buf
	buf []byte
}

func (v *values) reset() {
	v.has = [cachedItems]bool{}
	v.buf = v.buf[:0]
}

func (v *values) empty() bool { return v.has == [cachedItems]bool{} }

// set stores a copy of b as item n.
func (v *values) set(n int, b []byte) {
	start := len(v.buf)
	v.buf = append(v.buf, b...)
	v.has[n] = true
	v.at[n].start, v.at[n].end = start, len(v.buf)
}

// get returns item n. The result stays valid until the next call of reset.
func (v *values) get(n int) []byte { return v.buf[v.at[n].start:v.at[n].end:v.at[n].end] }

// The encoded form of values has the number, the length and the content of each item.

// encoded returns the size of the encoded form in octets.
func (v *values) encoded() int {
	size := 0
	for n := range cachedItems {
		if v.has[n] {
			var length [binary.MaxVarintLen64]byte
			k := v.at[n].end - v.at[n].start
			size += 1 + binary.PutUvarint(length[:], uint64(k)) + k
		}
	}
	return size
}

func (v *values) write(b []byte) {
	b = b[:0]
	for n := range cachedItems {
		if v.has[n] {
			b = append(b, byte(n))
			b = binary.AppendUvarint(b, uint64(v.at[n].end-v.at[n].start))
			b = append(b, v.get(n)...)
		}
	}
}

// each calls f for each item in b, which has the encoded form.
func each(b []byte, f func(n int, item []byte)) {
	for len(b) > 0 {
		size, k := binary.Uvarint(b[1:])
		end := 1 + k + int(size)
		f(int(b[0]), b[1+k:end])
		b = b[end:]
	}
}

// read sets v to the wanted items of b, and reports whether b has all of them.
func (v *values) read(b []byte, wanted *[namedItems]bool) bool {
	v.reset()
	each(b, func(n int, item []byte) {
		if wanted[n] {
			v.set(n, item)
		}
	})
	return slices.Equal(v.has[:], wanted[:cachedItems])
}

// merge adds the items of b that v lacks, and reports whether v has items that b lacks.
func (v *values) merge(b []byte) bool {
	had := v.has
	each(b, func(n int, item []byte) {
		if had[n] {
			had[n] = false
		} else {
			v.set(n, item)
		}
	})
	return had != [cachedItems]bool{}
}
