package cluster

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/binary"
	"io"
	mathrand "math/rand/v2"
	"net"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/cluster/internal/interest"
	"github.com/starling-mail/starling/eventbus/codec"
	"github.com/starling-mail/starling/internal/base/backoff"
)

const (
	batchSize        = 64 << 10 // largest size in bytes of one frame of events, as a rule
	handshakeTimeout = 5 * time.Second
	// shortestWait is the first pause before a broken stream is opened again. The pause doubles
	// after each failure, up to longestWait.
	shortestWait = 20 * time.Millisecond
	longestWait  = 2 * time.Second
)

// A peer sends to one instance of another node, as long as that node is a member or its stream
// works.
type peer struct {
	node   *Node
	member Member
	log    zerolog.Logger
	codec  codec.Codec
	// Identifies the queue of this peer, so that its event numbers are not confused with the
	// numbers of an earlier queue.
	epoch         uint64
	queue         *queue
	inbound       *inbound       // the state of streams from this node; nil if there are too many nodes
	announceState *interest.Peer // nil if this node's interest is not announced to the other node
	cancel        context.CancelFunc
	rpc           *rpc
	finish        chan struct{} // closed: end as soon as the queues are empty
	done          chan struct{} // closed when run has returned

	connected atomic.Bool
	connects  atomic.Uint64
	sent      atomic.Uint64
	withheld  atomic.Uint64
	// Time of the heartbeat that has no answer yet, by Node.now; 0 if there is none.
	pinged    atomic.Int64
	pingedAt  atomic.Uint64 // number that answers this heartbeat
	roundTrip atomic.Int64  // of the last answered heartbeat, in ns
	queuedAt  atomic.Int64  // when the oldest urgent event was queued, by Node.now; 0: none
}

func newPeer(n *Node, m Member) *peer {
	p := &peer{
		node:   n,
		member: m,
		log:    n.log.With().Str("peer", m.Name).Logger(),
		codec:  m.meta.codecFor(n.o.Codec),
		epoch:  randomNumber(),
		queue:  newQueue(n.o.QueueLimit, queueBytes),
		finish: make(chan struct{}),
		done:   make(chan struct{}),
	}
	p.rpc = newRPC(n.instance, &n.requests, p.queue.wake)
	if n.o.Interest && m.Interest || n.o.Batch && m.meta.batch {
		p.announceState = interest.NewPeer(p.queue.wake)
	}
	return p
}

// randomNumber returns a number that is unique in practice. Simulations can seed crypto/rand.
func randomNumber() uint64 {
	var b [8]byte
	rand.Read(b[:])
	return binary.BigEndian.Uint64(b[:])
}

// run keeps a stream open until ctx ends.
func (p *peer) run(ctx context.Context) {
	defer close(p.done)
	if p.announceState != nil {
		p.node.interest.Join(p.announceState)
		defer p.node.interest.Leave(p.announceState)
	}
	failures := 0
	jitter := mathrand.New(mathrand.NewPCG(p.node.instance, p.epoch))
	for ctx.Err() == nil {
		began := time.Now()
		opened, err := p.runStream(ctx)
		if err == nil || ctx.Err() != nil {
			return
		}
		if opened {
			// Return to the shortest pause only if the stream worked for some time. Otherwise a
			// stream that breaks at once would be opened again and again without a pause.
			if time.Since(began) > longestWait {
				failures = 0
			}
			p.log.Warn().Err(err).Msg("stream to a node broke")
			p.node.members.signal() // if the node is no longer a member, this ends the peer
		} else {
			p.log.Debug().Err(err).Msg("cannot open a stream to a node")
		}
		failures++
		wait := backoff.Delay(shortestWait, longestWait, failures)
		// A random wait keeps nodes that lost each other from reconnecting at the same moment.
		select {
		case <-time.After(wait/2 + time.Duration(jitter.Int64N(int64(wait)))):
		case <-p.finish: // without a stream, the queued events cannot be sent
			return
		case <-ctx.Done():
			return
		}
	}
}

// runStream opens a stream and sends until the stream breaks. It returns no error if the channel
// finish was closed and everything in the queues was sent.
func (p *peer) runStream(ctx context.Context) (opened bool, err error) {
	connecting, cancel := context.WithTimeout(ctx, handshakeTimeout)
	conn, err := p.node.network.Dial(connecting, p.member)
	cancel()
	if err != nil {
		return false, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	r := bufio.NewReaderSize(conn, 512)
	if err := p.sendHello(conn, r); err != nil {
		// Most likely the other node was restarted. Then it may know no other members, and this node
		// does not know its new instance yet.
		if err := p.node.network.Join(p.member.Gossip); err != nil {
			p.log.Debug().Err(err).Msg("cannot exchange the lists of members with a node that refuses streams")
		}
		return false, err
	}
	p.connects.Add(1)
	p.connected.Store(true)
	p.node.updatePeerList()
	defer func() {
		// This must come before streamEnded, so that a call that starts later sees that there is no
		// stream.
		p.connected.Store(false)
		p.rpc.streamEnded()
		p.node.updatePeerList()
	}()
	p.pinged.Store(0)
	p.log.Info().Stringer("codec", p.codec).Msg("stream to a node is open")

	if p.announceState != nil {
		p.node.interest.StreamOpened(p.announceState)
	}
	listening, broken := context.WithCancelCause(ctx)
	p.node.work.Go(func() { broken(p.readAnswers(conn, r)) })
	err = p.send(listening, conn)
	if err == nil {
		// The other end closes after reading everything. If this end closed first, unread data
		// could be lost.
		err = conn.CloseWrite()
		if err == nil {
			<-listening.Done()
		}
		return true, err
	}
	conn.Close()
	<-listening.Done()
	return true, err
}

// sendHello sends the hello and waits for the first answer.
func (p *peer) sendHello(conn net.Conn, r *bufio.Reader) error {
	if err := conn.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return err
	}
	h := hello{to: p.member.Instance, instance: p.node.instance, epoch: p.epoch, next: p.queue.number()}
	if _, err := conn.Write(appendFrame(nil, h.append)); err != nil {
		return err
	}
	var answer [answerSize]byte
	_, err := io.ReadFull(r, answer[:])
	return err
}

