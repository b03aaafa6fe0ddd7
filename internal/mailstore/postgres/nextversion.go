//go:build starling_nextversion

package postgres

import (
	_ "embed"
	"fmt"
	"io/fs"
	"testing/fstest"
)

//go:embed testdata/later.sql
var laterMigration []byte

// schemaFiles returns the migrations of a later version: all migrations of this version and one
// more.
func schemaFiles() (fs.FS, error) {
	entries, err := migrations.ReadDir("migrations")
	if err != nil {
		return nil, err
	}
	all := fstest.MapFS{fmt.Sprintf("%05d_later.sql", len(entries)+1): {Data: laterMigration}}
	for _, e := range entries {
		b, err := migrations.ReadFile("migrations/" + e.Name())
		if err != nil {
			return nil, err
		}
		all[e.Name()] = &fstest.MapFile{Data: b}
	}
	return all, nil
}
