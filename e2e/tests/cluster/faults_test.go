//go:build unix

package cluster

import (
	"math/rand/v2"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/netns"
	"github.com/starling-mail/starling/e2e/netproxy"
	"github.com/starling-mail/starling/e2e/node"
)

// A disruption affects a network of three nodes under load. The test repairs the network
// afterwards.
type disruption struct {
	name     string
	interest bool // also test the disruption in interest mode, because it makes the announced interests invalid
	happen   func(t *testing.T, s *e2e.Storm, net *netns.Network)
}

var disruptions = []disruption{
	{"loss", false, func(t *testing.T, s *e2e.Storm, net *netns.Network) {
		e2e.LosePackets(t, net, func(int, int) int { return 30 })
		s.AwaitOperations(t, 500)
	}},
	{"two parts", true, func(t *testing.T, s *e2e.Storm, net *netns.Network) {
		e2e.LosePackets(t, net, e2e.Partition(1, 2, 2))
		alone(t, s.Nodes[0])
		s.AwaitOperations(t, 200)
	}},
	{"one way", false, func(t *testing.T, s *e2e.Storm, net *netns.Network) {
		e2e.LosePackets(t, net, func(from, to int) int {
			if from == 0 && to == 1 {
				return 100
			}
			return 0
		})
		broken(t, s.Nodes[0], 1)
		s.AwaitOperations(t, 200)
	}},
	{"three parts", false, func(t *testing.T, s *e2e.Storm, net *netns.Network) {
		e2e.LosePackets(t, net, e2e.Partition(1, 2, 3))
		for _, n := range s.Nodes {
			alone(t, n)
		}
		s.AwaitOperations(t, 200)
		// The nodes are separated from each other, but still reach the database. So all clients
		// must catch up.
		s.EndLoad(t)
		s.AwaitWatchers(t, time.Now())
		s.StartLoad(t)
	}},
	{"flapping", true, func(t *testing.T, s *e2e.Storm, net *netns.Network) {
		for range 6 {
			e2e.LosePackets(t, net, e2e.Partition(1, 2, 1))
			s.AwaitOperations(t, 20+rand.IntN(100))
			e2e.LosePackets(t, net, nil)
			s.AwaitOperations(t, 20+rand.IntN(100))
		}
	}},
	{"kill", true, func(t *testing.T, s *e2e.Storm, net *netns.Network) {
		s.Nodes[2].Kill()
		s.AwaitOperations(t, 200)
		if err := s.Nodes[2].Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		s.AwaitOperations(t, 100)
	}},
}

// alone waits until a node has noticed that it cannot reach the other two.
func alone(t *testing.T, n *node.Node) { broken(t, n, 2) }

// broken waits until a node has lost its streams to other nodes. links is the number
// of these nodes: 1 or 2.
func broken(t *testing.T, n *node.Node, links int) {
	t.Helper()
	e2e.Within(t, e2e.Soon, "the node loses its streams", func() bool {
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
			if mode != "broadcast" {
				e2e.SkipIfShort(t)
			}
			t.Parallel()
			testFaults(t, mode)
		})
	}
}

func testFaults(t *testing.T, mode string) {
	const repair = 2 * time.Second
	net, spots := e2e.SpotsApart(t, 3)
	// The namespaces separate only the network. So all nodes reach PostgreSQL through a Unix socket
	// in a directory.
	folder, err := os.MkdirTemp("", "starling-socket")
	if err == nil {
		t.Cleanup(func() { os.RemoveAll(folder) })
		err = os.Chmod(folder, 0o777)
	}
	if err != nil {
		t.Fatal(err)
	}
	db := e2e.StartPostgres(t, "unix_socket_directories="+folder)
	dsn, err := url.Parse(db.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	dsn.RawQuery = url.Values{"host": {folder}, "port": {dsn.Port()}}.Encode()
	dsn.Host = ""
	p := e2e.Plan{Repair: repair.String(), Settings: e2e.StormSettings(t, dsn.String()), Spots: spots, Cluster: map[string]any{"mode": mode}}
	s := e2e.NewStorm(t, p.Start(t), db, repair)

	for began := time.Now(); ; {
		for _, c := range disruptions {
			if mode == "interest" && !c.interest && e2e.Soak() == 0 {
				continue
			}
			if !t.Run(c.name, func(t *testing.T) {
				s.StartLoad(t)
				s.AwaitOperations(t, 50)
				c.happen(t, s, net)
				s.EndLoad(t) // before the repair: clients must catch up without any further change
				e2e.LosePackets(t, net, nil)
				s.Settle(t, time.Now())
				for _, n := range s.Nodes {
					e2e.AwaitStreams(t, n, 2)
				}
				t.Log("so far:", s.Ledger)
			}) {
				return
			}
		}
		if time.Since(began) > e2e.Soak() {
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
			if name != "interest" { // TestClusterFaults has the default mode
				e2e.SkipIfShort(t)
			}
			t.Parallel()
			testLateNetwork(t, cluster)
		})
	}
}

func testLateNetwork(t *testing.T, cluster map[string]any) {
	const repair = 2 * time.Second
	faults := netproxy.Faults{Delay: 20 * time.Millisecond, Reorder: 0.3, Duplicate: 0.2}
	db := e2e.StartPostgres(t)
	p := e2e.Plan{Repair: repair.String(), Settings: e2e.StormSettings(t, db.URL("postgres")), Spots: e2e.LoopbackSpots(t, 3), Cluster: cluster}
	for i := range p.Spots {
		s := &p.Spots[i]
		s.ViaGossip, s.ViaStream = through(t, s.Gossip, faults), through(t, s.Stream, faults)
	}
	s := e2e.NewStorm(t, p.Start(t), db, repair)
	for began := time.Now(); ; {
		s.StartLoad(t)
		s.AwaitOperations(t, 700)
		s.EndLoad(t)
		s.Settle(t, time.Now())
		if t.Failed() || time.Since(began) > e2e.Soak() {
			break
		}
	}
	t.Log("so far:", s.Ledger)
}

// through starts a proxy to an address, and returns the address of the proxy.
func through(t *testing.T, to string, f netproxy.Faults) string {
	t.Helper()
	r, err := netproxy.Listen("127.0.0.9", to, f)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	return r.Addr()
}
