package cluster

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// echo answers a request with the name of the calling node, the request, and further bytes. The
// first eight bytes of the request are the number of further bytes.
func echo(_ context.Context, from string, request []byte) ([]byte, error) {
	return slices.Concat([]byte(from), request, make([]byte, binary.BigEndian.Uint64(request))), nil
}

// ofSize returns a request for echo. request is the length of the request, and more
// is the number of further bytes in the reply.
func ofSize(request, more int) []byte {
	b := make([]byte, request)
	rand.Read(b)
	binary.BigEndian.PutUint64(b, uint64(more))
	return b
}

// unavailable fails the test unless err is the error that Ask returns if no reply can arrive.
func unavailable(t testing.TB, what string, err error) {
	t.Helper()
	if e, ok := errors.AsType[*mailbox.Error](err); !ok || e.Kind != mailbox.Unavailable {
		t.Errorf("%s: %v", what, err)
	}
}

// awaitOthers waits until m can send requests to exactly these nodes.
func awaitOthers(t testing.TB, m *member, names ...string) {
	t.Helper()
	await(t, fmt.Sprintf("%s can send requests to %v", m.o.Name, names), func() bool { return slices.Equal(m.Peers().Others(), names) })
}

// answerAll starts nodes that answer requests.
func answerAll(t testing.TB, count int, answer func(ctx context.Context, from string, request []byte) ([]byte, error)) []*member {
	t.Helper()
	all := startAll(t, count, 64, func(_ int, o *Options) { o.Answer, o.AnswerTimeout = answer, testTimeout })
	for _, m := range all {
		var others []string
		for _, other := range all {
			if other != m {
				others = append(others, other.o.Name)
			}
		}
		awaitOthers(t, m, others...)
	}
	return all
}

// TestAsk shows that requests and replies of all sizes arrive whole, many at a time, in both
// directions.
func TestAsk(t *testing.T) {
	t.Parallel()
	all := answerAll(t, 2, echo)
	var asking sync.WaitGroup
	for _, size := range []int{8, 9, maxRPCData - 1, maxRPCData, maxRPCData + 1, 3*maxRPCData + 7, MaxRequest} {
		for i, m := range all {
			to := all[1-i]
			replies := []int{0, 1, maxRPCData - size, 5 * maxRPCData}
			if size == 8 || size == MaxRequest {
				replies = append(replies, MaxReply-size-len(m.o.Name))
			}
			for _, more := range replies {
				if more < 0 {
					continue
				}
				asking.Go(func() {
					request := ofSize(size, more)
					reply, err := m.Ask(t.Context(), to.o.Name, request)
					if want, _ := echo(t.Context(), m.o.Name, request); err != nil || !bytes.Equal(reply, want) {
						t.Errorf("%d bytes, %d more: %d bytes, %v", size, more, len(reply), err)
					}
				})
			}
		}
	}
	asking.Wait()
	a, b := all[0].of("n2"), all[1].of("n1")
	await(t, "the counts of all answers", func() bool { // a caller may get its reply before that is counted
		a, b = all[0].of("n2"), all[1].of("n1")
		return a.Asked == b.Answered && b.Asked == a.Answered
	})
	if a.Asked == 0 || a.Unanswered+b.Unanswered+a.Refused+b.Refused+a.Stray+b.Stray != 0 {
		t.Errorf("%+v, %+v", a, b)
	}
	if _, err := all[0].Ask(t.Context(), "n2", make([]byte, MaxRequest+1)); mailbox.KindOf(err) != mailbox.Limit {
		t.Errorf("a request too large: %v", err)
	}
	if _, err := all[0].Ask(t.Context(), "n2", ofSize(8, MaxReply)); mailbox.KindOf(err) != mailbox.Limit {
		t.Errorf("a reply too large: %v", err)
	}
}

