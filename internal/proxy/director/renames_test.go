package director

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func poolNamed(name string) Pool { return Pool{Name: name, Servers: []string{"a", "b"}} }

func mustDecide(t *testing.T, ds *Decisions, key, value string) {
	t.Helper()
	if _, err := ds.decide(Decision{Key: key, Value: value}); err != nil {
		t.Fatal(err)
	}
	synctest.Sleep(time.Second)
}

func wantDecided(t *testing.T, ds *Decisions, key, want string) {
	t.Helper()
	if got := ds.Get(key); got != want {
		t.Errorf("%s: got %q, want %q", key, got, want)
	}
}

// TestDecisionsFollowAddress renames a pool node by node.
func TestDecisionsFollowAddress(t *testing.T) {
	for prefix, value := range map[string]string{State: Draining, Weight: "0"} {
		synctest.Test(t, func(t *testing.T) {
			first, second := newDecisions(t, ""), newDecisions(t, "")
			first.setPools([]Pool{poolNamed("old")})
			second.setPools([]Pool{poolNamed("old")})
			mustDecide(t, first, prefix+"old/a", value)

			first.setPools([]Pool{poolNamed("new")})
			wantDecided(t, first, prefix+"new/a", value)
			wantDecided(t, first, prefix+"new/b", "")

			mustDecide(t, second, prefix+"old/b", value)
			first.merge(second.all())
			wantDecided(t, first, prefix+"new/b", value)

			mustDecide(t, first, prefix+"new/a", "")
			second.merge(first.all())
			wantDecided(t, second, prefix+"old/a", "")
			if first.digest() != second.digest() {
				t.Errorf("the nodes differ: %v and %v", first.all(), second.all())
			}

			synctest.Sleep(2 * keepWithdrawn)
			restarted := newDecisions(t, "")
			restarted.merge(first.all())
			restarted.setPools([]Pool{poolNamed("new")})
			wantDecided(t, restarted, prefix+"new/a", "")
			wantDecided(t, restarted, prefix+"new/b", value)
		})
	}
}

func TestPoolsThatShareServersStayIndependent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ds := newDecisions(t, "")
		mustDecide(t, ds, State+"former/a", "")
		ds.setPools([]Pool{poolNamed("one"), poolNamed("two")})
		mustDecide(t, ds, State+"one/a", Down)
		mustDecide(t, ds, State+"one/b", Down)
		wantDecided(t, ds, State+"two/a", "")
		wantDecided(t, ds, State+"two/b", "")
	})
}

func TestMovesAfterRename(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ds := newDecisions(t, "")
		ds.setPools([]Pool{poolNamed("new"), {Name: "single"}})
		for user, target := range map[string]string{
			"ada":              "old/a",
			"bob":              "old",
			"eve":              "old/c",
			"joe":              "single",
			"kim":              "",
			"old/@example.org": "old/c",
		} {
			mustDecide(t, ds, Moved+user, target)
		}
		if got := ds.moveFor("new", "ada"); got != "new/a" {
			t.Errorf("a move to a server leads to %q", got)
		}
		missing := ds.movesToMissing()
		slices.Sort(missing["old"])
		if !maps.EqualFunc(missing, map[string][]string{"old": {"ada", "bob", "eve"}}, slices.Equal) {
			t.Errorf("moves to missing backends: %v", missing)
		}
	})
}
