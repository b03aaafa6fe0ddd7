package cluster

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/mailbox"
)

// idleNode returns a node that was never started, with a peer n2 of instance 7. The function answer
// handles n2's requests.
func idleNode(t testing.TB, answer func(ctx context.Context, from string, request []byte) ([]byte, error)) (*Node, *peer) {
	t.Helper()
	to := &receiver{make(chan []mailbox.Event, 1000), make(chan struct{}, 1000)}
	n, err := New(Options{
		Name: "n1", Cluster: "test", Keys: []Key{{1}}, Gossip: "127.0.0.1:0", Stream: "127.0.0.1:0", Interest: true, Receiver: to, Answer: answer, Log: zerolog.Nop(),
	})
	if err != nil {
		t.Fatal(err)
	}
	p := newPeer(n, Member{Name: "n2", Instance: 7, Requests: true})
	p.inbound = n.inboundFrom("n2")
	n.peers = map[string]*peer{"n2": p}
	return n, p
}

// An openScript is a script, a connection with prepared input. After the input, it stays open until
// its channel end is closed.
type openScript struct {
	script
	end chan struct{}
}

func (h *openScript) Read(b []byte) (int, error) {
	if h.Len() == 0 {
		<-h.end
	}
	return h.script.Read(b)
}

// outgoingFrames empties the queue for the other node and returns its frames.
func (d *rpc) outgoingFrames(t testing.TB) (list []rpcFrame) {
	t.Helper()
	for {
		b, ok := d.next(nil)
		if !ok {
			return list
		}
		p, err := parseRPCFrame(b[frameHead:])
		if err != nil || len(b) > frameHead+maxRPCData+64 {
			t.Fatalf("%d bytes: %v", len(b), err)
		}
		list = append(list, p)
	}
}