// TestAskFails shows which error the caller gets if Answer fails, and that other requests are not
// affected.
func TestAskFails(t *testing.T) {
	ctx, expire := context.WithCancelCause(t.Context())
	defer expire(nil)
	over := make(chan struct{})
	all := answerAll(t, 2, func(_ context.Context, _ string, request []byte) ([]byte, error) {
		switch string(request) {
		case "kind":
			return nil, fmt.Errorf("look: %w", &mailbox.Error{Kind: mailbox.NoPerm, Op: "look", Text: "not yours", Err: errors.New("secret")})
		case "error":
			return nil, errors.New(strings.Repeat("long", maxFailureText))
		case "panic":
			panic("oh")
		case "late":
			expire(context.DeadlineExceeded)
			<-over
		}
		return request, nil
	})
	ask := func(request string) error {
		_, err := all[0].Ask(t.Context(), "n2", []byte(request))
		return err
	}
	e, ok := errors.AsType[*mailbox.Error](ask("kind"))
	if !ok || e.Kind != mailbox.NoPerm || e.Text != "not yours" || !strings.Contains(e.Error(), "secret") {
		t.Errorf("%v", e)
	}
	if err := ask("error"); mailbox.KindOf(err) != mailbox.Other || len(err.Error()) > 2*maxFailureText {
		t.Errorf("%v", err)
	}
	if err := ask("panic"); mailbox.KindOf(err) != mailbox.Other {
		t.Errorf("%v", err)
	}
	_, err := all[0].Ask(ctx, "n2", []byte("late"))
	close(over)
	unavailable(t, "too late", err)
	if err := ask("fine"); err != nil {
		t.Error(err)
	}
	if f := all[0].of("n2"); f.Asked != 5 || f.Unanswered != 4 {
		t.Errorf("%+v", f)
	}
}

// A heldAnswer provides a function for Options.Answer. Each request to it waits until the channel
// released is closed.
type heldAnswer struct {
	came     chan string   // receives each request
	ended    chan error    // receives the error of a request's context if that ends first
	released chan struct{} // closed to let all requests continue
}

func newHeldAnswer() *heldAnswer {
	return &heldAnswer{make(chan string, 1000), make(chan error, 1000), make(chan struct{})}
}

func (g *heldAnswer) answer(ctx context.Context, _ string, request []byte) ([]byte, error) {
	g.came <- string(request)
	select {
	case <-g.released:
		return request, nil
	case <-ctx.Done():
		g.ended <- ctx.Err()
		return nil, ctx.Err()
	}
}

// TestAskEnds shows that a caller learns immediately that no reply will arrive, and that the other
// node learns that the caller no longer waits.
func TestAskEnds(t *testing.T) {
	for what, end := range map[string]func(all []*member, cancel func()){
		"the streams break":            func(all []*member, _ func()) { all[0].cut() },
		"the other is gone":            func(all []*member, _ func()) { all[1].kill() },
		"the other leaves":             func(all []*member, _ func()) { all[1].stop() },
		"this one leaves":              func(all []*member, _ func()) { all[0].stop() },
		"the caller cancels":           func(_ []*member, cancel func()) { cancel() },
		"one stream breaks":            func(all []*member, _ func()) { all[0].cutOne("n2", true) },
		"the other breaks":             func(all []*member, _ func()) { all[0].cutOne("n2", false) },
		"another process has its name": func(all []*member, _ func()) { all[0].replace("n2") },
	} {
		t.Run(what, func(t *testing.T) {
			g := newHeldAnswer()
			all := answerAll(t, 2, g.answer)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			done := make(chan error)
			go func() {
				_, err := all[0].Ask(ctx, "n2", []byte("a"))
				done <- err
			}()
			<-g.came
			end(all, cancel)
			unavailable(t, "the reply", <-done)
			<-g.ended
		})
	}
}

// cutOne closes one of the two streams between m and another node: the outgoing stream if out is
// true, otherwise the incoming one.
func (m *member) cutOne(name string, out bool) {
	m.mu.RLock()
	s := m.inbounds[name]
	address := m.peers[name].member.Stream
	m.mu.RUnlock()
	if !out {
		(*s.conn.Load()).Close()
		return
	}
	for _, conn := range m.conns() {
		if conn.RemoteAddr().String() == address {
			conn.Close()
		}
	}
}

// replace tells m that another process now runs with the name of another node, as gossip does after
// a restart of that node.
func (m *member) replace(name string) {
	for _, other := range m.Members() {
		if other.Name == name {
			about := other.meta
			about.instance++
			m.members.present(name, other.Gossip, about.append(nil))
		}
	}
}

// TestAskUnavailable shows that Ask sends no requests to nodes that do not accept them.
func TestAskUnavailable(t *testing.T) {
	all := startAll(t, 2, 64, func(i int, o *Options) {
		if i == 0 {
			o.Answer = echo
		}
	})
	awaitOthers(t, all[1], "n1")
	for what, name := range map[string]string{"takes no requests": "n2", "is this node": "n1", "is no member": "n3"} {
		_, err := all[0].Ask(t.Context(), name, ofSize(8, 0))
		unavailable(t, what, err)
	}
	if others := all[0].Peers().Others(); len(others) != 0 {
		t.Errorf("%v", others)
	}
	if f := all[1].of("n1"); f.Undecodable+f.Stray+f.Refused+f.Answered != 0 || all[0].of("n2").Asked != 0 {
		t.Errorf("a request was sent: %+v", f)
	}
	if _, err := all[1].Ask(t.Context(), "n1", ofSize(8, 0)); err != nil {
		t.Errorf("a node without Answer cannot send requests: %v", err)
	}
	// If a request reaches a node that accepts none, the node refuses it.
	if reply, err := all[1].answer(t.Context(), "n1", nil); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("%q, %v", reply, err)
	}
}

