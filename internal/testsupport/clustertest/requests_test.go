package clustertest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/mailbox"
)

// An askNode is a node that only sends and answers requests.
type askNode struct {
	*cluster.Node
	bus  *eventbus.Bus
	life string // distinguishes it from earlier nodes with its name
}

// An askCluster is a Network whose nodes send each other requests.
type askCluster struct {
	t       *testing.T
	network *Network
	answer  func(ctx context.Context, a *askNode, from string, request []byte) ([]byte, error)
	lives   int
	lanes   cluster.Lanes
}

func newAskCluster(t *testing.T, seed uint64) *askCluster {
	q := Quality{MinDelay: 100 * time.Microsecond, MaxDelay: time.Millisecond, Drop: 0.05}
	return &askCluster{t: t, lanes: cluster.Streams, network: NewNetwork(seed, q, 20*time.Millisecond, 2*time.Second, nil)}
}

func (s *askCluster) start(number int) *askNode {
	s.lives++
	a := &askNode{bus: eventbus.New(eventbus.Options{Log: zerolog.Nop()}), life: fmt.Sprint("life ", s.lives)}
	o := cluster.Options{
		Name: fmt.Sprint("n", number), Cluster: "sim", Keys: []cluster.Key{{1}}, Gossip: addressOf(number).String(), Stream: addressOf(number).String(),
		RejoinInterval: time.Second, Lanes: s.lanes, Receiver: a.bus, Network: s.network.Endpoint(fmt.Sprint("n", number), number), Log: zerolog.Nop(),
		Answer: func(ctx context.Context, from string, request []byte) ([]byte, error) {
			return s.answer(ctx, a, from, request)
		},
		Join: []string{addressOf(1).String(), addressOf(2).String(), addressOf(3).String()},
	}
	var err error
	if a.Node, err = cluster.New(o); err != nil {
		s.t.Fatal(err)
	}
	if err := a.Start(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
	return a
}

// stop closes a node. killed means that the network has killed it already.
func (s *askCluster) stop(a *askNode, killed bool) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if killed {
		cancel()
	}
	if err := a.Close(ctx); err != nil {
		s.t.Error(err)
	}
	if err := a.bus.Close(context.Background()); err != nil {
		s.t.Error(err)
	}
}

// follow waits until a can send requests to exactly these nodes, and returns how long this took. It
// checks after each notice from Changed.
func follow(t *testing.T, a *askNode, names ...string) time.Duration {
	t.Helper()
	began := time.Now()
	for {
		changed := a.Peers().Changed()
		if slices.Equal(a.Peers().Others(), names) {
			return time.Since(began)
		}
		select {
		case <-changed:
		case <-time.After(time.Minute):
			t.Fatalf("can send requests to %v, want %v", a.Peers().Others(), names)
		}
	}
}

// TestSilence shows how soon a node is recognised as unavailable, and that calls to this node fail
// at the same time: immediately if its process ends, and after the streams' timeout if it falls
// silent.
func TestSilence(t *testing.T) {
	// The streams' timeout in the profile LAN, plus some time for the network.
	const timeout = 5*time.Second + 100*time.Millisecond
	for what, c := range map[string]struct {
		fault func(n *Network)
		most  time.Duration
	}{
		"killed":                   {func(n *Network) { n.Kill("n2", false) }, 10 * time.Millisecond},
		"streams break":            {func(n *Network) { n.Break("n1", "n2"); n.Cut("n1", "n2", true); n.Cut("n2", "n1", true) }, 10 * time.Millisecond},
		"its machine dies":         {func(n *Network) { n.Kill("n2", true) }, timeout},
		"it hangs":                 {func(n *Network) { n.Freeze("n2", true) }, timeout},
		"parted":                   {func(n *Network) { n.Cut("n1", "n2", true); n.Cut("n2", "n1", true) }, timeout},
		"its outgoing link is cut": {func(n *Network) { n.Cut("n2", "n1", true) }, timeout},
		"its incoming link is cut": {func(n *Network) { n.Cut("n1", "n2", true) }, timeout},
	} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newAskCluster(t, 1)
				s.answer = func(ctx context.Context, _ *askNode, _ string, _ []byte) ([]byte, error) {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				all := []*askNode{s.start(1), s.start(2), s.start(3)}
				follow(t, all[0], "n2", "n3")
				follow(t, all[1], "n1", "n3")
				done := make(chan error, 1)
				go func() {
					_, err := all[0].Ask(t.Context(), "n2", []byte("a"))
					done <- err
				}()
				time.Sleep(2 * time.Second) // heartbeats are exchanged meanwhile
				began := time.Now()
				c.fault(s.network)
				follow(t, all[0], "n3")
				if err := <-done; mailbox.KindOf(err) != mailbox.Unavailable {
					t.Error(err)
				}
				if d := time.Since(began); d > c.most {
					t.Errorf("detected only after %v", d)
				}
				s.network.Freeze("n2", false)
				for i, a := range all {
					s.stop(a, i == 1)
				}
			})
		})
	}
}

