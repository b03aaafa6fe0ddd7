package director

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/health"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

func newDecisions(t testing.TB, file string) *Decisions {
	t.Helper()
	f, err := OpenDecisions(file)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// bubbleClock is a clock for testing/synctest, which does not fake the system's.
func bubbleClock() time.Duration { return time.Since(time.Unix(0, 0)) }

func mustNew(t testing.TB, o Options) *Director {
	t.Helper()
	if o.Clock == nil {
		o.Clock = bubbleClock
	}
	if o.Decisions == nil {
		o.Decisions = newDecisions(t, "")
	}
	d, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(d.Close)
	return d
}

// alone returns a Director without a cluster, with a pool of three servers.
func alone(t testing.TB, file string) *Director {
	pools := []Pool{{Name: "pool", Servers: []string{"a", "b", "c"}}}
	return mustNew(t, Options{Lease: time.Second, Rate: 1000, Pools: pools, Decisions: newDecisions(t, file)})
}

func (d *Director) mustHold(t testing.TB, user string) *Hold {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	h, err := d.Hold(ctx, "pool", user)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// TestShares: each server gets users by its weight. If a server leaves, only its own users move.
func TestShares(t *testing.T) {
	if testing.Short() {
		t.Skip("computes for long under the race detector, in one goroutine")
	}
	const users = 50_000
	var servers []choice
	var monitor health.Monitor
	for i := range 50 {
		name := fmt.Sprint("server", i)
		servers = append(servers, choice{server: &server{address: name, hash: hashOf(name), health: monitor.Pin("pool", name)}, weight: 100})
	}
	servers[0].weight = 300
	count := map[string]int{}
	for i := range users {
		key := &user{key: hashOf("pool", fmt.Sprint("user", i))}
		first := best(key, servers).address
		count[first]++
		without := slices.DeleteFunc(slices.Clone(servers), func(c choice) bool { return c.address == "server7" })
		if first != "server7" && best(key, without).address != first {
			t.Fatalf("user%d moves from %s to %s, although only server7 has left", i, first, best(key, without).address)
		}
	}
	for name, n := range count {
		want := users / 52
		if name == "server0" {
			want *= 3
		}
		if n < want*85/100 || n > want*115/100 {
			t.Errorf("%s has %d users, not about %d", name, n, want)
		}
	}
}

// TestMoved: an administrator's decisions move users, outlive a restart and can be withdrawn.
func TestMoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		file := filepath.Join(t.TempDir(), "decisions.json")
		d := alone(t, file)
		h := d.mustHold(t, "ada")
		again := d.mustHold(t, "ada")
		if h.Address() != again.Address() {
			t.Fatal("one user has two servers")
		}
		other := "a"
		if h.Address() == other {
			other = "b"
		}
		if _, err := d.Decide(t.Context(), Moved+"ada", "pool/"+other); err != nil {
			t.Fatal(err)
		}
		<-h.Leave()
		if server, used, err := d.ServerOf(t.Context(), "pool", "ada"); server != h.Address() || !used || err != nil {
			t.Errorf("before the user has left: %s, %v, %v", server, used, err)
		}
		moved := make(chan *Hold)
		go func() { moved <- d.mustHold(t, "ada") }()
		synctest.Wait()
		h.Release()
		h.Release() // has no effect
		synctest.Wait()
		select {
		case <-moved:
			t.Fatal("the user has a new server before the last connection to the old one has ended")
		default:
		}
		again.Release()
		h = <-moved
		if h.Address() != other {
			t.Errorf("the user is on %s, not on %s", h.Address(), other)
		}
		h.Release()
		if d := alone(t, file); d.mustHold(t, "ada").Address() != other {
			t.Error("the decision is forgotten after a restart")
		}
		for _, s := range []string{"a", "b", "c"} {
			d.Decide(t.Context(), State+"pool/"+s, Down)
		}
		if _, err := d.Hold(t.Context(), "pool", "ada"); !errors.Is(err, ErrNoServer) || mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("without a server: %v", err)
		}
	})
}

