package director

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/proxy/health"
)

var moreSeeds = flag.Uint64("seeds", 0, "number of seeds for the simulations")

// A fault is a mistake that is planted in a simulation, to show that the simulation would find it.
type fault string

const (
	ownNames     fault = "each name of a mailbox is held on its own"
	voterLease   fault = "voters use a lease of their own"
	shortSilence fault = "a restarted voter has forgotten the longest lease"
	hiddenVoters fault = "nodes do not learn the voters of others"
	noFence      fault = "nodes write without checking the hold"
	blindRenewal fault = "nodes renew consents that a restarted voter has forgotten"
	blindReturn  fault = "voters consent to a server whose cache is outdated"
)

// TestNeverTwoServers: nodes and networks fail, nodes are suspended, their settings differ, users
// have two names, and writes are slow. But no user is on two servers at the same time. Afterwards each node can connect each
// user.
func TestNeverTwoServers(t *testing.T) {
	seeds := uint64(16)
	if testing.Short() || !testhost.Thorough() {
		seeds = 2
	}
	for seed := range cmp.Or(*moreSeeds, seeds) {
		if twice := simulate(t, seed, "", (*simulation).randomEvents); twice != "" || t.Failed() {
			t.Fatalf("seed %d: %s", seed, twice)
		}
	}
}

// TestPlantedFaults: for each rule, there are events in which the simulation finds a user on two servers
// if the rule is left out, and only then. n4 prefers other servers than the other nodes.
func TestPlantedFaults(t *testing.T) {
	for f, events := range map[fault]func(*simulation){
		ownNames: func(s *simulation) {},
		voterLease: func(s *simulation) {
			s.configure("n4", func(c *Settings) { c.Lease = 6 * lease })
			time.Sleep(lease)
			s.separate("n4", "n1", "n2", "n3")
		},
		shortSilence: func(s *simulation) {
			s.configure("n4", func(c *Settings) { c.Lease = 6 * lease })
			time.Sleep(lease)
			s.separate("n4", "n1", "n2", "n3")
			s.restart("n1", "n2")
		},
		hiddenVoters: func(s *simulation) { s.configure("n4", voters("n4")) },
		noFence: func(s *simulation) {
			s.suspend("n4")
			time.Sleep(2 * lease)
			s.resume("n4")
		},
		blindRenewal: func(s *simulation) { s.restart("n1", "n2") },
	} {
		for _, planted := range []fault{"", f} {
			twice := simulate(t, 0, planted, func(s *simulation) {
				s.commands = 1000
				s.separate("n4", "a", "b")
				for _, name := range simNodes[:3] {
					s.separate(name, "c")
				}
				s.startAll(simNodes...)
				s.startClients("n4")
				time.Sleep(lease)
				s.startClients("n3")
				events(s)
				time.Sleep(3 * lease)
			})
			if (twice != "") != (planted != "") {
				t.Errorf("%s: planted: %t, found: %q", f, planted != "", twice)
			}
		}
	}
}

var simNodes = []string{"n1", "n2", "n3", "n4"}

const simUsers = 6

// A simulation has clients that connect users at random, and records the commands that reach servers.
type simulation struct {
	*network
	seed        uint64
	stopClients map[string]func() // by node, which goes on running
	fault       fault
	commands    int               // the most in one session
	clients     map[string]func() // ends the clients of a node

	slowWrites atomic.Bool

	mu    sync.Mutex
	on    map[int]string // the server of each user's last command
	moves map[int]int    // how often it has changed
	twice string         // the first user on two servers

	used         map[userOnServer]time.Time // the last command
	excusedUntil time.Time                  // until then, users may return early
	early        string                     // the first user who has returned early without an excuse
}

type userOnServer struct {
	user   int
	server string
}

// excuse allows early returns for as long as an event can cause them.
func (s *simulation) excuse() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.excusedUntil = time.Now().Add(2 * UserExpiry)
}

// command records a command of a session. moves is the result of the session's last command, or -1.
func (s *simulation) command(user int, server string, moves int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.on[user] != server {
		if moves >= 0 && s.twice == "" {
			s.twice = fmt.Sprintf("user %d is on %s, and a session still uses %s", user, s.on[user], server)
		}
		away := time.Since(s.used[userOnServer{user, server}])
		if away < UserExpiry && time.Now().After(s.excusedUntil) && s.early == "" {
			s.early = fmt.Sprintf("user %d returns from %s to %s after %v", user, s.on[user], server, away)
		}
		s.on[user] = server
		s.moves[user]++
	}
	s.used[userOnServer{user, server}] = time.Now()
	return s.moves[user]
}