// TestAskManyAtOnce: if a node sends many requests at the same time, only a limited number of them
// is in progress. The others wait for their turn, or until their context ends.
func TestAskManyAtOnce(t *testing.T) {
	g := newHeldAnswer()
	all := answerAll(t, 2, g.answer)
	const count = 5 * maxCalls
	var asking sync.WaitGroup
	var replies atomic.Int64
	for i := range count {
		asking.Go(func() {
			request := fmt.Sprint(i)
			if reply, err := all[0].Ask(t.Context(), "n2", []byte(request)); err != nil || string(reply) != request {
				t.Errorf("%q, %v", reply, err)
			}
			replies.Add(1)
		})
	}
	for range maxCalls {
		<-g.came
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	_, err := all[0].Ask(ctx, "n2", []byte("impatient"))
	unavailable(t, "no turn", err)
	if n := all[1].inboundFrom("n1").requests.Load(); n != maxCalls || replies.Load() != 0 {
		t.Errorf("%d requests in progress, %d replies", n, replies.Load())
	}
	close(g.released)
	asking.Wait()
	if all[1].of("n1").Refused != 0 {
		t.Error("some were refused")
	}
}

// TestAskNewInstance shows that a restarted process neither gets replies nor answers requests that
// were meant for the earlier process with its name.
func TestAskNewInstance(t *testing.T) {
	g := newHeldAnswer()
	keys := []Key{NewKey()}
	all := startAll(t, 2, 64, func(_ int, o *Options) { o.Keys, o.Answer = keys, g.answer })
	awaitOthers(t, all[0], "n2")
	awaitOthers(t, all[1], "n1")
	done := make(chan error, 1)
	go func() {
		_, err := all[1].Ask(t.Context(), "n1", []byte("old"))
		done <- err
	}()
	<-g.came
	changed := all[0].Peers().Changed()
	gossip, stream := all[1].GossipAddress().String(), all[0].Members()[1].Stream
	all[1].kill()
	unavailable(t, "the killed one's request", <-done)
	<-changed
	if err := <-g.ended; !errors.Is(err, context.Canceled) {
		t.Errorf("%v", err)
	}
	again := start(t, Options{Name: "n2", Keys: keys, Answer: g.answer, Gossip: gossip, Stream: stream, Join: []string{all[0].GossipAddress().String()}}, 64)
	awaitOthers(t, all[0], "n2")
	awaitOthers(t, again, "n1")
	close(g.released)
	// A new process numbers its requests from 1 again. So this request has the same number as the
	// request of the killed process, and must still get its own reply.
	if reply, err := again.Ask(t.Context(), "n1", []byte("new")); err != nil || string(reply) != "new" {
		t.Errorf("%q, %v", reply, err)
	}
	if f := again.of("n1"); f.Stray != 0 {
		t.Errorf("%+v", f)
	}
}

// TestPeers shows that Peers reports each change of the nodes that accept requests, even if a node
// is unavailable only for a moment.
func TestPeers(t *testing.T) {
	t.Parallel()
	var peers interface {
		Self() string
		Others() []string
		Changed() <-chan struct{}
		Ask(ctx context.Context, to string, request []byte) ([]byte, error)
	}
	all := answerAll(t, 3, echo)
	peers = all[0].Peers()
	if peers.Self() != "n1" {
		t.Error(peers.Self())
	}
	changed := peers.Changed()
	if err := all[1].Drain(true); err != nil {
		t.Fatal(err)
	}
	await(t, "the changed metadata", func() bool { return all[0].Members()[1].Draining })
	select {
	case <-changed:
		t.Error("Peers changed, but a draining node still takes requests")
	default:
	}
	all[2].kill()
	<-changed
	awaitOthers(t, all[0], "n2")
	for _, out := range []bool{true, false} {
		changed = peers.Changed()
		all[0].cutOne("n2", out)
		<-changed
		awaitOthers(t, all[0], "n2")
		await(t, "a reply", func() bool {
			_, err := peers.Ask(t.Context(), "n2", ofSize(8, 0))
			return err == nil
		})
	}
	changed = peers.Changed()
	all[0].stop()
	<-changed
	if others := peers.Others(); len(others) != 0 {
		t.Errorf("%v", others)
	}
}
