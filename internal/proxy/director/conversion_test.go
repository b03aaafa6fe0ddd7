package director

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/proxy/placement"
)

// oldFile is servers.json as release 0.7.0 writes it, with a decision's value, node and state of the migration.
const oldFile = `[{"key": "user ada", "value": %q, "at": %q, "by": %q,
	"migration": {"state": %q, "from": "old", "to": "pool"}}]`

// startWithFiles starts a single node, whose name is empty.
func startWithFiles(t *testing.T, dir string) (d *Director, stop func()) {
	t.Helper()
	table, err := placement.Open(filepath.Join(dir, "migrations.jsonl"))
	must(t, err)
	decisions := newDecisions(t, filepath.Join(dir, "servers.json"))
	d, err = New(Options{Lease: lease, Rate: 100, Decisions: decisions, Placements: table})
	must(t, err)
	return d, func() {
		d.Close()
		must(t, table.Close())
	}
}

// TestConvertedMigrations: a migration of 0.7.0 counts the same from a file and from another node. It outlasts
// restarts and moves within the pool, and does not come back after it was dropped.
func TestConvertedMigrations(t *testing.T) {
	for name, tt := range map[string]struct {
		value, by, state, want string
	}{
		"done":                  {"pool", "n1", placement.Done, placement.Done},
		"done, to the store":    {string(placement.Local), "n1", placement.Done, placement.Done},
		"the first copy":        {"", "n1", placement.Copying, placement.Copying},
		"a later copy":          {"old", "n1", placement.Copying, placement.Copying},
		"another node's switch": {"", "n1", placement.Switching, placement.Switching},
		"this node's switch":    {"", "", placement.Switching, placement.Copying},
	} {
		for _, isSent := range []bool{false, true} {
			dir := t.TempDir()
			old := filepath.Join(t.TempDir(), "servers.json")
			if !isSent {
				old = filepath.Join(dir, "servers.json")
			}
			at := time.Now().Add(-time.Hour).Format(time.RFC3339)
			must(t, os.WriteFile(old, fmt.Appendf(nil, oldFile, tt.value, at, tt.by, tt.state), 0o600))
			sent := changes{Decisions: newDecisions(t, old).all()}
			d, stop := startWithFiles(t, dir)
			restart := func() {
				stop()
				d, stop = startWithFiles(t, dir)
			}
			expect := func(when, place, state string) {
				t.Helper()
				got := d.PlacementOf("ada")
				isListed := len(d.Placements()) == 1
				isBlocked := d.Switching("ada") != nil
				if string(got.Place) != place || got.Migration.State != state ||
					isListed != (state != "") || isBlocked != (state == placement.Switching) {
					t.Errorf("%s (sent: %t), %s: got %+v, listed: %t, blocked: %t", name, isSent, when, got, isListed, isBlocked)
				}
			}
			if isSent {
				missed, err := d.merge(sent)
				if err != nil || (len(missed) == 1) != (tt.value != "") {
					t.Errorf("%s: got the missed switches %v, and %v", name, missed, err)
				}
				expect("at once", tt.value, tt.state)
				restart()
			}
			expect("after the start", tt.value, tt.want)

			place := tt.value
			if place == "pool" {
				place = "pool/a"
			}
			_, err := d.Decide(t.Context(), Moved+"ada", "pool/a")
			must(t, err)
			restart()
			expect("after a move", place, tt.want)

			_, err = d.Drop(t.Context(), []string{"ada"})
			must(t, err)
			_, err = d.merge(sent)
			must(t, err)
			restart()
			expect("after the drop", "", "")
			stop()
		}
	}
}

// TestConversionKeepsLaterRecord: a stored decision can have a new move together with an old migration.
func TestConversionKeepsLaterRecord(t *testing.T) {
	d := mustNew(t, Options{Lease: lease})
	_, err := d.Place(t.Context(), placement.Record{User: "ada", Place: "new", Switch: "1", Migration: done})
	must(t, err)
	move := Decision{Key: Moved + "ada", Value: "pool/a", At: time.Now().Add(time.Hour), Migration: done}
	missed, err := d.merge(changes{Decisions: []Decision{move}})
	if got := d.PlacementOf("ada"); err != nil || missed != nil || got.Place != "new" {
		t.Errorf("got %+v, the missed switches %v and %v", got, missed, err)
	}
}