// TestDecisions: all orders of decisions lead to the same decisions, and a damaged file is no empty one.
func TestDecisions(t *testing.T) {
	now := time.Now()
	list := []Decision{
		{Key: "a", Value: "1", At: now, By: "n1"},
		{Key: "a", Value: "2", At: now, By: "n2"},
		{Key: "a", Value: "3", At: now.Add(-1), By: "n3"},
		{Key: "b", Value: "1", At: now.Add(-1), By: "n1"},
		{Key: "b", At: now, By: "n1"},
		{Key: "c", At: now.Add(-2 * keepWithdrawn), By: "n1"},
	}
	forwards, backwards := newDecisions(t, ""), newDecisions(t, "")
	for i := range list {
		forwards.merge(list[i : i+1])
		backwards.merge(list[len(list)-1-i:][:1])
	}
	if forwards.digest() != backwards.digest() || forwards.Get("a") != "2" || forwards.Get("b") != "" || len(forwards.all()) != 2 {
		t.Errorf("%v\n%v", forwards.all(), backwards.all())
	}
	file := filepath.Join(t.TempDir(), "decisions.json")
	if err := os.WriteFile(file, []byte("[{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenDecisions(file); err == nil || !strings.Contains(err.Error(), file) {
		t.Error(err)
	}
}

func FuzzMessages(f *testing.F) {
	r := request{node: 1, number: 2, questions: []question{{askConsent, 3, 4}, {askRelease, 5, 0}}}
	r.terms = terms{Lease: time.Second, Voters: []string{"n1"}}
	f.Add(r.bytes())
	f.Add((&reply{lists: [][]string{{"n1"}}, session: 1, votes: []vote{{inUse, 4}}}).bytes())
	f.Add([]byte(`F{"key":"a"}`))
	f.Add([]byte(`S{"waiting":[1],"reachable":[2],"settings":{"a":"b"},"lease":1}`))
	f.Add([]byte(`F{"key":"user a","at":"2027-01-01T00:00:00Z","migration":{"state":"done"}}`))
	d := mustNew(f, Options{
		Voters: []string{"self"},
		Lease:  time.Second,
		Rate:   1000,
		Pools:  []Pool{{Name: "pool", Servers: []string{"a", "b", "c"}}},
		// The director asks the voters that a message names.
		Peers: direct{"self", new(sync.Map), new(atomic.Int64)},
	})
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, err := parseRequest(b); err == nil {
			again, err := parseRequest(r.bytes())
			if err != nil || !slices.Equal(again.questions, r.questions) {
				t.Errorf("a request has changed: %v", err)
			}
		}
		for n := range 3 {
			to := &request{questions: make([]question, n)}
			if r, err := parseReply(b, to); err == nil {
				again, err := parseReply(r.bytes(), to)
				if err != nil || !slices.Equal(again.votes, r.votes) {
					t.Errorf("a reply has changed: %v", err)
				}
			}
		}
		d.Answer(t.Context(), "peer", b)
	})
}

// A direct network has no faults, and counts requests.
type direct struct {
	self     string
	nodes    *sync.Map
	requests *atomic.Int64
}

func (p direct) Self() string             { return p.self }
func (p direct) Others() []string         { return nil }
func (p direct) Changed() <-chan struct{} { return nil }
func (p direct) Ask(ctx context.Context, to string, b []byte) ([]byte, error) {
	p.requests.Add(1)
	d, ok := p.nodes.Load(to)
	if !ok {
		return nil, errors.New("not started")
	}
	return d.(*Director).Answer(ctx, p.self, b)
}

// BenchmarkUsers connects a million users of 50 servers through 10 nodes (docs/internals/consistency.md).
func BenchmarkUsers(b *testing.B) {
	const nodes, users = 10, 1_000_000
	var servers []string
	for i := range 50 {
		servers = append(servers, fmt.Sprint("server", i))
	}
	for b.Loop() {
		b.StopTimer()
		var before, after runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&before)
		all, requests := new(sync.Map), new(atomic.Int64)
		var list []*Director
		for i := range nodes {
			name := fmt.Sprint("n", i)
			pools := []Pool{{Name: "pool", Servers: servers}}
			d := mustNew(b, Options{Peers: direct{name, all, requests}, Clock: systemClock, Voters: []string{"n0", "n1", "n2"}, Lease: 10 * time.Second, Pools: pools})
			all.Store(name, d)
			list = append(list, d)
		}
		for _, d := range list[:3] {
			d.voting.Lock()
			d.voter.silentUntil = 0
			d.voting.Unlock()
		}
		for _, d := range list {
			d.mustHold(b, "first").Release() // waits for the voters
		}
		b.StartTimer()
		var logins sync.WaitGroup
		for i := range 1000 { // clients at the same time
			logins.Go(func() {
				for j := range users / 1000 {
					list[i%nodes].mustHold(b, fmt.Sprint("user", i*users/1000+j))
				}
			})
		}
		logins.Wait()
		b.StopTimer()
		runtime.GC()
		runtime.ReadMemStats(&after)
		b.ReportMetric(float64(after.HeapAlloc-before.HeapAlloc)/users, "B/user")
		b.ReportMetric(float64(requests.Load())/users, "requests/user")
		for _, d := range list {
			d.Close()
		}
		b.StartTimer()
	}
}
