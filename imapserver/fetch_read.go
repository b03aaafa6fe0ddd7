package imapserver

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/lru"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/guarded"
	"github.com/starling-mail/starling/mailbox"
)

// bodiesAtOnce is how many messages are read from the store in one step if their bodies are needed.
// These bodies stay in memory until the client has received them.
const bodiesAtOnce = 16

// headersAtOnce is the same for messages of which only the headers are needed.
const headersAtOnce = 128

// usualHeaderEntry is about the memory of a header in the bodyCache, in bytes.
const usualHeaderEntry = 4 << 10

// cachedFields are the fields that the bodyCache keeps of each message, besides the body: all
// fields that never change.
const cachedFields = mailstore.FieldReceived | mailstore.FieldSize | mailstore.FieldEnvelope | mailstore.FieldStructure |
	mailstore.FieldPreview | mailstore.FieldIDs | mailstore.FieldSaved

// eachMessage calls the function do for each existing message of uids, in ascending order. The row
// has the fields that the FETCH needs, and is valid only during the call.
func (f *fetcher) eachMessage(uids imap.UIDSet, do func(*mailstore.Row) error) error {
	if len(f.items.Sections) == 0 {
		return f.eachRow(uids, f.fields, do)
	}
	limit := f.srv.settings.Load().BodyCache
	if asksOnlyForHeader(f.items) {
		return f.eachHeader(uids, limit, do)
	}
	if limit > 0 && uidset.Count(uids) <= bodiesAtOnce {
		return f.eachRecent(f.bodyKey(), uids, cachedFields|mailstore.FieldBody, limit, do)
	}
	// A client that reads a whole mailbox would only displace the new mail in the cache.
	for some := range uidset.Chunks(uids, bodiesAtOnce) {
		if err := f.eachBody(some, f.fields|mailstore.FieldBody, do); err != nil {
			return err
		}
	}
	return nil
}

// asksOnlyForHeader reports whether all sections of a FETCH are in the header of the message itself.
func asksOnlyForHeader(items *imapwire.FetchItems) bool {
	return !slices.ContainsFunc(items.Sections, func(s imapwire.FetchSection) bool {
		return s.Specifier != imap.PartSpecifierHeader || len(s.Part) > 0
	})
}

