package director

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

var done = placement.Migration{State: placement.Done, From: "old", To: "pool"}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestNodesLearnPlacements: a node that was away learns all records, and misses no switch.
func TestNodesLearnPlacements(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, n *network) {
		nodes := n.startAll("n1", "n2")
		for i := range 100 {
			_, err := nodes[i%2].Place(t.Context(), placement.Record{User: fmt.Sprint("user", i), Place: "pool", Switch: "1", Migration: done})
			must(t, err)
		}
		_, err := nodes[0].Drop(t.Context(), []string{"user1"})
		must(t, err)
		n.configure("n3", voters("n1", "n2"))
		late := n.start("n3")
		time.Sleep(lease)
		for _, d := range append(nodes, late) {
			if got := len(d.Placements()); got != 99 || d.PlacementOf("user1").Place != "" {
				t.Errorf("%s has %d records, want 99 without the dropped one", d.self, got)
			}
		}
	})
}

// TestMoveKeepsPlacement moves a migrated user within the pool, and undoes the move.
func TestMoveKeepsPlacement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		d := mustNew(t, Options{Lease: lease})
		decide := func(value string) {
			time.Sleep(time.Second)
			_, err := d.Decide(t.Context(), Moved+"ada", value)
			must(t, err)
		}
		want := func(place placement.Place) {
			t.Helper()
			if got := d.PlacementOf("ada"); got.Place != place || got.Migration != done {
				t.Errorf("got %+v, want the migration and %s", got, place)
			}
		}
		decide("pool/b")
		_, err := d.Place(t.Context(), placement.Record{User: "ada", Place: "pool/a", Migration: done})
		must(t, err)
		want("pool/a")
		decide("pool/c")
		want("pool/c")
		decide("")
		want("pool/a")
		decide("old")
		want("pool/a")
	})
}

func TestUnsavedDecisionDoesNotCount(t *testing.T) {
	ds := newDecisions(t, filepath.Join(t.TempDir(), "missing", "servers.json"))
	_, err := ds.decide(Decision{Key: Moved + "ada", Value: "pool"})
	if got := ds.Get(Moved + "ada"); err == nil || got != "" {
		t.Errorf("got %q and %v, want no decision and an error", got, err)
	}
}

func TestMovesLeaveRoomForServers(t *testing.T) {
	ds := newDecisions(t, "")
	moves := make([]Decision, maxMoves)
	for i := range moves {
		moves[i] = Decision{Key: fmt.Sprint(Moved, i), At: time.Now()}
	}
	ds.merge(moves)
	for key, fits := range map[string]bool{State + "pool/a": true, Moved + "0": true, Moved + "ada": false} {
		if _, err := ds.decide(Decision{Key: key, Value: "x"}); (err == nil) != fits {
			t.Errorf("%s: got %v, want success: %t", key, err, fits)
		}
	}
}

// TestCrashWhileFileChangesForm: the decisions survive a crash between the two renamings.
func TestCrashWhileFileChangesForm(t *testing.T) {
	path := filepath.Join(t.TempDir(), "servers.json")
	ds := newDecisions(t, path)
	want, err := ds.decide(Decision{Key: State + "pool/a", Value: Down})
	must(t, err)
	for _, block := range []bool{true, false} {
		must(t, ds.blockRollback(block))
		must(t, os.Rename(path, path+nextSuffix))
		ds = newDecisions(t, path)
		if !slices.Equal(ds.all(), want) || ds.file.inFolder != block {
			t.Errorf("got %+v, in a folder: %t; want %+v and %t", ds.all(), ds.file.inFolder, want, block)
		}
	}
}