// TestRequests sends requests between nodes while streams break, links are cut, and nodes are
// killed and restarted. Each caller gets the reply to its own request, or an error. After the last
// fault, all nodes can send each other requests again. The seeds take the lanes in turn.
func TestRequests(t *testing.T) {
	count := uint64(3)
	if raced {
		count = 1
	}
	count = max(count, uint64(*seeds))
	for seed := *first; seed < *first+count; seed++ {
		lanes := []cluster.Lanes{cluster.Streams, cluster.Broadcasts, bothLanes}[seed%3]
		synctest.Test(t, func(t *testing.T) { requests(t, seed, lanes) })
		if t.Failed() {
			t.Fatalf("seed %d, %s", seed, laneNames[lanes])
		}
	}
}

// size returns a random size, usually a small one.
func size(most int) int {
	if rand.IntN(20) > 0 {
		return rand.IntN(100)
	}
	return rand.IntN(most)
}

func requests(t *testing.T, seed uint64, lanes cluster.Lanes) {
	s := newAskCluster(t, seed)
	s.lanes = lanes
	s.answer = func(ctx context.Context, a *askNode, from string, request []byte) ([]byte, error) {
		select {
		case <-time.After(time.Duration(rand.IntN(50)) * time.Millisecond):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		return slices.Concat([]byte(from), request, make([]byte, size(300_000))), nil
	}
	var mu sync.Mutex
	up := make(map[int]*askNode)
	get := func(number int) *askNode {
		mu.Lock()
		defer mu.Unlock()
		return up[number]
	}
	const nodes = 3
	for i := 1; i <= nodes; i++ {
		up[i] = s.start(i)
	}
	ask := func(i, number int) error {
		a := get(i)
		request := slices.Concat(fmt.Appendf(nil, "%s of %s;", a.life, a.Peers().Self()), make([]byte, size(100_000)))
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(1+rand.IntN(10_000))*time.Millisecond)
		defer cancel()
		began := time.Now()
		reply, err := a.Ask(ctx, fmt.Sprint("n", number), request)
		if deadline, _ := ctx.Deadline(); time.Now().After(deadline) {
			t.Errorf("Ask returned after its deadline, after %v", time.Since(began))
		}
		want := slices.Concat([]byte(a.Peers().Self()), request)
		if err == nil && (len(reply) < len(want) || !slices.Equal(reply[:len(want)], want)) {
			t.Errorf("got the reply to another request: %.40q", reply)
		}
		if err != nil && mailbox.KindOf(err) != mailbox.Unavailable {
			t.Error(err)
		}
		return err
	}
	var work sync.WaitGroup
	var replies, failures int
	end := time.Now().Add(30 * time.Second)
	for i := 1; i <= nodes; i++ {
		for range 5 {
			work.Go(func() {
				for time.Now().Before(end) {
					err := ask(i, 1+rand.IntN(nodes))
					mu.Lock()
					if err == nil {
						replies++
					} else if !errors.Is(err, context.DeadlineExceeded) {
						failures++
					}
					mu.Unlock()
					time.Sleep(time.Duration(1+rand.IntN(20)) * time.Millisecond)
				}
			})
		}
	}
	rnd := newRandom(seed, "faults")
	for time.Now().Before(end) {
		time.Sleep(between(rnd, 10*time.Millisecond, time.Second))
		i, j := 1+rnd.IntN(nodes), 1+rnd.IntN(nodes)
		a, b := fmt.Sprint("n", i), fmt.Sprint("n", j)
		switch rnd.IntN(5) {
		case 0:
			s.network.Break(a, b)
		case 1, 2:
			s.network.Cut(a, b, true)
			work.Go(func() {
				time.Sleep(between(newRandom(seed, a+b), 0, 8*time.Second))
				s.network.Cut(a, b, false)
			})
		case 3:
			old := get(i)
			s.network.Kill(a, rnd.IntN(2) == 0)
			s.stop(old, true)
			again := s.start(i)
			mu.Lock()
			up[i] = again
			mu.Unlock()
		case 4:
			s.network.Freeze(a, true)
			work.Go(func() {
				time.Sleep(between(newRandom(seed, a), 0, 8*time.Second))
				s.network.Freeze(a, false)
			})
		}
	}
	work.Wait()
	if replies == 0 || failures == 0 {
		t.Errorf("%d replies, %d failures", replies, failures)
	}
	for i := 1; i <= nodes; i++ {
		s.network.Freeze(fmt.Sprint("n", i), false)
	}
	for i := 1; i <= nodes; i++ {
		others := slices.DeleteFunc([]string{"n1", "n2", "n3"}, func(n string) bool { return n == up[i].Peers().Self() })
		follow(t, up[i], others...)
	}
	for i := 1; i <= nodes; i++ {
		s.stop(up[i], false)
	}
}
