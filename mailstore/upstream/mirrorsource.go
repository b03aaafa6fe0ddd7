package upstream

import (
	"context"
	"encoding/binary"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/ask"
	"github.com/starling-mail/starling/internal/pause"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailbox/uidset"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

const (
	// maxPageRows limits the rows in the answer to one ask.Page request, and maxPageRanges the
	// ranges of UIDs in the request.
	maxPageRows   = 8192
	maxPageRanges = 8192
)

// A mirrorSource is the changeSource of a mailbox whose server does not number changes. The
// mailbox's leader numbers them in a mirror, and the other nodes ask the leader. The leader may
// change at any time, and for a moment there may be none.
type mirrorSource struct {
	store     *Store
	box       *box
	readEpoch atomic.Uint64 // the epoch of the tracker's last snapshot; 0: there was none
}

// readsOtherEpoch reports whether the tracker's last snapshot belongs to another epoch than the
// given one.
func (o *mirrorSource) readsOtherEpoch(epoch uint64) bool {
	read := o.readEpoch.Load()
	return read != 0 && read != epoch
}

// newSyncer implements changeSource. Each syncer has a new mirror, and so a new epoch.
func (o *mirrorSource) newSyncer() syncer {
	m := newMirror(o.box.Box, o.box.uidValidity, mailbox.ModSeq(time.Now().UnixMicro()))
	m.hasLabels = o.box.account.can(capGmail)
	return &mirrorSyncer{box: o.box, m: m}
}

// snapshot implements changeSource.
func (o *mirrorSource) snapshot(ctx context.Context) (*mailstore.Snapshot, error) {
	var s *mailstore.Snapshot
	err := o.ask(ctx, "read mailbox", appendID([]byte{ask.Snapshot}, o.box.ID),
		func(m *mirror) { s = m.snapshot() },
		func(p *parser) { s = p.snapshot(o.box) })
	if err != nil {
		return nil, err
	}
	s.Name = swapDelimiters(o.box.name, o.box.account.delimiter)
	o.readEpoch.Store(s.Line)
	return s, nil
}

// changesSince implements changeSource.
func (o *mirrorSource) changesSince(ctx context.Context, since mailbox.ModSeq) (c *mailbox.Change, ok bool, err error) {
	err = o.ask(ctx, "read changes", appendModSeq(appendID([]byte{ask.Changes}, o.box.ID), since),
		func(m *mirror) { c, ok = m.changesSince(since) },
		func(p *parser) {
			ok = p.Uvarint(1) == 1
			if ok {
				c = p.change(o.box.Box)
			}
		})
	if err != nil || !ok {
		return nil, false, err
	}
	return c, true, nil
}

// page implements changeSource.
func (o *mirrorSource) page(ctx context.Context, uids imap.UIDSet, limit int, p *mailstore.Page) error {
	return o.pageWith(ctx, uids, limit, p, func(ctx context.Context, request []byte, here func(m *mirror), there func(p *parser)) error {
		return o.ask(ctx, "read flags", request, here, there)
	})
}

// An askFunc is mirrorSource.ask for one operation.
type askFunc func(ctx context.Context, request []byte, here func(m *mirror), there func(p *parser)) error

// pageWith reads a page with the given askFunc. It requests a large page in parts. The page has the
// mod-sequence of the first part. The other parts may be newer, which is harmless.
func (o *mirrorSource) pageWith(ctx context.Context, uids imap.UIDSet, limit int, p *mailstore.Page, send askFunc) error {
	*p = mailstore.Page{Rows: p.Rows[:0]}
	first := progress{}
	// Even an empty set needs one request, for the mod-sequence.
	for begun := false; !p.More && (len(uids) > 0 || !begun); begun = true {
		some := uids[:min(len(uids), maxPageRanges)]
		before := p.Rows
		n := min(limit-len(p.Rows), maxPageRows)
		var part mailstore.Page
		var epoch uint64
		here := func(m *mirror) {
			part.Rows = before
			epoch = m.epoch
			m.page(some, n, &part)
		}
		there := func(in *parser) {
			part.Rows = before
			epoch = in.page(n, &part)
		}
		request := appendID([]byte{ask.Page}, o.box.ID)
		request = appendNumber(request, n)
		request = appendUIDs(request, some)
		err := send(ctx, request, here, there)
		switch {
		case err != nil:
			return err
		case !begun:
			first = progress{epoch, part.ModSeq}
		case epoch != first.epoch: // the leader has changed: the parts do not belong together
			return unavailable(errNoLeader)
		}
		p.Rows = part.Rows
		if part.More && len(p.Rows) < limit { // only the limit of one request was reached
			uids = uidset.Above(uids, p.Rows[len(p.Rows)-1].UID)
		} else {
			p.More = part.More
			uids = uids[len(some):]
		}
	}
	p.ModSeq = first.modseq
	for i := range p.Rows {
		p.Rows[i].ModSeq = first.modseq
	}
	return nil
}

// ask sends a request to the mailbox's leader. If this node is the leader, ask calls the function
// here, which reads the answer from the mirror. Otherwise it calls the function there, which reads
// the answer from the reply. If the leader has not listed the mailbox yet, ask waits. If the leader
// does not answer, ask repeats the request, since another node may take over.
func (o *mirrorSource) ask(ctx context.Context, op string, request []byte, here func(m *mirror), there func(p *parser)) error {
	giveUp := time.Now().Add(o.store.failoverTimeout(o.box))
	ctx, cancel := context.WithTimeout(ctx, o.store.answerTimeout(o.box))
	defer cancel()
	for {
		err := o.askOnce(ctx, request, here, there)
		if err == nil {
			return nil
		}
		_ = pause.Sleep(ctx, leaderPause)
		switch {
		case ctx.Err() != nil || time.Now().After(giveUp):
			return &mailbox.Error{Kind: mailbox.Unavailable, Op: op, Err: err}
		case !o.store.isCurrent(o.box):
			return errNoBox(op)
		}
	}
}

// askOnce sends the request like ask, but does not repeat it.
func (o *mirrorSource) askOnce(ctx context.Context, request []byte, here func(m *mirror), there func(p *parser)) error {
	leader, ok := o.store.table.Leader(o.box.ID)
	switch {
	case !ok:
		return errNoLeader
	case leader != o.store.o.Peers.Self():
		p, err := o.store.askLeader(ctx, o.box, leader, request)
		if err != nil {
			return err
		}
		there(p)
		return p.End()
	}
	m, err := o.box.mirrorFor(ctx, request[0])
	if err == nil {
		here(m)
	}
	return err
}

// mirrorFor returns the mirror that answers a request of this kind. For a snapshot it first lets
// the watcher resync. A tracker may replace data of another epoch by the snapshot, and
// epochs do not show which data are newer. So the snapshot must not be older than the request, even
// if this node or its connection was stalled.
func (b *box) mirrorFor(ctx context.Context, kind byte) (*mirror, error) {
	w, m := b.mirror()
	if w == nil {
		return nil, errNoLeader
	}
	if listed := m.at().modseq > 0; !listed || kind == ask.Snapshot {
		if _, _, err := w.requestResync(ctx, nil); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// mirror returns the mailbox's watcher and mirror, or nil if this node does not lead the mailbox.
func (b *box) mirror() (*mailboxWatcher, *mirror) {
	if w := b.currentWatcher(); w != nil {
		if f, ok := w.syncer.(*mirrorSyncer); ok {
			return w, f.m
		}
	}
	return nil, nil
}

// mirrorLacks reports whether this node leads the mailbox, and the mirror shows another state than the
// server's STATUS.
func (b *box) mirrorLacks(st *conn.StatusData) bool {
	_, m := b.mirror()
	if m == nil {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.counts()
	return m.modseq > 0 && (c.Messages != st.Messages || c.Unseen != st.Unseen || st.UIDNext > c.UIDNext)
}

// isCurrent reports whether the store still has b, and has not replaced it.
func (s *Store) isCurrent(b *box) bool { return s.knownBox(b.ID) == b }

// errNoLeader is the error for a question about a mailbox that nobody leads yet, or that another
// node leads.
var errNoLeader = errors.New("mailbox has no leader yet")

// answerMirror answers a request that mirrorSource.ask has sent from another node. It fails if this
// node does not lead the mailbox.
func (s *Store) answerMirror(ctx context.Context, kind byte, p *parser) ([]byte, error) {
	b, err := s.box(p.id(), "answer")
	if err != nil {
		return nil, err
	}
	var (
		since mailbox.ModSeq
		limit int
		uids  imap.UIDSet
	)
	switch kind {
	case ask.Changes:
		since = p.modSeq()
	case ask.Page:
		limit = int(p.Uvarint(maxPageRows))
		uids = p.uids()
	}
	if err := p.End(); err != nil {
		return nil, err
	}
	m, err := b.mirrorFor(ctx, kind) // ctx ends when the other node stops waiting
	if err != nil {
		return nil, err
	}
	switch kind {
	case ask.Snapshot:
		return appendSnapshot(nil, m.snapshot()), nil
	case ask.Changes:
		if c, ok := m.changesSince(since); ok {
			return appendChange([]byte{1}, c), nil
		}
		return []byte{0}, nil
	}
	var page mailstore.Page
	m.page(uids, limit, &page)
	return appendPage(nil, m.epoch, &page), nil
}

// appendSnapshot appends a mirror's snapshot without the properties that the receiver knows.
func appendSnapshot(b []byte, s *mailstore.Snapshot) []byte {
	b = appendEpoch(b, s.Line)
	b = appendModSeq(b, s.ModSeq)
	b = appendModSeq(b, s.Floor)
	b = appendCounts(b, s.Counts)
	b = binary.AppendUvarint(b, uint64(s.FirstUnseen))
	b = appendUIDs(b, s.UIDs)
	b = appendNumber(b, len(s.Keywords))
	for _, k := range s.Keywords {
		b = appendText(b, k)
	}
	return b
}

func (p *parser) snapshot(box *box) *mailstore.Snapshot {
	s := &mailstore.Snapshot{Info: mailstore.Info{ID: box.ID, Account: box.Account, UIDValidity: box.uidValidity}}
	s.Line = p.epoch()
	s.ModSeq = p.modSeq()
	s.Floor = p.modSeq()
	s.Counts = p.counts()
	s.FirstUnseen = imap.UID(p.Uvarint(math.MaxUint32))
	s.UIDs = p.uids()
	for range p.Count(1) {
		s.Keywords = append(s.Keywords, p.Text())
	}
	return s
}

// appendPage appends a page: first the combinations of flags, then two numbers for each message.
// The first number is the difference between its UID and the previous one, the second is the number
// of its combination. The page's ModSeq belongs to epoch.
func appendPage(b []byte, epoch uint64, page *mailstore.Page) []byte {
	b = appendModSeq(appendEpoch(b, epoch), page.ModSeq)
	more := 0
	if page.More {
		more = 1
	}
	b = appendNumber(b, more)
	var list []mailbox.Flags
	number := map[mailbox.Flags]int{} // the index in list plus 1
	for i := range page.Rows {
		if f := page.Rows[i].Flags; number[f] == 0 {
			list = append(list, f)
			number[f] = len(list)
		}
	}
	b = appendNumber(b, len(list))
	for _, f := range list {
		b = appendFlags(b, f)
	}
	b = appendNumber(b, len(page.Rows))
	last := uint64(0)
	for i := range page.Rows {
		r := &page.Rows[i]
		b = binary.AppendUvarint(b, uint64(r.UID)-last)
		b = appendNumber(b, number[r.Flags]-1)
		last = uint64(r.UID)
	}
	return b
}

// page reads an encoded page into dst, and appends to its rows. A page with more rows than limit is
// invalid. The result is the epoch of the page's ModSeq.
func (p *parser) page(limit int, dst *mailstore.Page) (epoch uint64) {
	epoch = p.epoch()
	dst.ModSeq = p.modSeq()
	dst.More = p.Uvarint(1) == 1
	const minFlagsSize, minRowSize = 2, 2 // in bytes
	var list []mailbox.Flags
	for range p.Count(minFlagsSize) {
		list = append(list, p.flags())
	}
	n := p.Count(minRowSize)
	endsEarly := dst.More && n < limit
	if n > limit || endsEarly {
		p.Fail()
		return 0
	}
	last := uint64(0)
	for range n {
		uid := last + p.Uvarint(math.MaxUint32-last)
		set := p.Uvarint(uint64(max(len(list), 1) - 1))
		if p.Err() != nil || uid == last || len(list) == 0 {
			p.Fail()
			return 0
		}
		dst.Rows = append(dst.Rows, mailstore.Row{UID: imap.UID(uid), ModSeq: dst.ModSeq, Flags: list[set]})
		last = uid
	}
	return epoch
}
