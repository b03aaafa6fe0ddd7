//go:build unix

package migration

import (
	"os"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
)

// firstWithMigrations is release 0.7.0.
const firstWithMigrations = "984677b3"

// TestUpgradeAndRollback: 0.7.0 finishes one migration and begins another. No node of any release then
// serves a migrated user at the source.
func TestUpgradeAndRollback(t *testing.T) {
	t.Parallel()
	released := e2e.BuildRelease(t, firstWithMigrations)
	previous := e2e.BuildRelease(t, e2e.PreviousRelease)
	names := userNames(2)
	l := startDefaultLab(t, 2, names, nil)
	early, late := newUser(t, l.nodes, names[0], 5), newUser(t, l.nodes, names[1], 5)
	restart := func(binaries ...string) {
		t.Helper()
		for _, n := range l.nodes {
			e2e.Must(t, n.Close())
		}
		for i, n := range l.nodes {
			n.Binary = binaries[i]
			e2e.Must(t, n.Start(t.Context()))
		}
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

	restart(released, released)
	l.migrate(t, "new", early.name)
	l.wantRefusal(t, "exit status 1", "new", late.name, "--copy", "false")
	restart(e2e.Binary, previous)
	verify()
	l.migrate(t, "new", late.name)
	verify()
	restart(previous, e2e.Binary)
	verify()

	second := l.nodes[1]
	e2e.Must(t, second.Close())
	second.Binary = released
	if out, err := second.Run(t.Context(), "", "serve"); err == nil || !strings.Contains(out+err.Error(), "is a directory") {
		t.Fatalf("got %q and %v, want that 0.7.0 refuses to start", out, err)
	}

	// The changelog's steps. The first table that matches counts, and "new" is the first.
	for _, n := range l.nodes {
		text, err := os.ReadFile(n.ConfigFile)
		e2e.Must(t, err)
		routed := strings.Replace(string(text), "*@new.example.org", early.name+`", "`+late.name, 1)
		e2e.Must(t, os.WriteFile(n.ConfigFile, []byte(routed), 0o600))
	}
	restart(e2e.Binary, e2e.Binary)
	list := e2e.WriteFile(t, l.dir, "users", early.name+"\n"+late.name+"\n")
	e2e.Administer(t, l.nodes[0], "", "upstream", "move", "--back", "--user-list", list)
	restart(released, released)
	verify()
}
