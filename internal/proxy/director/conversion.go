package director

import (
	"strings"

	"github.com/starling-mail/starling/internal/proxy/placement"
)

// Release 0.7.0 has recorded each migration in the Decision on its user. Such decisions are in files, from
// which nodes also send them. They become placement records here, and nothing else reads Decision.Migration.

// ConvertMigrations adds the migrations in all decisions to a table. After an error they count too, but are
// not saved.
func (ds *Decisions) ConvertMigrations(table *placement.Table) error {
	_, err := convertMigrations(table, ds.unsorted())
	return err
}

// convertMigrations is ConvertMigrations for some decisions. It returns the records that give their users
// another place.
func convertMigrations(table *placement.Table, list []Decision) (moved []placement.Record, err error) {
	var records []placement.Record
	for _, decision := range list {
		if decision.Migration.State == "" {
			continue
		}
		r := decision.asRecord()
		known := table.Of(r.User)
		// Releases up to 0.15.0 have copied the migration into each later move within a pool, even an outdated one.
		isOfLaterRelease := known.Switch != "" || len(known.Names) > 0
		if isOfLaterRelease || !r.At.After(known.At) {
			continue
		}
		records = append(records, r)
		if r.Place != "" && !r.Place.SameStorage(known.Place) {
			moved = append(moved, r)
		}
	}
	_, err = table.Merge(records)
	return moved, err
}

// asRecord returns the migration in a decision. The Place is empty if that is the user's first one, and is
// unfinished. The route then counts, because only it shows where the user has got mail since.
func (d Decision) asRecord() placement.Record {
	r := placement.Record{
		User:      strings.TrimPrefix(d.Key, Moved),
		Place:     placement.Place(d.Value),
		Migration: d.Migration,
		At:        d.At,
		By:        d.By,
	}
	if r.Place == "" { // as nodes of 0.16.0 have converted it, so that all have the same record
		r.At = r.At.Add(-1)
	}
	return r
}