// TestHostileRequests shows promise P7 (docs/internals/architecture.md) for requests and replies of a node
// that has the key. Frames that belong to no request are counted, requests over the limits are
// refused or dropped, and no memory stays in use.
func TestHostileRequests(t *testing.T) {
	piece := func(kind byte, number uint64, offset int, size int, last bool) []byte {
		return appendFrame(nil, (&rpcFrame{kind: kind, last: last, caller: 7, number: number, offset: uint64(offset), data: make([]byte, size)}).append)
	}
	ask := func(number uint64, offset, size int, last bool) []byte {
		return piece(requestFrame, number, offset, size, last)
	}
	many := func(count int, what func(i int) []byte) (b []byte) {
		for i := range count {
			b = append(b, what(i)...)
		}
		return b
	}
	large := func(number uint64) []byte { // a request above the size limit
		return many(MaxRequest/maxRPCData+2, func(i int) []byte { return ask(number, i*maxRPCData, maxRPCData, false) })
	}
	for what, c := range map[string]struct {
		bytes                               []byte
		replies, failures                   int // expected numbers of sent replies and errors
		answered, refused, stray, malformed uint64
	}{
		"a request":                         {bytes: ask(1, 0, 8, true), replies: 1, answered: 1},
		"two at once":                       {bytes: slices.Concat(ask(1, 0, 8, false), ask(2, 0, 8, true), ask(1, 8, 8, true)), replies: 2, answered: 2},
		"no end":                            {bytes: ask(1, 0, 8, false)},
		"one number twice":                  {bytes: slices.Concat(ask(1, 0, 8, true), ask(1, 0, 8, true)), replies: 1, answered: 1, stray: 1},
		"a number from before":              {bytes: slices.Concat(ask(2, 0, 8, true), ask(1, 0, 8, true)), replies: 1, answered: 1, stray: 1},
		"no beginning":                      {bytes: ask(1, 8, 8, true), stray: 1},
		"a gap":                             {bytes: slices.Concat(ask(1, 0, 8, false), ask(1, 9, 8, true)), failures: 1, refused: 1},
		"an overlap":                        {bytes: slices.Concat(ask(1, 0, 8, false), ask(1, 7, 8, true)), failures: 1, refused: 1},
		"too large":                         {bytes: large(1), failures: 1, refused: 1, stray: 1},
		"empty pieces":                      {bytes: many(100_000, func(int) []byte { return ask(1, 0, 0, false) })},
		"too many":                          {bytes: many(2*maxServed, func(i int) []byte { return ask(uint64(i+1), 0, 8, false) }), failures: maxServed, refused: maxServed},
		"much too many":                     {bytes: many(10*maxOutgoing, func(i int) []byte { return ask(uint64(i+1), 0, 8, false) }), failures: maxOutgoing, refused: 10*maxOutgoing - maxServed},
		"cancelled in part":                 {bytes: slices.Concat(ask(1, 0, 8, false), piece(cancelFrame, 1, 0, 0, true), ask(1, 8, 8, true)), stray: 1},
		"cancellations of unknown requests": {bytes: many(1000, func(i int) []byte { return piece(cancelFrame, uint64(i), 0, 0, true) })},
		"replies to unknown requests":       {bytes: many(1000, func(i int) []byte { return piece(replyFrame, uint64(i), 0, maxRPCData, false) }), stray: 1000},
		"truncated":                         {bytes: appendFrame(nil, func(b []byte) []byte { return append(b, ask(1, 0, 8, true)[frameHead:20]...) }), malformed: 1},
		"less than it says":                 {bytes: appendFrame(nil, func(b []byte) []byte { return append(b, ask(1, 0, 8, true)[frameHead:25]...) }), malformed: 1},
		"of another instance":               {bytes: appendFrame(nil, (&rpcFrame{kind: requestFrame, last: true, caller: 8, number: 1}).append), stray: 1},
		"with a field of a newer version":   {bytes: appendFrame(nil, func(b []byte) []byte { return append(append(b, ask(1, 0, 8, true)[frameHead:]...), "more"...) }), replies: 1, answered: 1},
	} {
		t.Run(what, func(t *testing.T) {
			came := make(chan struct{}, 10)
			n, p := idleNode(t, func(_ context.Context, from string, request []byte) ([]byte, error) {
				if from != "n2" || len(request)%8 != 0 {
					t.Errorf("%d bytes from %s", len(request), from)
				}
				came <- struct{}{}
				return request, nil
			})
			s := p.inbound
			conn := openScript{end: make(chan struct{})}
			conn.Reset(append(appendFrame(nil, (&hello{to: n.instance, instance: 7}).append), c.bytes...))
			ended := make(chan error, 1)
			go func() { ended <- n.readWhole(s, &conn) }()
			await(t, "the replies", func() bool { return s.answered.Load() >= c.answered })
			close(conn.end)
			if err := <-ended; !errors.Is(err, io.EOF) {
				t.Error(err)
			}
			n.work.Wait()
			replies, failures := 0, 0
			for _, o := range p.rpc.outgoingFrames(t) {
				if o.kind == replyFrame && o.failed {
					failures++
				} else {
					replies++
				}
			}
			if replies != c.replies || failures != c.failures || s.answered.Load() != c.answered || s.refused.Load() != c.refused ||
				s.stray.Load() != c.stray || s.undecodable.Load() != c.malformed || len(came) != c.replies {
				t.Errorf("%d replies, %d errors; answered %d, refused %d, stray %d, malformed %d; %d requests handled",
					replies, failures, s.answered.Load(), s.refused.Load(), s.stray.Load(), s.undecodable.Load(), len(came))
			}
			if s.requests.Load() != 0 || p.rpc.replyBytesOut != 0 {
				t.Errorf("left over: %d requests, %d bytes of replies", s.requests.Load(), p.rpc.replyBytesOut)
			}
		})
	}
}

