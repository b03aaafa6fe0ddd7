//go:build unix

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

// awaitStatus waits until the status of each node is OK and counts all nodes.
func awaitStatus(t *testing.T, nodes []*node.Node) {
	t.Helper()
	for _, n := range nodes {
		e2e.Within(t, e2e.Soon, "a good status of all nodes", func() bool {
			out, err := n.Run(t.Context(), "", "status")
			return err == nil && strings.Contains(out, fmt.Sprintf("on %d nodes", len(nodes)))
		})
	}
}

// kickElsewhere checks that who and kick on a node reach a client of n2.
func kickElsewhere(t *testing.T, n *node.Node, client *e2e.RawConn) {
	t.Helper()
	e2e.WantOutput(t, e2e.Administer(t, n, "", "who"), "n2")
	e2e.Administer(t, n, "", "kick", e2e.User)
	client.Hear(t, "* BYE", "")
}

// TestGossipAlone shows that events, hints of deliveries and commands need only the gossip port.
// Neither polls nor the feed can help here.
func TestGossipAlone(t *testing.T) {
	t.Parallel()
	gossipAlone := map[string]any{"lanes": []string{"broadcast"}}

	t.Run("PostgreSQL", func(t *testing.T) {
		p := e2e.Plan{Repair: "1h", Spots: e2e.LoopbackSpots(t, 2), Settings: e2e.OnPostgres(t), Cluster: gossipAlone}
		nodes := p.Start(t)
		awaitStatus(t, nodes)
		client := e2e.Idling(t, nodes[1], true)
		e2e.DeliverAt(t, nodes[0].LMTP, e2e.User, e2e.Mail("delivered"))
		client.Hear(t, "* 1 EXISTS", "")
		kickElsewhere(t, nodes[0], client)
	})

	t.Run("proxy", func(t *testing.T) {
		d := e2e.StartDovecot(t, dovecot.Config{Services: true}, "ada")
		upstream := map[string]any{"idle": false, "lmtp": d.LMTP}
		p := e2e.FolderPlan(t, 2, d.IMAP, upstream, map[string]any{"poll_min": "1h", "poll_max": "1h"})
		p.Cluster = gossipAlone
		lmtp := e2e.FreeOn(t, 1)
		p.Spots[0].Settings = node.Settings{"listen": {"lmtp": lmtp}}
		nodes := p.Start(t)
		awaitStatus(t, nodes)
		client := e2e.IdleInFolders(t, nodes[1:], []string{"INBOX"})[0]
		e2e.DeliverAt(t, lmtp, e2e.User, e2e.Mail("delivered"))
		client.Hear(t, "* 1 EXISTS", "")
		kickElsewhere(t, nodes[0], client)
	})
}

// TestCommandsNameMissingNodes: a node that is no member any more may still serve clients.
func TestCommandsNameMissingNodes(t *testing.T) {
	t.Parallel()
	nodes := e2e.StartCluster(t, 2, "2s")
	nodes[1].Kill()
	var status string
	e2e.Within(t, e2e.Soon, "the loss of n2", func() bool {
		status, _ = nodes[0].Run(t.Context(), "", "status")
		return strings.Contains(status, "Node n2 is missing") && !strings.Contains(status, "Node n2 does not answer")
	})
	for _, command := range [][]string{{"who"}, {"who", e2e.User}, {"kick", e2e.User}} {
		out, err := nodes[0].Run(t.Context(), "", command...)
		if got := fmt.Sprint(out, err); err == nil || !strings.Contains(got, "no answer from n2") {
			t.Errorf("%s: got %q, want a failure that names n2", command, got)
		}
	}
}

// TestNodeOnCopiedDatabase shows that clients never see the changes of a node that has joined the
// cluster with a copy of its database.
func TestNodeOnCopiedDatabase(t *testing.T) {
	t.Parallel()
	db := e2e.StartPostgres(t)
	settings := func(database, blobs string) node.Settings {
		postgres := map[string]any{"dsn": db.URL(database), "connections": 4, "blobs": blobs}
		return node.Settings{"store": {"kind": "postgres", "postgres": postgres}}
	}
	create := func(args ...string) {
		t.Helper()
		if out, err := db.Tool("createdb", args...).CombinedOutput(); err != nil {
			t.Fatalf("createdb: %v\n%s", err, out)
		}
	}
	blobs, copiedBlobs := filepath.Join(t.TempDir(), "blobs"), filepath.Join(t.TempDir(), "blobs")
	create("production")
	p := e2e.Plan{Repair: "1h", Spots: e2e.LoopbackSpots(t, 1), Settings: settings("production", blobs)}
	production := p.Start(t)[0]
	e2e.DeliverAt(t, production.LMTP, e2e.User, e2e.Mail("precious"))
	e2e.Must(t, production.Close())
	create("--template", "production", "trial")
	e2e.Must(t, os.CopyFS(copiedBlobs, os.DirFS(blobs)))
	e2e.Must(t, production.Start(t.Context()))

	p.Spots = append(p.Spots, e2e.Spot{Gossip: e2e.FreeOn(t, 3), Stream: e2e.FreeOn(t, 3), Settings: settings("trial", copiedBlobs)})
	trial := p.Node(t, 1)
	e2e.Serve(t, trial)
	e2e.AwaitStreams(t, trial, 1)
	client := e2e.Idling(t, production, true)
	tester := e2e.Login(t, trial, nil)
	e2e.Select(t, tester, "INBOX")
	e2e.Expunge(t, tester, 1)
	e2e.AwaitStreams(t, production, 1)
	// The reply follows the events on the same stream.
	e2e.Administer(t, production, "", "who")

	e2e.DeliverAt(t, production.LMTP, e2e.User, e2e.Mail("next"))
	client.Expect(t, e2e.Soon, "* 2 EXISTS", "")
}
