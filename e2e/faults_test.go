//go:build unix

package e2e

import (
	"math/rand/v2"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e/netns"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/relay"
)

// A disruption affects a network of three nodes under load. The test repairs the network
// afterwards.
type disruption struct {
	name     string
	interest bool // also test the disruption in interest mode, because it makes the announced interests invalid
	happen   func(t *testing.T, s *storm, net *netns.Network)
}

var disruptions = []disruption{
	{"loss", false, func(t *testing.T, s *storm, net *netns.Network) {
		lose(t, net, func(int, int) int { return 30 })
		s.awaitOperations(t, 500)
	}},
	{"two parts", true, func(t *testing.T, s *storm, net *netns.Network) {
		lose(t, net, parts(1, 2, 2))
		alone(t, s.nodes[0])
		s.awaitOperations(t, 200)
	}},
	{"one way", false, func(t *testing.T, s *storm, net *netns.Network) {
		lose(t, net, func(from, to int) int {
			if from == 0 && to == 1 {
				return 100
			}
			return 0
		})
		broken(t, s.nodes[0], 1)
		s.awaitOperations(t, 200)
	}},
	{"three parts", false, func(t *testing.T, s *storm, net *netns.Network) {
		lose(t, net, parts(1, 2, 3))
		for _, n := range s.nodes {
			alone(t, n)
		}
		s.awaitOperations(t, 200)
		// The nodes are separated from each other, but still reach the database. So all clients
		// must catch up.
		s.endLoad(t)
		s.awaitWatchers(t, time.Now())
		s.startLoad(t)
	}},
	{"flapping", true, func(t *testing.T, s *storm, net *netns.Network) {
		for range 6 {
			lose(t, net, parts(1, 2, 1))
			s.awaitOperations(t, 20+rand.IntN(100))
			lose(t, net, nil)
			s.awaitOperations(t, 20+rand.IntN(100))
		}
	}},
	{"kill", true, func(t *testing.T, s *storm, net *netns.Network) {
		s.nodes[2].Kill()
		s.awaitOperations(t, 200)
		if err := s.nodes[2].Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		s.awaitOperations(t, 100)
	}},
}

// lose makes the network lose packets; see netns.Network.Lose.
func lose(t *testing.T, net *netns.Network, percent func(from, to int) int) {
	t.Helper()
	if err := net.Lose(percent); err != nil {
		t.Fatal(err)
	}
}

// parts splits a network: only machines with the same number reach each other.
func parts(of ...int) func(from, to int) int {
	return func(from, to int) int {
		if of[from] != of[to] {
			return 100
		}
		return 0
	}
}

// alone waits until a node has noticed that it cannot reach the other two.
func alone(t *testing.T, n *node.Node) { broken(t, n, 2) }

// broken waits until a node has lost its streams to other nodes. links is the number
// of these nodes: 1 or 2.
func broken(t *testing.T, n *node.Node, links int) {
	t.Helper()
	within(t, soon, "the node loses its streams", func() bool {
		out, err := n.Run(t.Context(), "", "cluster", "members")
		if err != nil {
			t.Fatal(err)
		}
		return strings.Count(out, "out+in") <= 2-links
	})
}

// TestClusterFaults runs each of three nodes in its own network namespace. Clients on all nodes
// change the same mailboxes. The network loses packets, and nodes are killed. After each disruption
// every client in IDLE must show exactly the contents of the store, and all acknowledged changes
// must be there (P1, P2, P4).
func TestClusterFaults(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"broadcast", "interest"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			testFaults(t, mode)
		})
	}
}

func testFaults(t *testing.T, mode string) {
	const repair = 2 * time.Second
	net, spots := apart(t, 3)
	// The namespaces separate only the network. So all nodes reach PostgreSQL through a Unix socket
	// in a folder.
	folder, err := os.MkdirTemp("", "starling-socket")
	if err == nil {
		t.Cleanup(func() { os.RemoveAll(folder) })
		err = os.Chmod(folder, 0o777)
	}
	if err != nil {
		t.Fatal(err)
	}
	db := startPostgres(t, "unix_socket_directories="+folder)
	dsn, err := url.Parse(db.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	dsn.RawQuery = url.Values{"host": {folder}, "port": {dsn.Port()}}.Encode()
	dsn.Host = ""
	p := plan{repair: repair.String(), settings: stormSettings(t, dsn.String()), spots: spots, cluster: map[string]any{"mode": mode}}
	s := newStorm(t, p.start(t), db, repair)

	for began := time.Now(); ; {
		for _, c := range disruptions {
			if mode == "interest" && !c.interest && soak() == 0 {
				continue
			}
			if !t.Run(c.name, func(t *testing.T) {
				s.startLoad(t)
				s.awaitOperations(t, 50)
				c.happen(t, s, net)
				s.endLoad(t) // before the repair: clients must catch up without any further change
				lose(t, net, nil)
				s.settle(t, time.Now())
				for _, n := range s.nodes {
					awaitStreams(t, n, 2)
				}
				t.Log("so far:", s.ledger)
			}) {
				return
			}
		}
		if time.Since(began) > soak() {
			return
		}
	}
}

// TestClusterLateNetwork delays all messages between nodes by 20 ms, and reorders and repeats
// packets. Clients in IDLE must still show exactly the contents of the store.
func TestClusterLateNetwork(t *testing.T) {
	t.Parallel()
	for name, cluster := range map[string]map[string]any{
		"both lanes":   nil,
		"interest":     {"mode": "interest"},
		"gossip alone": {"lanes": []string{"broadcast"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testLateNetwork(t, cluster)
		})
	}
}

func testLateNetwork(t *testing.T, cluster map[string]any) {
	const repair = 2 * time.Second
	faults := relay.Faults{Delay: 20 * time.Millisecond, Reorder: 0.3, Duplicate: 0.2}
	db := startPostgres(t)
	p := plan{repair: repair.String(), settings: stormSettings(t, db.URL("postgres")), spots: loopback(t, 3), cluster: cluster}
	for i := range p.spots {
		s := &p.spots[i]
		s.viaGossip, s.viaStream = through(t, s.gossip, faults), through(t, s.stream, faults)
	}
	s := newStorm(t, p.start(t), db, repair)
	for began := time.Now(); ; {
		s.startLoad(t)
		s.awaitOperations(t, 700)
		s.endLoad(t)
		s.settle(t, time.Now())
		if t.Failed() || time.Since(began) > soak() {
			break
		}
	}
	t.Log("so far:", s.ledger)
}

// through starts a relay to an address, and returns the address of the relay.
func through(t *testing.T, to string, f relay.Faults) string {
	t.Helper()
	r, err := relay.Listen("127.0.0.9", to, f)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	return r.Addr()
}
