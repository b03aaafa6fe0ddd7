package director

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func mustDecide(t *testing.T, ds *Decisions, node, value, state string) Decision {
	t.Helper()
	d, err := ds.decide(Decision{Key: Moved + "ada", Value: value, By: node, Migration: Migration{State: state}})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func mustOpen(t *testing.T, file string) *Decisions {
	t.Helper()
	ds, err := OpenDecisions(file)
	if err != nil {
		t.Fatal(err)
	}
	return ds
}

// TestRestartAbortsOwnSwitch: only the coordinator may abort, and never against a later decision.
func TestRestartAbortsOwnSwitch(t *testing.T) {
	file := filepath.Join(t.TempDir(), "servers.json")
	switching := mustDecide(t, mustOpen(t, file), "n1", "old", Switching)
	other := mustOpen(t, "")
	other.merge([]Decision{switching})
	other.abortSwitches("n2")
	if got := other.On("ada"); got != switching {
		t.Errorf("after the restart of another node: got %+v, want %+v", got, switching)
	}
	done := mustDecide(t, other, "n2", Local, Done) // while n1 is away

	restarted := mustOpen(t, file)
	restarted.abortSwitches("n1")
	if got := restarted.On("ada"); got.Migration.State != Copying || got.Value != "old" || !got.replaces(switching) {
		t.Errorf("after the coordinator's restart: got %+v, want a later decision for the old route", got)
	}
	if got := restarted.missedSwitches(other.all()); !slices.Equal(got, []string{"ada"}) {
		t.Errorf("got the missed switches %q, want ada", got)
	}
	restarted.merge(other.all())
	if got := restarted.On("ada"); got != done {
		t.Errorf("got %+v, want %+v", got, done)
	}
	if got := restarted.missedSwitches(other.all()); got != nil {
		t.Errorf("got the missed switches %q again, want none", got)
	}
}

func TestUnsavedDecisionDoesNotCount(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	ds := mustOpen(t, filepath.Join(dir, "servers.json"))
	switching := mustDecide(t, ds, "n1", "", Switching)
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	_, err := ds.decide(Decision{Key: Moved + "ada", Value: Local})
	if got := ds.On("ada"); err == nil || got != switching {
		t.Errorf("got %+v and %v, want the earlier decision and an error", got, err)
	}
}
