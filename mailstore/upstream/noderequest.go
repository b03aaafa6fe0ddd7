package upstream

import (
	"context"
	"encoding/binary"
	"errors"
	"math"
	"sync"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/ask"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailbox/uidset"
)

var errRequest = errors.New("unknown request from another node")

// Answer answers a request that the Store of the node from has sent with Peers.Ask. If Answer returns
// an error, the other node gets no reply.
func (s *Store) Answer(ctx context.Context, from string, request []byte) ([]byte, error) {
	if len(request) == 0 {
		return nil, errRequest
	}
	switch kind, p := request[0], (&parser{rest: request[1:]}); kind {
	case ask.Watched:
		return s.table.Answer(from, request)
	case ask.Look:
		return s.answerLook(ctx, p)
	case ask.Compare:
		return s.answerCompare(p)
	case ask.Publish:
		return s.answerPublish(p)
	case ask.Poll:
		return s.answerPoll(ctx, p)
	case ask.Hint:
		return s.answerHints(p)
	case ask.Verify:
		return s.answerVerify(ctx, p)
	case ask.Snapshot, ask.Changes, ask.Page:
		return s.answerMirror(ctx, kind, p)
	}
	return nil, errRequest
}

// watcher returns the watcher of a mailbox that this node leads, or nil.
func (s *Store) watcher(id mailbox.ID) *watcher {
	if b := s.knownBox(id); b != nil {
		return b.currentWatcher()
	}
	return nil
}

// currentWatcher returns the mailbox's watcher, or nil if this node does not lead the mailbox.
func (b *box) currentWatcher() *watcher {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.watcher
}

// ask sends a request to another node, and waits for at most Takeover.
func (s *Store) ask(ctx context.Context, to string, request []byte) (*parser, error) {
	return s.askWithin(ctx, s.o.Takeover, to, request)
}

// askWithin is ask with another time limit.
func (s *Store) askWithin(ctx context.Context, limit time.Duration, to string, request []byte) (*parser, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	leave, err := s.requests.acquire(ctx, to)
	if err != nil {
		return nil, err
	}
	defer leave()
	reply, err := s.o.Peers.Ask(ctx, to, request)
	return &parser{rest: reply}, err
}

// maxRequests limits a Store's concurrent requests to one node. Package cluster allows a few more,
// which are reserved for the table of leaders (package watch). The table's requests show that a
// node is alive, so they must not wait for requests that need a slow server.
const maxRequests = 48

// requestLimits limits the concurrent requests to each node. The zero value is ready.
type requestLimits struct {
	mu    sync.Mutex
	nodes map[string]*nodeSlots
}

// A nodeSlots limits the requests to one node. It exists only while such requests wait or run.
type nodeSlots struct {
	users int
	slots chan struct{}
}

// acquire waits for a free slot. The caller must call leave at the end of its request. The error is
// ctx's cause.
func (t *requestLimits) acquire(ctx context.Context, name string) (leave func(), err error) {
	t.mu.Lock()
	q := t.nodes[name]
	if q == nil {
		q = &nodeSlots{slots: make(chan struct{}, maxRequests)}
		if t.nodes == nil {
			t.nodes = map[string]*nodeSlots{}
		}
		t.nodes[name] = q
	}
	q.users++
	t.mu.Unlock()
	done := func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if q.users--; q.users == 0 {
			delete(t.nodes, name)
		}
	}
	select {
	case q.slots <- struct{}{}:
		return func() { <-q.slots; done() }, nil
	case <-ctx.Done():
		done()
		return nil, context.Cause(ctx)
	}
}

// Nodes send each other variable-length integers and strings of octets. Every length is checked
// against the remaining input before memory is allocated.

var errEncoding = errors.New("malformed message from another node")

// A parser reads a message of another node. After an error all its methods return zero values.
type parser struct {
	rest []byte
	err  error
}

func (p *parser) fail() {
	p.rest, p.err = nil, errEncoding
}

// end returns an error if something could not be read, or if input is left.
func (p *parser) end() error {
	if len(p.rest) > 0 {
		p.fail()
	}
	return p.err
}

func (p *parser) octets(n uint64) []byte {
	if n > uint64(len(p.rest)) {
		p.fail()
		return nil
	}
	b := p.rest[:n]
	p.rest = p.rest[n:]
	return b
}