// readAnswers reads the answers on the stream. It returns the error that ended the stream.
func (p *peer) readAnswers(conn net.Conn, r *bufio.Reader) error {
	var answer [answerSize]byte
	for {
		if err := conn.SetReadDeadline(time.Now().Add(p.node.times.timeout)); err != nil {
			return err
		}
		if _, err := io.ReadFull(r, answer[:]); err != nil {
			return err
		}
		number := binary.BigEndian.Uint64(answer[:])
		if number&interest.AnswerBit != 0 {
			if p.announceState != nil {
				p.node.interest.Answered(p.announceState, number&^interest.AnswerBit)
			}
			continue
		}
		// A lower number does not answer the heartbeat: the other end is still handling earlier
		// frames.
		if at := p.pinged.Load(); at != 0 && number >= p.pingedAt.Load() {
			p.roundTrip.Store(p.node.now() - at)
			p.pinged.Store(0)
		}
	}
}

// send sends the queued events, requests, replies and announcements, and heartbeats.
func (p *peer) send(ctx context.Context, conn net.Conn) error {
	heartbeat := time.NewTicker(p.node.times.heartbeat)
	defer heartbeat.Stop()
	var pace pacemaker
	var buf []byte
	put := func() error {
		if err := conn.SetWriteDeadline(time.Now().Add(p.node.times.timeout)); err != nil {
			return err
		}
		_, err := conn.Write(buf)
		return err
	}
	frame := func(what func([]byte) []byte) error {
		buf = appendFrame(buf[:0], what)
		return put()
	}
	write := func(first uint64, events [][]byte) error {
		p.sent.Add(uint64(len(events)))
		var source uint64
		if len(events) > 0 { // heartbeats need none
			source = p.node.source()
		}
		return frame(func(b []byte) []byte { return p.codec.AppendFrameFrom(b, source, p.node.instance, first, events) })
	}
	ping := func() error {
		if pace.skip(p.pending()) {
			// No answer will come, so readAnswers must wait longer.
			return conn.SetReadDeadline(time.Now().Add(p.node.times.timeout))
		}
		number := p.queue.number()
		if p.pinged.Load() == 0 {
			p.pingedAt.Store(number)
			p.pinged.Store(p.node.now())
		}
		return write(number, nil)
	}
	for {
		select {
		case <-heartbeat.C: // even if more is queued: the answer proves that the other end is alive
			if err := ping(); err != nil {
				return err
			}
		default:
		}
		for _, a := range p.node.interest.Next(p.announceState) {
			if err := frame(a.Append); err != nil {
				return err
			}
		}
		// Events and requests take turns, so that neither waits long. Held events go along.
		first, events, some := p.queue.take(batchSize)
		if some {
			if err := write(first, events); err != nil {
				return err
			}
			pace.used = true
			p.observeTransit()
		}
		var piece bool
		buf, piece = p.rpc.next(buf[:0])
		if piece {
			if err := put(); err != nil {
				return err
			}
		}
		if some || piece {
			continue
		}
		select {
		case <-p.queue.ready:
		case <-heartbeat.C:
			if err := ping(); err != nil {
				return err
			}
		case <-p.finish:
			if waiting, _ := p.queue.figures(); waiting == 0 && p.rpc.idle() {
				return nil
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// pending reports whether events wait to be sent, or a heartbeat or a request waits for its answer.
func (p *peer) pending() bool {
	waiting, _ := p.queue.figures()
	return waiting > 0 || p.pinged.Load() != 0 || p.rpc.calling()
}

// observeTransit counts the way of the events that were just written: their wait in the queue, and
// half a round trip. So the clocks of the nodes need not agree.
func (p *peer) observeTransit() {
	queuedAt := p.queuedAt.Swap(0)
	if queuedAt != 0 {
		p.node.transit.Observe(time.Duration(p.node.now() - queuedAt + p.roundTrip.Load()/2))
	}
}

// outranks reports whether m is another machine that has taken the name of this peer. Gossip frees a
// name whenever it declares a node dead, which may be wrong.
func (p *peer) outranks(m Member) bool {
	return m.Instance != p.member.Instance && m.Gossip != p.member.Gossip
}

// failing reports whether there is no stream, or a heartbeat has been without an answer for too long.
func (p *peer) failing() bool {
	at := p.pinged.Load()
	return !p.connected.Load() || at != 0 && p.node.now()-at > int64(p.node.times.heartbeat/4)
}

// wanted returns the interest of the other node. nil means that it receives all events.
func (p *peer) wanted() *interest.Set {
	if p.inbound == nil {
		return nil
	}
	if l := p.inbound.interest.Load(); l != nil && l.instance == p.member.Instance {
		return l.set
	}
	return nil
}