// eachHeader is eachMessage for a FETCH that asks only for headers. limit is the size of the cache.
func (f *fetcher) eachHeader(uids imap.UIDSet, limit int64, do func(*mailstore.Row) error) error {
	key := f.bodyKey()
	key.headerWith = f.fields | mailstore.FieldReceived | mailstore.FieldSize | mailstore.FieldHeader
	fitsCache := int64(f.count)*usualHeaderEntry <= limit/2 // a longer list would displace its own beginning
	for some := range uidset.Chunks(uids, headersAtOnce) {
		var err error
		if fitsCache {
			err = f.eachRecent(key, some, key.headerWith, limit, do)
		} else {
			err = f.eachBody(some, key.headerWith, do)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// eachRow reads uids of the selected mailbox page by page. It brings the view up to date with each
// page, and then calls the function do for each existing message. A row is valid only during the
// call.
func (f *fetcher) eachRow(uids imap.UIDSet, fields mailstore.Fields, do func(*mailstore.Row) error) error {
	s := f.session
	f.page.Guest = f.visitor(s.guest)
	for err := range mailstore.Pages(f.ctx(), &f.mail, s.box, uids, fields, pageSize, &f.page) {
		if err == nil {
			err = s.view.Reach(f.ctx(), f.page.ModSeq)
		}
		if err != nil {
			return err
		}
		f.writeNewKeywords()
		for i := range f.page.Rows {
			if err := f.checkClient(); err != nil {
				return err
			}
			if err := do(&f.page.Rows[i]); err != nil {
				return err
			}
		}
	}
	return nil
}

// eachBody is eachRow for rows with bodies or headers.
func (f *fetcher) eachBody(uids imap.UIDSet, fields mailstore.Fields, do func(*mailstore.Row) error) error {
	return f.eachRow(uids, fields, func(r *mailstore.Row) error {
		defer func() { r.Body, r.Header = nil, nil }() // the connection keeps the row for later commands
		return do(r)
	})
}

// eachRecent is eachBody for messages that may be in the cache, under this key and with these fields.
func (f *fetcher) eachRecent(
	key bodyKey, uids imap.UIDSet, fields mailstore.Fields, limit int64, do func(*mailstore.Row) error,
) error {
	cache := &f.srv.bodies
	var found [headersAtOnce]*mailstore.Row
	rows, ok := cache.find(key, uids, found[:0])
	if !ok {
		return f.eachBody(uids, f.fields|fields, func(r *mailstore.Row) error {
			err := do(r) // it may add the header
			if len(r.Body)+len(r.Header) > 0 {
				cache.put(key, r, limit)
			}
			return err
		})
	}
	if err := f.readFlags(uids); err != nil {
		return err
	}
	var r mailstore.Row
	for i := range f.rows {
		now := &f.rows[i]
		for rows[0].UID < now.UID {
			rows = rows[1:] // expunged
		}
		r = *rows[0]
		r.ModSeq, r.Flags = now.ModSeq, now.Flags
		if err := do(&r); err != nil {
			return err
		}
	}
	return nil
}

// bodyKey returns the selected mailbox as a key of the bodyCache, without a UID.
func (f *fetcher) bodyKey() bodyKey {
	return bodyKey{box: f.session.box, uidValidity: f.session.view.UIDValidity(), content: f.account.contentKey(f.session.box)}
}

// openBody returns the bytes of a message.
func openBody(ctx context.Context, store guarded.Store, box mailbox.ID, r *mailstore.Row) (mailstore.Body, error) {
	if len(r.Body) > 0 {
		return readBody{bytes.NewReader(r.Body)}, nil
	}
	return store.Body(ctx, box, r.UID)
}

// A bodyCache keeps messages and headers that clients have just read, because the other devices of a
// user read the same new mail soon after, and webmail lists the same headers for each page.
//
// An entry cannot become outdated: a message never changes, and its key is never reused. But the
// cache knows neither the flags of a message, nor whether the message was expunged. The caller gets
// both from the tracker.
//
// Entries that nobody reads are dropped after a while. If there is not enough room, those go first that
// were not read for the longest time.
type bodyCache struct {
	hits, misses atomic.Uint64 // messages found, and not found

	mu      sync.Mutex
	bodies  lru.Map[bodyKey, cachedBody]
	readers lru.Map[readerKey, readingOrder] // the clients that have read backends' messages meanwhile
	inOrder int64                            // number of readers that have read in order
	ticks   int                              // calls of age
	timer   *time.Timer                      // calls age; nil while there are no entries

	ahead aheadSet // messages that are about to arrive
}

// bodyLife is the shortest time for which a bodyCache with enough room keeps an entry that is not
// read. The longest time is twice as long.
const bodyLife = time.Minute

// A bodyKey names a message for ever.
type bodyKey struct {
	box         mailbox.ID
	uidValidity uint32
	uid         imap.UID
	content     uint64 // see account.contentKey
	// headerWith are the fields of an entry that has only the header. 0: it has the whole message.
	headerWith mailstore.Fields
}

// A cachedBody is a message without its flags.
type cachedBody struct {
	*mailstore.Row
	used int // bodyCache.ticks at the last use
}

// memoryOf returns the approximate memory that an entry needs, in bytes.
func memoryOf(r *mailstore.Row) int64 {
	return int64(400 + len(r.Body) + len(r.Header) + len(r.Envelope) + len(r.Structure))
}

// find appends the messages with these UIDs in the mailbox of key to dst, in ascending order, and
// reports whether the cache has all of them. The caller must not change the rows.
func (b *bodyCache) find(key bodyKey, uids imap.UIDSet, dst []*mailstore.Row) ([]*mailstore.Row, bool) {
	n := uint64(uidset.Count(uids))
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, r := range uids {
		for uid := uint64(r.Start); uid <= uint64(r.Stop); uid++ {
			row := b.get(key, imap.UID(uid))
			if row == nil {
				b.misses.Add(n)
				return dst, false
			}
			dst = append(dst, row)
		}
	}
	b.hits.Add(n)
	return dst, true
}

// get returns an entry, or nil. The caller holds mu.
func (b *bodyCache) get(key bodyKey, uid imap.UID) *mailstore.Row {
	key.uid = uid
	c := b.bodies.Get(key)
	if c == nil {
		return nil
	}
	c.used = b.ticks
	return c.Row
}

// put adds a copy of the row r, which replaces an earlier entry of the same message. It ignores
// large messages, and keeps the cache within limit bytes. The copy shares the memory of r.Body
// and r.Header.
func (b *bodyCache) put(key bodyKey, r *mailstore.Row, limit int64) {
	if memoryOf(r) > limit/16 {
		return
	}
	own := *r
	own.Envelope, own.Structure = bytes.Clone(r.Envelope), bytes.Clone(r.Structure)
	b.mu.Lock()
	defer b.mu.Unlock()
	key.uid = r.UID
	*b.bodies.At(key, memoryOf(&own)) = cachedBody{&own, b.ticks}
	for b.bodies.Size() > limit {
		b.bodies.RemoveOldest()
	}
	b.keepAging()
}

// keepAging starts the timer unless it is running. The caller holds mu.
func (b *bodyCache) keepAging() {
	if b.timer == nil {
		b.timer = time.AfterFunc(bodyLife, b.age)
	}
}

// age drops the entries that were not used since the last call.
func (b *bodyCache) age() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for c := b.bodies.Oldest(); c != nil && c.used < b.ticks; c = b.bodies.Oldest() {
		b.bodies.RemoveOldest()
	}
	for o := b.readers.Oldest(); o != nil && o.used < b.ticks; o = b.readers.Oldest() {
		if o.counted {
			b.inOrder--
		}
		b.readers.RemoveOldest()
	}
	b.ticks++
	if b.bodies.Size()+b.readers.Size() == 0 {
		b.timer = nil
		return
	}
	b.timer.Reset(bodyLife)
}

// size returns the memory of all entries in bytes.
func (b *bodyCache) size() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.bodies.Size()
}
