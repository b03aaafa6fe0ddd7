package imapserver

import (
	"context"
	"io"
	"runtime/debug"
	"slices"
	"strconv"
	"sync"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// Many clients download a mailbox one message after another: they request the next message when
// they have the previous one. If the mail is on a backend, each request has to wait for this
// server. So Starling notices such clients and reads the next messages into the bodyCache in
// advance.

const (
	// aheadAfter is how many times a client must go to a near message in the same direction before
	// the next messages are read in advance.
	aheadAfter = 3
	// aheadNear is the largest distance between two messages that are near. It is more than 1
	// because several connections of a user may share a download.
	aheadNear = 8
	// aheadCacheDivisor gives the share of the cache that all clients together may read in advance.
	aheadCacheDivisor = 4
	// aheadMessageDivisor gives the share of the cache that one such message may take.
	aheadMessageDivisor = 16
	// aheadMost is the largest number of messages that are read in advance.
	aheadMost = 32
	// aheadLeast is the smallest part of the cache, in octets, for which reading in advance is worth
	// its requests.
	aheadLeast = 64 << 10
)

// A readingOrder notices whether a client reads a mailbox in order.
type readingOrder struct {
	last    uint32 // number of the message that the client has read last; 0: none
	steps   int8   // steps to near messages in the same direction, at most aheadAfter; negative: towards older messages
	counted bool   // in bodyCache.inOrder
	used    int    // bodyCache.ticks at the last step
}

// add notes that the client reads message n. If the client reads in order, it returns the numbers
// of the next messages, of which some may not exist.
func (o *readingOrder) add(n uint32) (next imap.SeqSet) {
	last := o.last
	o.last = n
	switch {
	case n == last: // another part of the same message
	case last == 0 || max(n, last)-min(n, last) > aheadNear:
		o.steps = 0
	case n > last:
		o.steps = min(max(o.steps, 0)+1, aheadAfter)
	default:
		o.steps = max(min(o.steps, 0)-1, -aheadAfter)
	}
	switch {
	case o.steps == aheadAfter:
		return imap.SeqSet{{Start: n + 1, Stop: n + aheadMost}}
	case o.steps == -aheadAfter && n > 1:
		return imap.SeqSet{{Start: max(n, aheadMost+1) - aheadMost, Stop: n - 1}}
	}
	return nil
}

// A readerKey names a client that reads a mailbox.
type readerKey struct {
	login uint64
	box   bodyKey // without a UID
}

// follow calls readingOrder.add for a client. It also returns how many octets may be read in
// advance for this client if the cache may have limit octets. If many clients read in order, each
// gets only a small part of the cache. Otherwise the messages could be dropped before their clients
// request them, and the backend would send them twice.
func (b *bodyCache) follow(r readerKey, n uint32, limit int64) (next imap.SeqSet, share int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	o := b.readers.At(r, 1)
	o.used = b.ticks
	next = o.add(n)
	if next != nil && !o.counted {
		o.counted = true
		b.inOrder++
	}
	b.keepAging()
	return next, limit / aheadCacheDivisor / max(b.inOrder, 1)
}

// readAhead reads the next messages in advance if the client has read one message and reads in
// order. It does not wait.
func (f *fetcher) readAhead(from mailstore.Backend) {
	size := f.srv.settings.Load().ReadAhead
	if size == 0 || f.bodyCache == 0 || len(f.rows) != 1 {
		return
	}
	n, _ := f.session.view.Number(f.rows[0].UID)
	key := f.bodyKey()
	next, share := f.srv.bodies.follow(readerKey{f.number, key}, n, f.bodyCache)
	if next == nil || share < aheadLeast {
		return
	}
	size = min(size, share)
	which, _ := f.session.view.Resolve(next) // the error means that the mailbox ends before
	uids := uidset.List(which.UIDs)
	if next[0].Start < n {
		slices.Reverse(uids)
	}
	missing, cached := f.srv.bodies.lacks(key, uids)
	if len(missing) == 0 || cached >= size/2 || !f.srv.bodies.ahead.begin(key, missing) {
		return
	}
	ctx := mailbox.WithCredential(f.srv.closing, f.credential)
	a := aheadReader{
		ctx:    ctx,
		srv:    f.srv,
		source: from,
		key:    key,
		uids:   missing,
		size:   size - cached,
		cache:  f.bodyCache,
	}
	f.srv.serving.Go(a.run)
}

// lacks returns the messages of uids that the cache does not have, and the sum of the sizes of the
// others. If the cache has the one in the middle, lacks returns none: they are requested later,
// many at a time.
func (b *bodyCache) lacks(key bodyKey, uids []imap.UID) (missing []imap.UID, size int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(uids) == 0 || b.get(key, uids[len(uids)/2]) != nil {
		return nil, 0
	}
	for _, uid := range uids {
		if r := b.get(key, uid); r != nil {
			size += int64(len(r.Body))
		} else {
			missing = append(missing, uid)
		}
	}
	return missing, size
}

// An aheadReader reads messages into the bodyCache before clients request them.
type aheadReader struct {
	ctx    context.Context
	srv    *Server
	source mailstore.Backend
	key    bodyKey    // the mailbox
	uids   []imap.UID // in the order in which the client will probably read them
	size   int64      // the largest sum of the messages' sizes, in octets
	cache  int64      // the allowed size of the cache
}

func (a *aheadReader) run() {
	defer a.srv.bodies.ahead.end(a.key)
	defer func() {
		if p := recover(); p != nil {
			a.srv.opts.Log.Error().Interface("panic", p).Bytes("stack", debug.Stack()).Msg("reading messages in advance ended by a panic")
		}
	}()
	if sizes := a.sizes(); len(sizes) > 0 {
		a.read(sizes)
	}
}

// sizes returns the sizes of the first messages that fit into a.size. It leaves out messages that
// are too large for the cache.
func (a *aheadReader) sizes() map[imap.UID]int64 {
	sizes := map[imap.UID]int64{}
	answer := a.source.Fetch(a.ctx, a.key.box, imap.UIDSetNum(a.uids...), nil, &imapwire.FetchItems{Size: true})
	for uid := answer.Next(); uid != 0; uid = answer.Next() {
		if item := answer.Item(); item != nil {
			sizes[uid], _ = strconv.ParseInt(string(item.Value), 10, 64)
		}
	}
	if err := answer.Close(); err != nil {
		return nil
	}
	left := a.size
	for _, uid := range a.uids {
		n := sizes[uid]
		if n > a.cache/aheadMessageDivisor {
			n = 0
		}
		left -= n
		if n == 0 || left < 0 {
			delete(sizes, uid)
		}
	}
	return sizes
}

// read reads the messages with the given sizes into the cache.
func (a *aheadReader) read(sizes map[imap.UID]int64) {
	var left imap.UIDSet
	for uid := range sizes {
		left.AddNum(uid)
	}
	a.srv.bodies.ahead.remain(a.key, left)
	wholeMessage := &imapwire.FetchItems{Sections: make([]imapwire.FetchSection, 1)} // BODY.PEEK[]
	answer := a.source.Fetch(a.ctx, a.key.box, left, nil, wholeMessage)

	room := 2 * a.size // RFC822.SIZE may be an estimate
	var rows []*mailstore.Row
	for uid := answer.Next(); uid != 0; uid = answer.Next() {
		item := answer.Item()
		if item == nil || item.Data == nil || item.Size <= 0 || item.Size > room {
			continue
		}
		room -= item.Size
		row := &mailstore.Row{UID: uid, Size: sizes[uid], Body: make([]byte, item.Size)}
		if _, err := io.ReadFull(item.Data, row.Body); err != nil {
			rows = nil
			break
		}
		rows = append(rows, row)
	}
	// Only the end of an answer shows that a body was truncated.
	if err := answer.Close(); err != nil {
		return // clients can still request the messages
	}
	for _, row := range rows {
		a.srv.bodies.put(a.key, row, a.cache)
	}
}

// An aheadSet has the messages that are being read in advance, by mailbox. So a client that needs
// one of them can wait for it, and does not request it again.
type aheadSet struct {
	mu    sync.Mutex
	boxes map[bodyKey]aheadBox
}

type aheadBox struct {
	uids imap.UIDSet   // not read yet
	came chan struct{} // closed when this aheadBox is replaced or removed
}

// begin adds messages of a mailbox. It returns false if others are being read there already.
func (s *aheadSet) begin(key bodyKey, uids []imap.UID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, reading := s.boxes[key]; reading {
		return false
	}
	if s.boxes == nil {
		s.boxes = map[bodyKey]aheadBox{}
	}
	s.boxes[key] = aheadBox{imap.UIDSetNum(uids...), make(chan struct{})}
	return true
}

// remain replaces the messages of a mailbox by those that are still to be read.
func (s *aheadSet) remain(key bodyKey, uids imap.UIDSet) {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.boxes[key].came)
	s.boxes[key] = aheadBox{uids, make(chan struct{})}
}

// end undoes begin.
func (s *aheadSet) end(key bodyKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.boxes[key].came)
	delete(s.boxes, key)
}

// wait waits until none of uids is being read in advance.
func (s *aheadSet) wait(ctx context.Context, key bodyKey, uids imap.UIDSet) {
	for {
		s.mu.Lock()
		b := s.boxes[key]
		s.mu.Unlock()
		if !uidset.Overlap(b.uids, uids) {
			return
		}
		select {
		case <-b.came:
		case <-ctx.Done():
			return
		}
	}
}
