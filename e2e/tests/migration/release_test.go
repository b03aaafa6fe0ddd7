//go:build unix

package migration

import (
	"os"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
)

// firstWithMigrations is release 0.7.0.
const firstWithMigrations = "984677b3"

// TestUpgradeAndRollback: no node of either release serves a migrated user at the source.
func TestUpgradeAndRollback(t *testing.T) {
	t.Parallel()
	released := e2e.BuildRelease(t, firstWithMigrations)
	names := userNames(2)
	l := startDefaultLab(t, 2, names, nil)
	early, late := newUser(t, l.nodes, names[0], 5), newUser(t, l.nodes, names[1], 5)
	restart := func(n *node.Node, binary string) {
		t.Helper()
		e2e.Must(t, n.Close())
		n.Binary = binary
		e2e.Must(t, n.Start(t.Context()))
		for _, n := range l.nodes {
			e2e.AwaitStreams(t, n, len(l.nodes)-1)
		}
	}
	verify := func() {
		t.Helper()
		for _, u := range []*user{early, late} {
			u.nodes = l.nodes
			for _, n := range l.nodes {
				e2e.Must(t, u.deliver(n))
			}
			u.verify(t)
		}
	}

	restart(l.nodes[0], released)
	restart(l.nodes[1], released)
	l.migrate(t, "local", early.name, "--allow-renames") // only the built-in store has UTF8=ACCEPT
	restart(l.nodes[1], e2e.Binary)
	l.wantRefusal(t, "upgrade all nodes", "new", late.name)
	verify()
	restart(l.nodes[1], released) // the records of 0.7.0 are no obstacle
	restart(l.nodes[0], e2e.Binary)
	l.wantRefusal(t, "upgrade it", "new", late.name)
	restart(l.nodes[1], e2e.Binary)
	l.migrate(t, "new", late.name)
	verify()

	// A node that is rolled back does not start. One with an empty data directory learns the records.
	second := l.nodes[1]
	e2e.Must(t, second.Close())
	second.Binary = released
	if out, err := second.Run(t.Context(), "", "serve"); err == nil || !strings.Contains(out+err.Error(), "is a directory") {
		t.Fatalf("got %q and %v, want that 0.7.0 refuses to start", out, err)
	}
	restart(second, e2e.Binary)
	l.nodes = append(l.nodes, l.addNode(t, released, nil))
	verify()
	e2e.Within(t, e2e.Soon, "the status names the old node", func() bool {
		out, _ := l.nodes[0].Run(t.Context(), "", "status") // it exits with an error for any problem
		return strings.Contains(out, "does not know all migrations")
	})

	// The guide's step. The first table that matches counts, and "new" is the first.
	for _, n := range l.nodes {
		text, err := os.ReadFile(n.ConfigFile)
		e2e.Must(t, err)
		routed := strings.Replace(string(text), "*@new.example.org", late.name, 1)
		e2e.Must(t, os.WriteFile(n.ConfigFile, []byte(routed), 0o600))
		restart(n, n.Binary)
	}
	list := e2e.WriteFile(t, l.dir, "users", late.name+"\n")
	e2e.Administer(t, l.nodes[0], "", "upstream", "move", "--back", "--user-list", list)
	restart(l.nodes[0], released)
	restart(l.nodes[1], released)
	verify()
}
