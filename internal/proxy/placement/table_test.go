package placement

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t testing.TB, path string) *Table {
	t.Helper()
	table, err := Open(path)
	must(t, err)
	t.Cleanup(func() { table.Close() })
	return table
}

func decide(t testing.TB, table *Table, r Record) Record {
	t.Helper()
	decided, err := table.Decide([]Record{r})
	must(t, err)
	return decided[0]
}

// TestOrderDoesNotMatter gives tables the same records in any order, and compares them with a simple model.
func TestOrderDoesNotMatter(t *testing.T) {
	for seed := range uint64(50) {
		r := rand.New(rand.NewPCG(seed, 0))
		var records []Record
		latest := map[string]Record{}
		for i := range 30 {
			record := Record{User: fmt.Sprint("user", r.IntN(6)), At: time.Unix(int64(i), 0).UTC()}
			if r.IntN(4) > 0 {
				record.Place = []Place{Local, "a", "b/1"}[r.IntN(3)]
				record.Names = []string{fmt.Sprint("alias", r.IntN(3))}
				record.Migration.State = []string{Copying, Switching, Done}[r.IntN(3)]
			}
			records = append(records, record)
			latest[record.User] = record
		}
		path := filepath.Join(t.TempDir(), "file")
		inOrder, shuffled := New(), open(t, path)
		inOrder.apply(records)
		r.Shuffle(len(records), func(i, j int) { records[i], records[j] = records[j], records[i] })
		_, err := shuffled.Merge(records)
		must(t, err)
		must(t, shuffled.Close())
		compacted := open(t, path)
		must(t, compacted.Close())
		for _, table := range []*Table{inOrder, shuffled, compacted, open(t, path)} {
			compareWithModel(t, table, latest)
			if table.Sums() != inOrder.Sums() {
				t.Errorf("seed %d: the sums differ", seed)
			}
		}
	}
}

func compareWithModel(t *testing.T, table *Table, latest map[string]Record) {
	t.Helper()
	owners := map[string]Record{}
	upstreams := map[string]int{}
	placed, unfinished := 0, 0
	for user, want := range latest {
		if got := table.Of(user); !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
		if want.Place == "" {
			continue
		}
		placed++
		if want.Migration.State != Done {
			unfinished++
		}
		upstreams[strings.TrimSuffix(string(want.Place), "/1")]++
		if want.At.After(owners[want.Names[0]].At) {
			owners[want.Names[0]] = want
		}
	}
	for _, alias := range []string{"alias0", "alias1", "alias2"} {
		if got := table.Find(alias); got.User != owners[alias].User {
			t.Errorf("%s: got the user %q, want %q", alias, got.User, owners[alias].User)
		}
	}
	got := fmt.Sprint(table.Placed(), len(table.Unfinished()), table.Upstreams())
	if want := fmt.Sprint(placed, unfinished, upstreams); got != want {
		t.Errorf("got the counts %s, want %s", got, want)
	}
}

// TestRestartAbortsOwnSwitch: only the coordinator may abort, and never against a later record.
func TestRestartAbortsOwnSwitch(t *testing.T) {
	coordinator, other := New(), New()
	switching := decide(t, coordinator, Record{User: "ada", Place: "old", By: "n1", Migration: Migration{State: Switching}})
	other.apply([]Record{switching})
	other.AbortSwitches("n2")
	if got := other.Of("ada"); got.Migration.State != Switching {
		t.Errorf("after the restart of another node: got %+v", got)
	}
	done := decide(t, other, Record{User: "ada", Place: "new", Switch: "1", By: "n2", Migration: Migration{State: Done}})

	coordinator.AbortSwitches("n1")
	if got := coordinator.Of("ada"); got.Migration.State != Copying || got.Place != "old" || !got.replaces(switching) {
		t.Errorf("after the coordinator's restart: got %+v, want a later record for the source", got)
	}
	for _, want := range []int{1, 0} {
		moved, err := coordinator.Merge([]Record{done})
		if err != nil || len(moved) != want || coordinator.Of("ada").Place != "new" {
			t.Errorf("got %+v and %v, want the target, and %d missed switches", moved, err, want)
		}
	}
}

