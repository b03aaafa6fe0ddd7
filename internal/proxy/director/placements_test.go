package director

import (
	"crypto/sha256"
	"encoding/json"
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

// releasedRecord returns a decision of 0.7.0 on ada.
func releasedRecord(value string, m placement.Migration) Decision {
	return Decision{Key: Moved + "ada", Value: value, At: time.Now().UTC(), By: "n1", Migration: m}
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
		if got := late.Uninformed(); got != nil {
			t.Errorf("got the uninformed nodes %q, want none", got)
		}
	})
}

// TestMoveKeepsPlacement moves a migrated user within the pool, and undoes the move.
func TestMoveKeepsPlacement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		d := mustNew(t, Options{Settings: Settings{Lease: lease}})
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

func TestMoveKeepsReleasedRecord(t *testing.T) {
	copying := placement.Migration{State: placement.Copying, From: "pool", To: "new"}
	for _, c := range []struct {
		record Decision
		move   string
		keeps  bool
	}{
		{releasedRecord("pool", done), "pool/a", true},
		{releasedRecord("", copying), "pool/a", true},
		{releasedRecord("pool", done), "old", false},
		{releasedRecord("pool", done), "", false},
		{releasedRecord("", copying), "new", false},
	} {
		here, other := newDecisions(t, ""), newDecisions(t, "")
		here.merge([]Decision{c.record})
		other.merge([]Decision{c.record})
		_, err := here.decide(Decision{Key: c.record.Key, Value: c.move})
		must(t, err)
		byReleased := Decision{Key: c.record.Key, Value: c.move, At: c.record.At.Add(time.Second)}
		other.merge([]Decision{byReleased})
		for _, ds := range []*Decisions{here, other} {
			got := FindPlacement(placement.New(), ds, "ada")
			if (got.Migration == c.record.Migration) != c.keeps {
				t.Errorf("%+v, moved to %q: got %+v", c.record, c.move, got)
			}
		}
		if corrects := other.decision(c.record.Key).replaces(byReleased); corrects != c.keeps {
			t.Errorf("%+v, moved to %q: got a correction for 0.7.0: %t", c.record, c.move, corrects)
		}
	}
}

func TestRestartAbortsReleasedSwitch(t *testing.T) {
	for node, want := range map[string]string{"n1": placement.Copying, "n2": placement.Switching} {
		ds := newDecisions(t, "")
		ds.merge([]Decision{releasedRecord("old", placement.Migration{State: placement.Switching})})
		ds.abortSwitches(node)
		if got := ds.decision(Moved + "ada"); got.Migration.State != want || got.Value != "old" {
			t.Errorf("after the restart of %s: got %+v, want %s", node, got, want)
		}
	}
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

// TestReleasedNodeLearnsPlacements: such a node may join with an empty data directory.
func TestReleasedNodeLearnsPlacements(t *testing.T) {
	d := mustNew(t, Options{Settings: Settings{Lease: lease}})
	_, err := d.Place(t.Context(), placement.Record{User: "ada", Place: "pool", Names: []string{"lovelace"}, Migration: done})
	must(t, err)
	answer, err := d.answerDigest(make([]byte, sha256.Size))
	must(t, err)
	var list []Decision
	must(t, json.Unmarshal(answer, &list))
	if len(list) != 1 || list[0].Key != Moved+"ada" || list[0].Value != "pool" || list[0].Migration != done {
		t.Fatalf("got %+v, want the record as a decision", list)
	}

	// The decision comes back, and neither replaces the record nor outlives it.
	missed, err := d.merge(changes{Decisions: list})
	if got := d.PlacementOf("lovelace"); err != nil || missed != nil || got.User != "ada" || len(d.Placements()) != 1 {
		t.Errorf("got %+v, the missed switches %v and %v", got, missed, err)
	}
	_, err = d.Drop(t.Context(), []string{"ada"})
	must(t, err)
	if got := d.PlacementOf("ada"); got.User != "" || d.Decided(Moved+"ada") != "" {
		t.Errorf("after the drop: got %+v", got)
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
