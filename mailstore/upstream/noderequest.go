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
	"github.com/starling-mail/starling/internal/nodemsg"
	"github.com/starling-mail/starling/internal/tracing"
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
	kind := request[0]
	p := newParser(request[1:])
	switch kind {
	case ask.Watched:
		return s.table.Answer(from, request)
	case ask.Resync:
		return s.answerResync(ctx, p)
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
func (s *Store) watcher(id mailbox.ID) *mailboxWatcher {
	if b := s.knownBox(id); b != nil {
		return b.currentWatcher()
	}
	return nil
}

// currentWatcher returns the mailbox's watcher, or nil if this node does not lead the mailbox.
func (b *box) currentWatcher() *mailboxWatcher {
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
	tracing.AskServer(ctx) // the other node may do so
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	leave, err := s.requests.acquire(ctx, to)
	if err != nil {
		return nil, err
	}
	defer leave()
	reply, err := s.o.Peers.Ask(ctx, to, request)
	return newParser(reply), err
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
		q.users--
		if q.users == 0 {
			delete(t.nodes, name)
		}
	}
	select {
	case q.slots <- struct{}{}:
		return func() {
			<-q.slots
			done()
		}, nil
	case <-ctx.Done():
		done()
		return nil, context.Cause(ctx)
	}
}

// A parser reads a message of another node. It adds the fields of this package to those of a
// nodemsg.Reader.
type parser struct{ *nodemsg.Reader }

func newParser(message []byte) *parser { return &parser{nodemsg.NewReader(message)} }

func (p *parser) epoch() uint64 { return p.Uint64() }

func (p *parser) modSeq() mailbox.ModSeq { return mailbox.ModSeq(p.Uvarint(math.MaxInt64)) }

func (p *parser) id() (id mailbox.ID) {
	p.Fill(id[:])
	return id
}

func appendID(b []byte, id mailbox.ID) []byte { return append(b, id[:]...) }

func appendEpoch(b []byte, epoch uint64) []byte { return binary.BigEndian.AppendUint64(b, epoch) }

// appendNumber appends a non-negative integer.
func appendNumber(b []byte, n int) []byte { return binary.AppendUvarint(b, uint64(n)) }

func appendModSeq(b []byte, m mailbox.ModSeq) []byte { return binary.AppendUvarint(b, uint64(m)) }

func appendUIDs(b []byte, set imap.UIDSet) []byte { return uidset.AppendEncoded(b, set) }

func (p *parser) uids() imap.UIDSet {
	set, rest, ok := uidset.Decode(p.Peek())
	if !ok {
		p.Fail()
		return nil
	}
	p.Bytes(p.Len() - len(rest))
	return set
}

func appendFlags(b []byte, f mailbox.Flags) []byte {
	return appendText(append(b, byte(f.System)), f.Keywords)
}

func (p *parser) flags() mailbox.Flags {
	return mailbox.Flags{System: mailbox.SystemFlags(p.Uvarint(math.MaxUint8)), Keywords: p.Text()}
}

func appendText(b []byte, s string) []byte { return append(appendNumber(b, len(s)), s...) }

func appendCounts(b []byte, c mailbox.Counts) []byte {
	b = binary.AppendUvarint(b, uint64(c.Messages))
	b = binary.AppendUvarint(b, uint64(c.Unseen))
	b = binary.AppendUvarint(b, uint64(c.Deleted))
	b = binary.AppendUvarint(b, uint64(c.Size))
	b = binary.AppendUvarint(b, uint64(c.DeletedSize))
	return binary.AppendUvarint(b, uint64(c.UIDNext))
}

func (p *parser) counts() mailbox.Counts {
	return mailbox.Counts{
		Messages:    uint32(p.Uvarint(math.MaxUint32)),
		Unseen:      uint32(p.Uvarint(math.MaxUint32)),
		Deleted:     uint32(p.Uvarint(math.MaxUint32)),
		Size:        int64(p.Uvarint(math.MaxInt64)),
		DeletedSize: int64(p.Uvarint(math.MaxInt64)),
		UIDNext:     imap.UID(p.Uvarint(math.MaxUint32)),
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
	kind := p.Uvarint(changeTruncated | changeMerged)
	c := &mailbox.Change{
		Mailbox:   box.ID,
		Account:   box.Account,
		Truncated: kind&changeTruncated != 0,
		Merged:    kind&changeMerged != 0,
	}
	c.Line, c.Prev, c.ModSeq = p.epoch(), p.modSeq(), p.modSeq()
	c.Counts = p.counts()
	c.Added, c.Expunged = p.uids(), p.uids()
	const minFlagChange = 3 // bytes: the system flags, no keywords, and no UIDs
	for range p.Count(minFlagChange) {
		f := mailbox.FlagChange{Flags: p.flags(), UIDs: p.uids()}
		if p.Err() != nil {
			return nil
		}
		c.Flags = append(c.Flags, f)
	}
	if p.Err() != nil || c.Prev > c.ModSeq {
		p.Fail()
		return nil
	}
	return c
}