func TestDecisionIsLaterThanClockOfOtherNode(t *testing.T) {
	table := New()
	table.apply([]Record{{User: "ada", Place: "old", At: time.Now().Add(time.Hour)}})
	decide(t, table, Record{User: "ada", Place: "new"})
	if got := table.Of("ada").Place; got != "new" {
		t.Errorf("got %s, want new", got)
	}
}

func TestUnsavedRecords(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	table := open(t, filepath.Join(dir, "file"))
	must(t, os.WriteFile(dir, nil, 0o600)) // so that the directory cannot be created
	if _, err := table.Decide([]Record{{User: "ada", Place: Local}}); err == nil || table.Placed() > 0 {
		t.Errorf("got %v and %d records, want that an unsaved decision does not count", err, table.Placed())
	}
	if _, err := table.Merge([]Record{{User: "bob", Place: Local, At: time.Now()}}); err == nil || table.Placed() != 1 {
		t.Errorf("got %v and %d records, want that the record of another node counts", err, table.Placed())
	}
	must(t, os.Remove(dir))
	_, err := table.Merge(nil)
	must(t, err)
	saved, err := Read(filepath.Join(dir, "file"))
	if err != nil || saved.Sums() != table.Sums() {
		t.Errorf("got %v, or a file that lacks the record", err)
	}
}

func TestDamagedFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	table := open(t, path)
	decide(t, table, Record{User: "ada", Place: Local})
	must(t, table.Close())
	text, err := os.ReadFile(path)
	must(t, err)

	must(t, os.WriteFile(path, slices.Concat(text, []byte(`{"user":"bo`)), 0o600))
	table = open(t, path)
	if got := table.DroppedLine(); got != `{"user":"bo` {
		t.Errorf("got the dropped line %q", got)
	}
	decide(t, table, Record{User: "bob", Place: Local})
	if saved, err := Read(path); err != nil || saved.Placed() != 2 {
		t.Errorf("after a crash within a line: got %v, or not both records", err)
	}

	must(t, os.WriteFile(path, slices.Concat(text, []byte("junk\n")), 0o600))
	if _, err := Read(path); err == nil || !strings.Contains(err.Error(), "line 3") {
		t.Errorf("got %v, want an error for line 3", err)
	}
}

func numbered(n int) []Record {
	records := make([]Record, n)
	for i := range records {
		user := fmt.Sprintf("user%06d@example.org", i)
		records[i] = Record{User: user, Place: "new", Names: []string{AccountName("old", "", user)}, Migration: Migration{Done, "old", "new"}}
	}
	return records
}

// TestChangeOnlyAppends: the bytes that a change writes do not depend on the number of records.
func TestChangeOnlyAppends(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	table := open(t, path)
	_, err := table.Decide(numbered(5000))
	must(t, err)
	before, err := os.Stat(path)
	must(t, err)
	decide(t, table, Record{User: "ada", Place: Local})
	after, err := os.Stat(path)
	must(t, err)
	if !os.SameFile(before, after) || after.Size()-before.Size() > 100 {
		t.Errorf("the file was replaced, or has grown by %d bytes", after.Size()-before.Size())
	}
}

func BenchmarkDecide(b *testing.B) {
	for _, earlier := range []int{0, 100_000} {
		b.Run(fmt.Sprint(earlier), func(b *testing.B) {
			table := open(b, filepath.Join(b.TempDir(), "file"))
			_, err := table.Decide(numbered(earlier))
			must(b, err)
			for b.Loop() {
				decide(b, table, Record{User: "ada", Place: Local})
			}
		})
	}
}

func TestCompleteFileDropsNothing(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	table := open(t, path)
	decide(t, table, Record{User: "ada", Place: Local})
	must(t, table.Close())
	if got := open(t, path).DroppedLine(); got != "" {
		t.Errorf("got the dropped line %q", got)
	}
}

func TestRecordKnowsFormerSources(t *testing.T) {
	r := Record{User: "ada", Place: "c"}
	r.SetMigration(Migration{Done, "local", "b"})
	r.SetMigration(Migration{Refused, "b", "x"})
	r.SetMigration(Migration{Done, "b", "c"})
	if got, want := r.KnownPlaces(), []string{"c", "b", "c", "local"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