// TestHostileReplies shows promise P7 (docs/internals/architecture.md) for the replies to this node's
// requests: an invalid reply ends the call with an error, and no memory stays in use.
func TestHostileReplies(t *testing.T) {
	for what, c := range map[string]struct {
		pieces []rpcFrame
		kind   mailbox.Kind
		sends  int // expected number of sent cancellations
	}{
		"a gap":              {[]rpcFrame{{data: make([]byte, 8)}, {offset: 9, last: true}}, mailbox.Unavailable, 1},
		"a repetition":       {[]rpcFrame{{data: make([]byte, 8)}, {data: make([]byte, 8)}}, mailbox.Unavailable, 1},
		"too large":          {slices.Repeat([]rpcFrame{{offset: 1, data: make([]byte, maxRPCData)}}, MaxReply/maxRPCData+2), mailbox.Limit, 1},
		"an empty failure":   {[]rpcFrame{{failed: true, last: true}}, mailbox.Other, 0},
		"a failure in parts": {[]rpcFrame{{failed: true, data: []byte{byte(mailbox.InUse)}}, {offset: 1, failed: true, last: true, data: []byte{0}}}, mailbox.InUse, 0},
		"a kind unknown":     {[]rpcFrame{{failed: true, last: true, data: []byte{200, 0}}}, mailbox.Other, 0},
		"a text too long":    {[]rpcFrame{{failed: true, last: true, data: []byte{1, 9, 'a'}}}, mailbox.Other, 0},
	} {
		t.Run(what, func(t *testing.T) {
			n, p := idleNode(t, nil)
			p.connected.Store(true)
			p.inbound.liveInstance.Store(7)
			done := make(chan error, 1)
			go func() {
				_, err := n.Ask(t.Context(), "n2", []byte("a"))
				done <- err
			}()
			d := p.rpc
			await(t, "the request", func() bool { return !d.idle() })
			request := d.outgoingFrames(t)[0]
			size := 0
			for _, one := range c.pieces {
				one.kind, one.caller, one.number = replyFrame, request.caller, request.number
				if one.offset == 1 && what == "too large" {
					one.offset = uint64(size)
				}
				size += len(one.data)
				d.handleReply(&one)
			}
			if err := <-done; mailbox.KindOf(err) != c.kind {
				t.Error(err)
			}
			if left := d.outgoingFrames(t); len(left) != c.sends || d.replyBytesIn != 0 || len(d.calls) != 0 {
				t.Errorf("left over: %d frames, %d bytes, %d calls", len(left), d.replyBytesIn, len(d.calls))
			}
		})
	}
}

// TestRepliesWaitForRoom shows that the total size of queued replies is bounded, that further
// replies wait for room, and that a cancelled reply makes room.
func TestRepliesWaitForRoom(t *testing.T) {
	n, p := idleNode(t, func(context.Context, string, []byte) ([]byte, error) { return make([]byte, MaxReply), nil })
	ctx, cancel := context.WithCancel(t.Context())
	a := newRPCServer(ctx, n, p.inbound, 7, func() *rpc { return p.rpc })
	const count = 2*maxReplies/MaxReply + 1
	for i := range count {
		if !a.handleRequest(&rpcFrame{kind: requestFrame, caller: 7, number: uint64(i + 1), last: true}) {
			t.Fatal("request was refused")
		}
	}
	d := p.rpc
	full := func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.replyBytesOut == maxReplies
	}
	await(t, "replies", full)
	d.mu.Lock()
	number := d.outgoing[0].number
	d.mu.Unlock()
	a.handleRequest(&rpcFrame{kind: cancelFrame, caller: 7, number: number})
	await(t, "one more reply", full)
	bytes := 0
	for taken := 0; taken < count-1; {
		b, ok := d.next(nil)
		if !ok { // a goroutine with the next reply is about to run
			await(t, "the next reply", func() bool { return !d.idle() })
			continue
		}
		q, err := parseRPCFrame(b[frameHead:])
		if err != nil {
			t.Fatal(err)
		}
		if bytes += len(q.data); q.last {
			taken++
		}
	}
	if bytes != (count-1)*MaxReply {
		t.Errorf("%d bytes", bytes)
	}
	n.work.Wait()
	if d.replyBytesOut != 0 || p.inbound.requests.Load() != 0 {
		t.Errorf("left over: %d bytes, %d requests", d.replyBytesOut, p.inbound.requests.Load())
	}
	// When the stream has ended, replies no longer wait for room.
	for i := range count {
		a.handleRequest(&rpcFrame{kind: requestFrame, caller: 7, number: uint64(count + i + 1), last: true})
	}
	await(t, "replies", full)
	cancel()
	n.work.Wait()
	d.streamEnded()
	if full := d.reply(&outgoing{kind: replyFrame}, 0); full != nil || d.replyBytesOut != 0 || !d.idle() {
		t.Error("a reply is still queued after the stream ended")
	}
}

