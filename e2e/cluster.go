//go:build unix

package e2e

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/pgtest"
	"github.com/starling-mail/starling/e2e/testhost"
)

// StartCluster starts nodes with a new PostgreSQL database. Each node has its own loopback
// addresses. It returns when all nodes have streams to each other.
func StartCluster(t *testing.T, size int, repair string) []*node.Node {
	t.Helper()
	return StartNodes(t, size, repair, OnPostgres(t))
}

// OnPostgres returns settings for a store in a new PostgreSQL database.
func OnPostgres(t *testing.T) node.Settings {
	t.Helper()
	return node.Settings{"store": {"kind": "postgres", "postgres": map[string]any{
		"dsn": StartPostgres(t).URL("postgres"), "connections": 4, "blobs": filepath.Join(t.TempDir(), "blobs"),
	}}}
}

// StartNodes is like StartCluster, but with the store that settings describes.
func StartNodes(t *testing.T, size int, repair string, settings node.Settings) []*node.Node {
	t.Helper()
	p := Plan{Repair: repair, Spots: LoopbackSpots(t, size), Settings: settings}
	return p.Start(t)
}

// AwaitStreams waits until a node has streams in both directions with the given number of other
// nodes, and knows no other members.
func AwaitStreams(t *testing.T, n *node.Node, others int) {
	t.Helper()
	var out string
	Within(t, Soon, "streams between the nodes", func() bool {
		var err error
		if out, err = n.Run(t.Context(), "", "cluster", "members"); err != nil {
			t.Fatal(err)
		}
		lines := strings.Split(strings.TrimSpace(out), "\n")
		return strings.Count(out, "out+in") == others && len(lines) == others+3 // heading, this node, last line
	})
}

// A Plan describes a cluster to start.
type Plan struct {
	Repair   string // repair_interval
	Spots    []Spot
	Settings node.Settings  // for all nodes; at least the store
	Cluster  map[string]any // further keys of [cluster] for all nodes; with "lanes", start does not wait for streams
	OwnKeys  bool           // each node has its own key file
	Keys     string         // path of the key file, set by start
}

// A Spot describes one node of a plan: its host and its addresses.
type Spot struct {
	Name           string     // "": n1, n2, ... by position in the plan
	Host           *node.Host // nil: this machine
	Binary         string     // "": the tested binary
	Gossip, Stream string     // addresses to listen on
	ViaGossip      string     // addresses announced to the other nodes, if they differ
	ViaStream      string
	Settings       node.Settings // further settings for this node
}

// StartPostgres starts a new PostgreSQL server and stops it at the end of the test.
func StartPostgres(t *testing.T, settings ...string) *pgtest.Server {
	t.Helper()
	db, err := pgtest.Start(settings...)
	if errors.Is(err, pgtest.ErrMissing) && !Strict() {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := db.Close(); err != nil {
			t.Errorf("PostgreSQL: %v", err)
		}
	})
	return db
}

// racingSpots is LoopbackSpots for nodes that run racingBinary.
func racingSpots(t *testing.T, size int) []Spot {
	t.Helper()
	spots := LoopbackSpots(t, size)
	for i := range spots {
		spots[i].Binary = racingBinary(t)
	}
	return spots
}

// LoopbackSpots returns spots for nodes on this machine, each with its own loopback addresses.
func LoopbackSpots(t *testing.T, size int) []Spot {
	t.Helper()
	var spots []Spot
	for i := range size {
		spots = append(spots, Spot{Gossip: FreeOn(t, i+2), Stream: FreeOn(t, i+2)})
	}
	return spots
}

// FreeOn returns a free address on 127.0.0.host.
func FreeOn(t *testing.T, host int) string {
	t.Helper()
	addr, err := testhost.FreeAddrOf(fmt.Sprintf("127.0.0.%d", host))
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

// Start starts the nodes and returns when all have streams to each other. If the nodes have a
// store, it also adds the test's user.
func (p *Plan) Start(t *testing.T) []*node.Node {
	t.Helper()
	p.Keys = WriteFile(t, t.TempDir(), "cluster.keys", Run(t, Binary, "cluster", "keys", "new"))
	var nodes []*node.Node
	for i := range p.Spots {
		n := p.Node(t, i)
		Serve(t, n)
		nodes = append(nodes, n)
	}
	if nodes[0].HasStore {
		if err := nodes[0].AddUser(t.Context(), User, Password); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range nodes {
		if p.Cluster["lanes"] == nil {
			AwaitStreams(t, n, len(nodes)-1)
		}
	}
	return nodes
}

// Node prepares the node of one spot.
func (p *Plan) Node(t *testing.T, i int) *node.Node {
	t.Helper()
	s := p.Spots[i]
	if s.Name == "" {
		s.Name = fmt.Sprint("n", i+1)
	}
	if s.Binary == "" {
		s.Binary = Binary
	}
	var join []string
	for _, s := range p.Spots {
		if s.ViaGossip != "" {
			join = append(join, s.ViaGossip)
		} else {
			join = append(join, s.Gossip)
		}
	}
	keys := p.Keys
	if p.OwnKeys {
		key, err := os.ReadFile(keys)
		if err != nil {
			t.Fatal(err)
		}
		keys = WriteFile(t, t.TempDir(), "cluster.keys", string(key))
	}
	cluster := map[string]any{
		"enabled": true, "name": s.Name, "keys_file": keys, "gossip": s.Gossip, "stream": s.Stream,
		"join": join, "profile": "local", "repair_interval": p.Repair,
	}
	for key, value := range map[string]string{"advertise_gossip": s.ViaGossip, "advertise_stream": s.ViaStream} {
		if value != "" {
			cluster[key] = value
		}
	}
	maps.Copy(cluster, p.Cluster)
	settings := maps.Clone(p.Settings)
	settings["cluster"] = cluster
	maps.Copy(settings, s.Settings)
	var n *node.Node
	var err error
	if s.Host != nil {
		n, err = node.NewAt(*s.Host, s.Binary, t.TempDir(), settings)
	} else {
		n, err = node.New(s.Binary, t.TempDir(), settings)
	}
	if err != nil {
		t.Fatal(err)
	}
	return n
}