// number reads an integer. An integer above limit is an error.
func (p *parser) number(limit uint64) uint64 {
	n, size := binary.Uvarint(p.rest)
	if size <= 0 || n > limit {
		p.fail()
		return 0
	}
	p.rest = p.rest[size:]
	return n
}

// length reads the number of following items, each of which has at least size octets.
func (p *parser) length(size int) int {
	return int(p.number(uint64(len(p.rest) / size)))
}

func (p *parser) epoch() uint64 {
	if b := p.octets(8); b != nil {
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

func (p *parser) modSeq() mailbox.ModSeq { return mailbox.ModSeq(p.number(math.MaxInt64)) }

func (p *parser) id() (id mailbox.ID) {
	copy(id[:], p.octets(uint64(len(id))))
	return id
}

func appendID(b []byte, id mailbox.ID) []byte { return append(b, id[:]...) }

func appendEpoch(b []byte, epoch uint64) []byte { return binary.BigEndian.AppendUint64(b, epoch) }

// appendNumber appends a non-negative integer.
func appendNumber(b []byte, n int) []byte { return binary.AppendUvarint(b, uint64(n)) }

func appendModSeq(b []byte, m mailbox.ModSeq) []byte { return binary.AppendUvarint(b, uint64(m)) }

func appendUIDs(b []byte, set imap.UIDSet) []byte { return uidset.AppendEncoded(b, set) }

func (p *parser) uids() imap.UIDSet {
	set, rest, ok := uidset.Decode(p.rest)
	if !ok {
		p.fail()
		return nil
	}
	p.rest = rest
	return set
}

func appendFlags(b []byte, f mailbox.Flags) []byte {
	return appendText(append(b, byte(f.System)), f.Keywords)
}

func (p *parser) flags() mailbox.Flags {
	return mailbox.Flags{System: mailbox.SystemFlags(p.number(math.MaxUint8)), Keywords: p.text()}
}

func appendText(b []byte, s string) []byte { return append(appendNumber(b, len(s)), s...) }

func (p *parser) text() string { return string(p.octets(uint64(p.length(1)))) }

func appendCounts(b []byte, c mailbox.Counts) []byte {
	for _, n := range [...]uint64{uint64(c.Messages), uint64(c.Unseen), uint64(c.Deleted), uint64(c.Size), uint64(c.DeletedSize), uint64(c.UIDNext)} {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func (p *parser) counts() mailbox.Counts {
	return mailbox.Counts{
		Messages: uint32(p.number(math.MaxUint32)), Unseen: uint32(p.number(math.MaxUint32)), Deleted: uint32(p.number(math.MaxUint32)),
		Size: int64(p.number(math.MaxInt64)), DeletedSize: int64(p.number(math.MaxInt64)), UIDNext: imap.UID(p.number(math.MaxUint32)),
	}
}

// Bits of an encoded Change.
const (
	changeTruncated = 1 << iota
	changeMerged
)

// appendChange appends a Change without mailbox and account, which the receiver knows.
func appendChange(b []byte, c *mailbox.Change) []byte {
	kind := byte(0)
	if c.Truncated {
		kind |= changeTruncated
	}
	if c.Merged {
		kind |= changeMerged
	}
	b = appendEpoch(append(b, kind), c.Line)
	b = appendModSeq(appendModSeq(b, c.Prev), c.ModSeq)
	b = appendCounts(b, c.Counts)
	b = appendUIDs(appendUIDs(b, c.Added), c.Expunged)
	b = binary.AppendUvarint(b, uint64(len(c.Flags)))
	for _, f := range c.Flags {
		b = appendUIDs(appendFlags(b, f.Flags), f.UIDs)
	}
	return b
}

// change reads a Change of a mailbox.
func (p *parser) change(box Box) *mailbox.Change {
	kind := p.number(changeTruncated | changeMerged)
	c := &mailbox.Change{Mailbox: box.ID, Account: box.Account, Truncated: kind&changeTruncated != 0, Merged: kind&changeMerged != 0}
	c.Line, c.Prev, c.ModSeq = p.epoch(), p.modSeq(), p.modSeq()
	c.Counts = p.counts()
	c.Added, c.Expunged = p.uids(), p.uids()
	for range p.length(3) {
		f := mailbox.FlagChange{Flags: p.flags(), UIDs: p.uids()}
		if p.err != nil {
			return nil
		}
		c.Flags = append(c.Flags, f)
	}
	if p.err != nil || c.Prev > c.ModSeq {
		p.fail()
		return nil
	}
	return c
}
