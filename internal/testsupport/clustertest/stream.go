package clustertest

import (
	"fmt"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

// A writer must wait while window or more bytes are in transit to the other end or unread there.
const window = 16 << 10

// A stream is a connection between two nodes. The node at end a has opened it. Network.mu guards
// all fields.
type stream struct {
	net  *Network
	name string
	rnd  *rand.Rand
	a, b *streamEnd
}

// A streamEnd is one end of a stream, with the bytes in transit to it.
type streamEnd struct {
	stream *stream
	name   string // of the node
	end    *Endpoint
	other  *streamEnd
	cond   *sync.Cond

	inTransit []segment // sent to this end but not arrived, in order of sending
	unread    []byte    // arrived but not read
	eof       bool      // the other end has closed, and all its bytes have arrived
	last      time.Time // when the last segment in transit is due
	held      bool      // the first segment in transit was due while the link was not passable
	err       error     // reason why the stream has ended
	closed    bool      // by this end's node
	readBy    time.Time
	writeBy   time.Time
}

// A segment holds bytes in transit. An empty one closes the stream.
type segment struct{ bytes []byte }

// newStream connects two endpoints. The caller holds mu.
func (n *Network) newStream(from, to *Endpoint) *stream {
	pair := [2]string{from.name, to.name}
	n.serial[pair]++
	s := &stream{net: n, name: fmt.Sprintf("%s>%s#%d", from.name, to.name, n.serial[pair])}
	s.rnd = newRandom(n.seed, s.name)
	s.a = &streamEnd{stream: s, name: from.name, end: from, cond: sync.NewCond(&n.mu)}
	s.b = &streamEnd{stream: s, name: to.name, end: to, cond: sync.NewCond(&n.mu)}
	s.a.other, s.b.other = s.b, s.a
	n.streams = append(n.streams, s)
	return s
}

// reset breaks the stream for both ends. Each end may still receive some of the bytes in transit.
// The caller holds mu.
func (s *stream) reset(r *rand.Rand) {
	for _, h := range []*streamEnd{s.a, s.b} {
		if h.end.dead {
			continue
		}
		if len(h.inTransit) > 0 && r.IntN(2) == 0 {
			if b := h.inTransit[0].bytes; len(b) > 0 {
				h.unread = append(h.unread, b[:1+r.IntN(len(b))]...)
			}
		}
		h.fail(syscall.ECONNRESET)
	}
	s.forget()
}

// vanish closes one end of the stream without notifying the other end. The caller holds mu.
func (s *stream) vanish(e *Endpoint) {
	for _, h := range []*streamEnd{s.a, s.b} {
		if h.end == e {
			h.fail(net.ErrClosed)
		}
	}
}

// forget removes s from the open streams. The caller holds mu.
func (s *stream) forget() {
	s.net.streams = slices.DeleteFunc(s.net.streams, func(o *stream) bool { return o == s })
}

func (h *streamEnd) fail(err error) {
	if h.err == nil {
		h.err = err
	}
	h.inTransit = nil
	h.cond.Broadcast()
	h.other.cond.Broadcast()
}

// send puts bytes in transit to h. The caller holds mu.
func (h *streamEnd) send(b []byte) {
	s := h.stream
	now := time.Now()
	due := now.Add(between(s.rnd, s.net.quality.MinDelay, s.net.quality.MaxDelay))
	if !due.After(h.last) {
		due = h.last.Add(time.Nanosecond)
	}
	h.last = due
	h.inTransit = append(h.inTransit, segment{b})
	time.AfterFunc(due.Sub(now), h.arrive)
}

// arrive receives the first segment in transit, unless delivery is held.
func (h *streamEnd) arrive() {
	n := h.stream.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(h.inTransit) == 0 || h.held {
		return
	}
	if !n.passable(h.other.end, h.end) {
		h.held = true
		return
	}
	h.arriveFirst()
}

func (h *streamEnd) arriveFirst() {
	b := h.inTransit[0].bytes
	h.inTransit = h.inTransit[1:]
	if len(b) == 0 {
		h.eof = true
	}
	if h.stream.net.log.verbose {
		f := fnv.New64a()
		f.Write(b)
		h.stream.net.log.add("net", "stream %s to %s: %d bytes %x", h.stream.name, h.name, len(b), f.Sum64())
	}
	h.stream.net.log.sum(h.stream.name+h.name, b)
	h.unread = append(h.unread, b...)
	h.cond.Broadcast()
}

// release continues the delivery to h if it was held. Segments that were due meanwhile arrive a
// moment later. The caller holds mu.
func (h *streamEnd) release() {
	n := h.stream.net
	if !h.held || !n.passable(h.other.end, h.end) {
		return
	}
	h.held = false
	wait := between(h.stream.rnd, n.quality.MinDelay, n.quality.MaxDelay)
	for i := range h.inTransit {
		time.AfterFunc(wait+time.Duration(i), h.arrive)
	}
	if due := time.Now().Add(wait + time.Duration(len(h.inTransit))); due.After(h.last) {
		h.last = due
	}
}

func past(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }

// wait waits until the state changes or the deadline has passed. The caller holds mu.
func (h *streamEnd) wait(deadline time.Time) {
	if !deadline.IsZero() {
		defer time.AfterFunc(time.Until(deadline), h.cond.Broadcast).Stop()
	}
	h.cond.Wait()
}

// Read implements net.Conn.
func (h *streamEnd) Read(p []byte) (int, error) {
	n := h.stream.net
	n.mu.Lock()
	defer n.mu.Unlock()
	for {
		switch {
		case h.closed:
			return 0, net.ErrClosed
		case past(h.readBy):
			return 0, os.ErrDeadlineExceeded
		case len(h.unread) > 0 && !h.end.frozen:
			got := copy(p, h.unread)
			h.unread = h.unread[got:]
			h.other.cond.Broadcast()
			return got, nil
		case h.err != nil:
			return 0, h.err
		case h.eof:
			return 0, io.EOF
		}
		h.wait(h.readBy)
	}
}

// Write implements net.Conn.
func (h *streamEnd) Write(p []byte) (int, error) {
	n := h.stream.net
	n.mu.Lock()
	defer n.mu.Unlock()
	for {
		switch {
		case h.closed:
			return 0, net.ErrClosed
		case h.err != nil:
			return 0, h.err
		case past(h.writeBy):
			return 0, os.ErrDeadlineExceeded
		case !h.end.frozen && h.other.waiting() < window:
			if !h.other.end.dead {
				h.other.send(slices.Clone(p))
			}
			return len(p), nil
		}
		h.wait(h.writeBy)
	}
}

// waiting returns the number of bytes in transit to h or unread by it. The caller holds mu.
func (h *streamEnd) waiting() int {
	bytes := len(h.unread)
	for _, s := range h.inTransit {
		bytes += len(s.bytes)
	}
	return bytes
}

// CloseWrite implements cluster.Stream.
func (h *streamEnd) CloseWrite() error {
	n := h.stream.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if h.closed || h.err != nil {
		return net.ErrClosed
	}
	h.other.send(nil)
	return nil
}

// Close implements net.Conn.
func (h *streamEnd) Close() error {
	n := h.stream.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if h.closed {
		return nil
	}
	h.closed = true
	h.cond.Broadcast()
	h.other.cond.Broadcast()
	switch {
	case h.other.closed:
		h.stream.forget()
	case h.err == nil && !h.end.dead && !h.other.end.dead:
		h.other.send(nil)
	}
	return nil
}

// LocalAddr implements net.Conn.
func (h *streamEnd) LocalAddr() net.Addr { return net.TCPAddrFromAddrPort(h.end.address) }

// RemoteAddr implements net.Conn.
func (h *streamEnd) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(h.other.end.address) }

// SetDeadline implements net.Conn.
func (h *streamEnd) SetDeadline(t time.Time) error { return h.deadlines(t, &h.readBy, &h.writeBy) }

// SetReadDeadline implements net.Conn.
func (h *streamEnd) SetReadDeadline(t time.Time) error { return h.deadlines(t, &h.readBy) }

// SetWriteDeadline implements net.Conn.
func (h *streamEnd) SetWriteDeadline(t time.Time) error { return h.deadlines(t, &h.writeBy) }

func (h *streamEnd) deadlines(t time.Time, which ...*time.Time) error {
	h.stream.net.mu.Lock()
	defer h.stream.net.mu.Unlock()
	if h.closed {
		return net.ErrClosed
	}
	for _, w := range which {
		*w = t
	}
	h.cond.Broadcast()
	return nil
}
