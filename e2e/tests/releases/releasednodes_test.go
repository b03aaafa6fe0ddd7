//go:build unix

package releases

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
)

// firstWithStatus is the first release whose nodes report their problems to other nodes.
const firstWithStatus = "25381ea7"

// TestReleasedNodes upgrades one of two nodes of each released version, while clients of both change
// the same mailboxes. Then the old node is killed and starts again with the new schema, the upgraded
// node returns to the old version, and at last both are upgraded. Clients must always show the right
// mailboxes, and no acknowledged change may be lost (P8).
func TestReleasedNodes(t *testing.T) {
	t.Parallel()
	for _, commit := range e2e.Releases {
		t.Run(commit, func(t *testing.T) {
			const repair = 2 * time.Second
			old := e2e.BuildRelease(t, commit)
			db := e2e.StartPostgres(t)
			p := e2e.Plan{Repair: repair.String(), Settings: e2e.StormSettings(t, db.URL("postgres")), Spots: e2e.LoopbackSpots(t, 2)}
			for i := range p.Spots {
				p.Spots[i].Binary = old
			}
			s := e2e.NewStorm(t, p.Start(t), db, repair)
			if commit != e2e.Releases[0] { // the first release knows no shared quotas; later ones must keep the sums right
				if _, err := s.Nodes[0].Run(t.Context(), "", "quota", "set", "@all", "--storage", "1TiB", "--add", e2e.User); err != nil {
					t.Fatal(err)
				}
			}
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
			reportsStatus := slices.Index(e2e.Releases, commit) >= slices.Index(e2e.Releases, firstWithStatus)
			if outdated := err != nil && strings.Contains(out, "Node n1 "); outdated == reportsStatus {
				t.Errorf("the status beside an old node: %v\n%s", err, out)
			}
			checkUnlock(t, s.Nodes[1], commit)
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
		})
	}
}

// checkUnlock checks that a new node reports n1 if its release cannot lift a throttle.
func checkUnlock(t *testing.T, n *node.Node, commit string) {
	t.Helper()
	const lastWithoutUnlock = "2f0c82ee"
	tooOld := slices.Index(e2e.Releases, commit) <= slices.Index(e2e.Releases, lastWithoutUnlock)
	out, err := n.Run(t.Context(), "", "auth", "unlock", e2e.User)
	reported := err != nil && strings.Contains(out+err.Error(), "could not lift the throttle on n1:")
	if reported != tooOld {
		t.Errorf("auth unlock beside an old node: %v\n%s", err, out)
	}
}