// client uses the mail of one user on one node.
func (s *simulation) client(ctx context.Context, node string, d *Director, user int, r *rand.Rand) {
	for ctx.Err() == nil {
		name := fmt.Sprintf("user%d@example.org", user)
		if s.fault == ownNames && node == "n3" {
			name += "*admin"
		}
		attempt, cancel := context.WithTimeout(ctx, 5*time.Second)
		h, err := d.Hold(attempt, "pool", name)
		cancel()
		if err == nil {
			h.Served()
			if s.slowWrites.Load() && r.IntN(8) == 0 {
				s.slowWrite(ctx, node, h, user)
			} else {
				s.session(ctx, node, h, user, s.commands/2+r.IntN(s.commands/2))
			}
			h.Release()
		}
		sleep(ctx, time.Duration(100+r.IntN(6000))*time.Millisecond, nil)
	}
}

func (s *simulation) session(ctx context.Context, node string, h *Hold, user, commands int) {
	for moves := -1; commands > 0; commands-- {
		s.await(node) // the command waits in the socket
		if s.fault != noFence && h.Held() != nil || ctx.Err() != nil {
			return
		}
		moves = s.command(user, h.Address(), moves)
		select {
		case <-time.After(700 * time.Millisecond):
		case <-h.Leave():
			commands = min(commands, 2) // the last one
		case <-h.Lost():
			return
		case <-ctx.Done():
		}
	}
}

// slowWrite is a session whose only write outlasts the grace period.
func (s *simulation) slowWrite(ctx context.Context, node string, h *Hold, user int) {
	session := beginSession(h, ending.Writing)
	defer session.Close()
	moves := -1
	for range 35 {
		s.await(node)
		if h.Held() != nil || session.work.Ended() || ctx.Err() != nil || !s.slowWrites.Load() {
			return
		}
		moves = s.command(user, h.Address(), moves)
		sleep(ctx, time.Second, h.Lost())
	}
}

// start starts a node with clients, unless it runs.
func (s *simulation) start(name string) {
	if s.node(name) == nil {
		s.network.start(name)
		s.startClients(name)
	}
}

func (s *simulation) startClients(name string) {
	d := s.node(name)
	ctx, cancel := context.WithCancel(s.t.Context())
	var clients sync.WaitGroup
	for user := range simUsers {
		r := rand.New(rand.NewPCG(s.seed, hashOf(name)+uint64(user)))
		clients.Go(func() { s.client(ctx, name, d, user, r) })
	}
	s.stopClients[name] = cancel
	s.clients[name] = func() {
		d.stop()
		cancel()
		s.network.kill(name)
		clients.Wait()
	}
}

func (s *simulation) kill(name string) {
	if end := s.clients[name]; end != nil {
		delete(s.clients, name)
		end()
	}
}

// restart restarts nodes without clients.
func (s *simulation) restart(names ...string) {
	for _, name := range names {
		s.network.kill(name)
		if s.fault == shortSilence {
			os.Remove(filepath.Join(s.folder, name))
		}
		s.network.start(name)
	}
}

// plant changes the messages between nodes as the fault would.
func (s *simulation) plant(q *request) func(*reply) {
	switch s.fault {
	case voterLease:
		q.terms.Lease = lease
	case hiddenVoters:
		q.terms.Voters = nil
		return func(r *reply) { r.lists = nil }
	case blindRenewal:
		return func(r *reply) { r.session = 1 }
	case blindReturn:
		for i := range q.questions {
			if q.questions[i].kind == askConsentUnlessOutdated {
				q.questions[i].kind = askConsent
			}
		}
	}
	return nil
}

// simulate runs one simulation, and describes the first user on two servers.
func simulate(t *testing.T, seed uint64, f fault, events func(*simulation)) (twice string) {
	inBubble(t, seed, func(t *testing.T, n *network) {
		s := &simulation{network: n, seed: seed, fault: f, commands: 24, clients: map[string]func(){}, stopClients: map[string]func(){}, on: map[int]string{}, moves: map[int]int{}}
		s.used = map[userOnServer]time.Time{}
		n.tamper = s.plant
		events(s)
		synctest.Wait() // the last commands arrive
		for _, name := range simNodes {
			s.kill(name)
		}
		twice = s.twice
	})
	return twice
}

func (s *simulation) randomEvents() {
	r, names := rand.New(rand.NewPCG(s.seed, 0)), simNodes
	// A restarted node has forgotten the lists of the others, and a partition can hide them
	// (docs/guides/server-pools.md). So one half of the runs restarts nodes with lists whose majorities overlap, and
	// the other half reloads them with any list.
	lists, restarts := [][]string{names[:3], names}, s.seed%2 == 0
	if !restarts {
		lists = append(lists, names[:1], names[1:], []string{"n1", "n2", "n4"})
	}
	s.lossy = true
	s.slowWrites.Store(true)
	for _, name := range names {
		s.configure(name, voters(lists[r.IntN(len(lists))]...))
		s.start(name)
	}
	time.Sleep(lease + 2*movePause)
	faults := rand.New(rand.NewPCG(s.seed, 1))
	for range 40 {
		time.Sleep(time.Duration(r.IntN(5000)) * time.Millisecond)
		s.step(r, names, lists, restarts)
		if d := s.node(names[faults.IntN(len(names))]); d != nil && faults.IntN(20) == 0 {
			d.abandonMail(testServers[faults.IntN(len(testServers))], faults)
		}
	}
	s.slowWrites.Store(false)
	s.heal()
	s.change(func() { s.lossy = false })
	for _, name := range names {
		s.resume(name)
		s.start(name)
		s.configure(name, func(c *Settings) { c.Voters, c.Pools[0].ByDomain = names[:3], false })
	}
	time.Sleep(4 * lease) // decisions are exchanged, and the last restart is forgotten
	for _, server := range testServers {
		s.node("n1").Decide(s.t.Context(), State+"pool/"+server, "")
	}
	s.outlastAbandonedMail()
	s.expectAllServed()
}

