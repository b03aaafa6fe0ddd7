package cluster

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/starling-mail/starling/cluster/internal/connlimit"
)

// A faultyNetwork is a messageNetwork whose streams can be refused, and whose messages can be watched
// and dropped.
type faultyNetwork struct {
	*tcpNetwork
	noStreams atomic.Bool
	drop      atomic.Pointer[func([]byte) bool]
}

func (f *faultyNetwork) Dial(ctx context.Context, to Member) (Stream, error) {
	if f.noStreams.Load() {
		return nil, errors.New("the port is closed")
	}
	return f.tcpNetwork.Dial(ctx, to)
}

func (f *faultyNetwork) SendMessage(to Member, b []byte) error {
	if drop := f.drop.Load(); drop != nil && (*drop)(b) {
		return nil
	}
	return f.tcpNetwork.SendMessage(to, b)
}

// startPair starts two nodes that answer requests, and returns them with the network of the first.
func startPair(t *testing.T, lanes Lanes, answer func(context.Context, string, []byte) ([]byte, error)) (n1, n2 *member, _ *faultyNetwork) {
	t.Helper()
	network := new(faultyNetwork)
	o := Options{Name: "n1", Keys: []Key{NewKey()}, Lanes: lanes, Answer: answer}
	n1 = start(t, o, 64, func(n Network) Network {
		network.tcpNetwork = n.(*tcpNetwork)
		return network
	})
	o.Name, o.Join = "n2", []string{n1.GossipAddress().String()}
	n2 = start(t, o, 64)
	awaitOthers(t, n1, "n2")
	awaitOthers(t, n2, "n1")
	return n1, n2, network
}

// TestAskWithoutStreams shows that requests and replies of all sizes arrive whole by messages, more of
// them at a time than a node takes gossip connections.
func TestAskWithoutStreams(t *testing.T) {
	o := Options{Name: "n1", Keys: []Key{NewKey()}, Lanes: Broadcasts, Answer: echo}
	n1 := startPatient(t, o, 64)
	o.Name, o.Join = "n2", []string{n1.GossipAddress().String()}
	n2 := startPatient(t, o, 64)
	awaitOthers(t, n1, "n2")
	awaitOthers(t, n2, "n1")

	var asking sync.WaitGroup
	ask := func(from *member, to string, size, more int) {
		asking.Go(func() {
			request := ofSize(size, more)
			want := slices.Concat([]byte(from.o.Name), request, make([]byte, more))
			got, err := from.Ask(t.Context(), to, request)
			if err != nil || !bytes.Equal(got, want) {
				t.Errorf("got %d bytes, %v; want the echo of %d bytes", len(got), err, len(want))
			}
		})
	}
	ask(n1, "n2", MaxRequest, MaxReply-MaxRequest-len("n1"))
	for i := range 3 * connlimit.Max {
		ask(n1, "n2", 8+i, i)
		ask(n2, "n1", 8+i, 100*i)
	}
	asking.Wait()
}

// TestAskKilledNodeWithoutStreams shows that a request by messages fails without a time limit.
func TestAskKilledNodeWithoutStreams(t *testing.T) {
	t.Parallel()
	n1, n2, _ := startPair(t, Broadcasts, echo)
	n2.kill()
	_, err := n1.Ask(t.Context(), "n2", ofSize(8, 0))
	unavailable(t, "a killed node", err)
	awaitOthers(t, n1)
}

// TestAskAroundCutStream shows that messages replace a stream that is cut in one direction, and only
// while it is cut.
func TestAskAroundCutStream(t *testing.T) {
	n1, n2, network := startPair(t, Streams|Broadcasts, echo)
	awaitStreams(t, n1, n2)
	network.noStreams.Store(true)
	for _, s := range network.streams.list() {
		s.Close()
	}
	await(t, "the cut", func() bool { return !n1.of("n2").Connected && !n2.of("n1").Receiving })
	for from, to := range map[*member]string{n1: "n2", n2: "n1"} {
		await(t, "a reply from "+to, func() bool {
			_, err := from.Ask(t.Context(), to, ofSize(8, 0))
			return err == nil
		})
	}
	network.noStreams.Store(false)
	await(t, "the end of the pings", func() bool { return !n1.messengerOf(n2.instance).askable() })
}

// TestLostAndReplayedMessages shows that a lost request fails without a time limit, and that a
// replayed one is not carried out again.
func TestLostAndReplayedMessages(t *testing.T) {
	t.Parallel()
	var carriedOut atomic.Int32
	n1, n2, network := startPair(t, Broadcasts, func(_ context.Context, _ string, request []byte) ([]byte, error) {
		if string(request) == "once" {
			carriedOut.Add(1)
		}
		return nil, nil
	})
	var recorded atomic.Pointer[[]byte]
	network.drop.Store(new(func(b []byte) bool {
		if bytes.Contains(b, []byte("once")) {
			recorded.Store(&b)
		}
		return bytes.Contains(b, []byte("lost"))
	}))
	succeeds := func(request string) func() bool {
		return func() bool {
			_, err := n1.Ask(t.Context(), "n2", []byte(request))
			return err == nil
		}
	}
	await(t, "the first reply", succeeds("once"))
	want := carriedOut.Load()
	n2.receiveMessage(*recorded.Load())

	_, err := n1.Ask(t.Context(), "n2", []byte("lost"))
	unavailable(t, "a lost request", err)
	n2.receiveMessage(*recorded.Load())
	await(t, "a reply in the next session", succeeds("again"))
	n2.stop() // waits for all answers
	if got := carriedOut.Load(); got != want {
		t.Errorf("the request was carried out %d times, want %d", got, want)
	}
}

// TestRestartWithoutStreams: a node that is restarted without a join list, before gossip notices, is
// found again by its silence.
func TestRestartWithoutStreams(t *testing.T) {
	n1, n2, _ := startPair(t, Broadcasts, echo)
	n1.kill()
	again := start(t, n1.o, 64)
	await(t, "a reply of the new instance", func() bool {
		_, err := n2.Ask(t.Context(), "n1", ofSize(8, 0))
		return err == nil
	})
	awaitOthers(t, again, "n2")
}

// FuzzMessage shows that no bytes cause a panic, and that messages survive their encoding.
func FuzzMessage(f *testing.F) {
	request := rpcFrame{kind: requestFrame, last: true, caller: 7, number: 1, data: []byte("a")}
	f.Add((&message{ping: true, from: 7, to: 8, session: 1}).append(nil))
	f.Add((&message{pong: true, number: 3, frames: appendFrame(nil, request.append)}).append(nil))
	f.Add((&message{frames: []byte{0, 0, 1, 0, 1}}).append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := parseMessage(b)
		if err != nil {
			return
		}
		_, _ = m.rpcFrames()
		want := m.append(nil)
		again, err := parseMessage(want)
		if got := again.append(nil); err != nil || !bytes.Equal(got, want) {
			t.Errorf("got %x, %v; want %x", got, err, want)
		}
	})
}
