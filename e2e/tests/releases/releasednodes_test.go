//go:build unix

package releases

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
)

// TestReleasedNodes upgrades one of two nodes of the previous release, while clients of both change
// the same mailboxes. Then the old node is killed and starts again with the new schema, the upgraded
// node returns to the old version, and at last both are upgraded. Clients must always show the right
// mailboxes, and no acknowledged change may be lost (P8).
func TestReleasedNodes(t *testing.T) {
	t.Parallel()
	const repair = 2 * time.Second
	old := e2e.BuildRelease(t, e2e.PreviousRelease)
	db := e2e.StartPostgres(t)
	p := e2e.Plan{Repair: repair.String(), Settings: e2e.StormSettings(t, db.URL("postgres")), Spots: e2e.LoopbackSpots(t, 2)}
	for i := range p.Spots {
		p.Spots[i].Binary = old
	}
	s := e2e.NewStorm(t, p.Start(t), db, repair)
	// Both releases must keep the sums of a shared quota right.
	e2e.Administer(t, s.Nodes[0], "", "quota", "set", "@all", "--storage", "1TiB", "--add", e2e.User)
	restart := func(n *node.Node, program string) {
		t.Helper()
		s.StartLoad(t)
		if err := n.Close(); err != nil {
			t.Errorf("stop: %v", err)
		}
		n.Binary = program
		if err := n.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		for _, n := range s.Nodes {
			e2e.AwaitStreams(t, n, 1)
		}
		s.AwaitOperations(t, 100)
		s.EndLoad(t)
		s.Settle(t, time.Now())
	}
	restart(s.Nodes[1], e2e.Binary)
	out, err := s.Nodes[1].Run(t.Context(), "", "status")
	if err != nil && strings.Contains(out, "Node n1 ") {
		t.Errorf("the status beside an old node: %v\n%s", err, out)
	}
	e2e.Administer(t, s.Nodes[1], "", "auth", "unlock", e2e.User)
	s.Nodes[0].Kill()
	if err := s.Nodes[0].Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	restart(s.Nodes[1], old)
	for _, n := range s.Nodes {
		restart(n, e2e.Binary)
		readsFeed(t, n)
	}
	if out, err := s.Nodes[0].Run(context.WithoutCancel(t.Context()), "", "check-store", "--deep"); err != nil {
		t.Errorf("check-store: %v\n%s", err, out)
	}
}