// abandonMail lets a server leave the mail of some user unanswered.
func (d *Director) abandonMail(server string, r *rand.Rand) {
	ended := d.healthOf(server).SentMail(fmt.Sprintf("user%d@example.org", r.IntN(simUsers)))
	ended(true)
}

// outlastAbandonedMail checks that time alone ends it, once all servers answer somebody else.
func (s *simulation) outlastAbandonedMail() {
	for _, name := range simNodes {
		for _, server := range testServers {
			s.node(name).healthOf(server).Served(health.LMTP, "another user", resultOK)
		}
	}
	if !s.hasUnansweredWork() {
		return
	}
	// An hour of the usual traffic would make the simulation ten times slower.
	for _, name := range simNodes {
		s.stopClients[name]()
		s.configure(name, func(c *Settings) { c.Lease = 30 * lease })
	}
	synctest.Sleep(time.Hour + time.Minute)
	if s.hasUnansweredWork() {
		s.t.Error("a user is still held by unanswered work")
	}
}

func (s *simulation) hasUnansweredWork() bool {
	for _, name := range simNodes {
		for _, server := range testServers {
			if users, hangs := s.node(name).Unanswered("pool/" + server); users > 0 || hangs {
				return true
			}
		}
	}
	return false
}

// expectAllServed is called when all nodes and servers work, and no work is unanswered.
func (s *simulation) expectAllServed() {
	ctx, cancel := context.WithTimeout(s.t.Context(), 3*time.Minute)
	defer cancel()
	for i := range len(simNodes) * simUsers {
		name, user := simNodes[i/simUsers], fmt.Sprintf("user%d@example.org", i%simUsers)
		h, err := s.node(name).Hold(ctx, "pool", user)
		for err != nil && ctx.Err() == nil {
			sleep(ctx, time.Second, nil)
			h, err = s.node(name).Hold(ctx, "pool", user)
		}
		if err != nil {
			s.t.Errorf("%s cannot connect %s: %v", name, user, err)
			return
		}
		h.Release()
	}
}

// step lets one thing happen.
func (s *simulation) step(r *rand.Rand, names []string, lists [][]string, restarts bool) {
	name, server := names[r.IntN(len(names))], testServers[r.IntN(len(testServers))]
	decide := func(key, value string) {
		if d := s.node(name); d != nil {
			d.Decide(s.t.Context(), key, value)
		}
	}
	switch r.IntN(15) {
	case 0, 1:
		if restarts {
			s.kill(name)
		}
		if r.IntN(3) > 0 {
			s.start(name)
		}
	case 2:
		s.start(name)
	case 3:
		s.separate(name, slices.DeleteFunc(slices.Clone(names), func(other string) bool { return other == name })...)
	case 4: // in one direction, to a node or a server
		other := slices.Concat(names, testServers)[r.IntN(len(names)+len(testServers))]
		s.change(func() { s.cut[[2]string{name, other}] = true })
	case 5, 6:
		s.heal()
		for _, name := range names { // so that the nodes prefer different servers
			s.separate(name, testServers[r.IntN(len(testServers))])
		}
	case 7:
		decide(Moved+fmt.Sprintf("user%d@example.org", r.IntN(simUsers)), "pool/"+server)
	case 8, 9:
		decide(State+"pool/"+server, []string{"", "", Down, Draining}[r.IntN(4)])
	case 10:
		if s.node(name) != nil {
			s.suspend(name)
			time.AfterFunc(time.Duration(r.IntN(40))*time.Second, func() { s.resume(name) })
		}
	case 11:
		s.configure(name, func(c *Settings) { c.Lease = []time.Duration{lease / 2, lease, 3 * lease}[r.IntN(3)] })
	case 12:
		s.configure(name, voters(lists[r.IntN(len(lists))]...))
	case 13:
		s.configure(name, func(c *Settings) { c.Pools[0].ByDomain = r.IntN(3) == 0 })
	case 14:
		decide(Weight+"pool/"+server, []string{"", "0", "1000"}[r.IntN(3)])
	}
}