// TestAskAfterLeave shows that a call which has waited for its turn sends nothing to a node that
// has gone meanwhile.
func TestAskAfterLeave(t *testing.T) {
	n, p := idleNode(t, nil)
	p.connected.Store(true)
	p.inbound.liveInstance.Store(7)
	for range maxCalls {
		p.rpc.slots <- struct{}{}
	}
	done := make(chan error)
	go func() {
		_, err := n.Ask(t.Context(), "n2", []byte("a"))
		done <- err
	}()
	p.connected.Store(false)
	p.rpc.streamEnded()
	<-p.rpc.slots
	unavailable(t, "node that has gone", <-done)
	if !p.rpc.idle() {
		t.Error("the request is still queued")
	}
}

// A pipe is a connection whose writer waits after each frame until the reader has read it.
type pipe struct {
	net.Conn
	frames chan []byte
}

func (p pipe) Write(b []byte) (int, error) {
	p.frames <- bytes.Clone(b)
	return len(b), nil
}

func (p pipe) SetWriteDeadline(time.Time) error { return nil }

// TestEventsBetweenReplies shows that an event or another reply does not wait until a large reply
// is completely sent.
func TestEventsBetweenReplies(t *testing.T) {
	_, p := idleNode(t, nil)
	ctx, cancel := context.WithCancel(t.Context())
	conn := pipe{frames: make(chan []byte)}
	var sending sync.WaitGroup
	sending.Go(func() { _ = p.send(ctx, conn) })
	defer sending.Wait()
	defer cancel()
	d := p.rpc
	d.reply(&outgoing{kind: replyFrame, caller: 7, number: 1, whole: make([]byte, MaxReply)}, 0)
	pieces := 0
	// next returns a description of the next frame, without heartbeats.
	next := func() string {
		for {
			f, err := readFrame(bufio.NewReader(bytes.NewReader(<-conn.frames)), nil, 1<<20)
			if err != nil {
				t.Fatal(err)
			}
			if !isRPCFrame(f) {
				if len(f) > 100 { // heartbeats are shorter
					return "event"
				}
				continue
			}
			q, err := parseRPCFrame(f)
			if err != nil {
				t.Fatal(err)
			}
			pieces++
			return fmt.Sprintf("reply %d", q.number)
		}
	}
	event := encode(p.codec, []mailbox.Event{{Kind: mailbox.EventCreated, Name: string(make([]byte, 200))}})
	for range 10 {
		if f := next(); f != "reply 1" {
			t.Fatal(f)
		}
		p.queue.put(event)
		p.queue.wake()
		// One frame may have been built before the event was queued.
		if a, b := next(), next(); a != "event" && b != "event" {
			t.Fatalf("%s, %s", a, b)
		}
	}
	d.reply(&outgoing{kind: replyFrame, caller: 7, number: 2, whole: []byte("a")}, 0)
	if list := []string{next(), next(), next()}; !slices.Contains(list, "reply 2") {
		t.Errorf("%v", list)
	}
	if pieces > 40 {
		t.Errorf("%d pieces", pieces)
	}
	go func() { // unblock the writer
		for range conn.frames {
		}
	}()
	defer close(conn.frames)
	cancel()
	sending.Wait()
}

// FuzzRPCFrame parses arbitrary bytes as an rpcFrame. A valid frame must be the same after encoding
// and parsing it again.
func FuzzRPCFrame(f *testing.F) {
	f.Add((&rpcFrame{kind: requestFrame, last: true, caller: 7, number: 1, timeout: time.Second, data: []byte("data")}).append(nil))
	f.Add((&rpcFrame{kind: replyFrame, failed: true, caller: 1<<64 - 1, number: 1 << 63, offset: 300, data: appendFailure(nil, context.Canceled)}).append(nil))
	f.Add([]byte{rpcVersion, cancelFrame, 0xff, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1, 0, 0, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		p, err := parseRPCFrame(b)
		if err != nil {
			return
		}
		again, err := parseRPCFrame(p.append(nil))
		if err != nil || !bytes.Equal(again.data, p.data) {
			t.Fatalf("%+v: %+v, %v", p, again, err)
		}
		if p.data, again.data = nil, nil; fmt.Sprint(p) != fmt.Sprint(again) {
			t.Fatalf("%+v: %+v", p, again)
		}
		if parseFailure("ask", p.data) == nil {
			t.Fatal("parseFailure returned no error")
		}
	})
}
