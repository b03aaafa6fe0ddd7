//go:build unix

package releases

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/pgtest"
	"github.com/starling-mail/starling/e2e/testhost"
)

// TestClusterUpgrade upgrades a cluster under load. The later version changes the schema of the
// database, and its events have a new field and a new kind. First one node is upgraded, and one of
// the two old nodes is killed and started again. Then the others are upgraded, one after the other.
// Old nodes must skip and count unknown data, clients must show the right mailbox, and no
// acknowledged change may be lost (P8, P9). The later version first writes MessagePack, and then
// JSON.
func TestClusterUpgrade(t *testing.T) {
	e2e.SkipIfShort(t)
	t.Parallel()
	const repair = 2 * time.Second
	next := buildNext(t)
	db := e2e.StartPostgres(t)
	p := e2e.Plan{Repair: repair.String(), Settings: e2e.StormSettings(t, db.URL("postgres")), Spots: e2e.LoopbackSpots(t, 3)}
	var monitors []string
	for i := range p.Spots {
		addr, err := testhost.FreeAddr()
		if err != nil {
			t.Fatal(err)
		}
		monitors = append(monitors, addr)
		p.Spots[i].Settings = node.Settings{"admin": {"listen": addr}}
	}
	s := e2e.NewStorm(t, p.Start(t), db, repair)

	s.StartLoad(t)
	schema := newestSchema(t, db)
	restart := func(n *node.Node) {
		t.Helper()
		if err := n.Close(); err != nil {
			t.Errorf("stop: %v", err)
		}
		if err := n.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		e2e.AwaitStreams(t, n, 2)
	}
	s.Nodes[2].Binary = next
	restart(s.Nodes[2])
	if now := newestSchema(t, db); now <= schema {
		t.Errorf("the later version has not changed the schema %d", schema)
	}
	subscribe(t, s.Nodes[2])
	s.AwaitOperations(t, 300)
	s.EndLoad(t)
	s.Settle(t, time.Now())
	for i := range 2 {
		passedOver(t, monitors[i], "n3")
	}

	s.StartLoad(t)
	s.Nodes[0].Kill()
	if err := s.Nodes[0].Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	e2e.AwaitStreams(t, s.Nodes[0], 2)
	s.AwaitOperations(t, 100)
	for i, n := range s.Nodes {
		readsFeed(t, n)
		n.Binary = next
		useJSON(t, n)
		restart(n)
		for _, n := range s.Nodes {
			e2e.AwaitStreams(t, n, 2)
		}
		s.AwaitOperations(t, 100)
		if i == 0 {
			subscribe(t, n)
			passedOver(t, monitors[1], "n1")
		}
	}
	s.EndLoad(t)
	s.Settle(t, time.Now())
	t.Log("so far:", s.Ledger)
}

// newestSchema returns the version of the database's schema.
func newestSchema(t *testing.T, db *pgtest.Server) (version int) {
	t.Helper()
	c, err := pgx.Connect(t.Context(), db.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(context.Background())
	if err := c.QueryRow(t.Context(), `SELECT max(version_id) FROM goose_db_version`).Scan(&version); err != nil {
		t.Fatal(err)
	}
	return version
}

// buildNext builds an imapd that other nodes see as a later version.
func buildNext(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "imapd-next")
	next := testhost.Program{Package: testhost.Imapd, Flags: []string{"-tags", "starling_nextversion"}}
	e2e.Must(t, next.Build(t.Context(), path))
	return path
}

// subscribe subscribes to a mailbox. A later version announces this with a new kind of event.
func subscribe(t *testing.T, n *node.Node) {
	t.Helper()
	c := e2e.Login(t, n, nil)
	defer c.Close()
	if err := c.Subscribe(fmt.Sprint("box ", time.Now().UnixNano())).Wait(); err != nil {
		t.Fatalf("SUBSCRIBE: %v", err)
	}
}

// passedOver waits until a node has counted unknown events and fields from the node peer.
func passedOver(t *testing.T, monitor, peer string) {
	t.Helper()
	e2e.Within(t, e2e.Soon, "unknown events and fields of "+peer+" are counted", func() bool {
		_, metrics := e2e.HTTPGet(t, "http://"+monitor+"/metrics")
		for _, name := range []string{"unknown", "trailing"} {
			m := regexp.MustCompile(`(?m)^starling_lane_` + name + `_total\{peer="` + peer + `"\} (\d+)`).FindStringSubmatch(metrics)
			if m == nil {
				return false
			}
			if n, err := strconv.Atoi(m[1]); err != nil || n == 0 {
				return false
			}
		}
		return true
	})
}

// readsFeed checks that a node can read events of all versions in the store's feed.
func readsFeed(t *testing.T, n *node.Node) {
	t.Helper()
	if log := n.Log(); strings.Contains(log, "cannot read the feed") {
		t.Error("a node could not read the feed of another version")
	}
}

// useJSON makes a node encode its events as JSON after its next start.
func useJSON(t *testing.T, n *node.Node) {
	t.Helper()
	b, err := os.ReadFile(n.ConfigFile)
	if err != nil {
		t.Fatal(err)
	}
	before, after, found := strings.Cut(string(b), "[cluster]\n")
	if !found {
		t.Fatalf("no [cluster] in\n%s", b)
	}
	if err := os.WriteFile(n.ConfigFile, []byte(before+"[cluster]\ncodec = 'json'\n"+after), 0o600); err != nil {
		t.Fatal(err)
	}
}
