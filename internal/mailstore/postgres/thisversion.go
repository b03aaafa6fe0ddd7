//go:build !starling_nextversion

package postgres

import (
	"io/fs"
)

// schemaFiles returns the migrations of this version. The build tag starling_nextversion simulates
// a later version; see also eventbus/codec.
func schemaFiles() (fs.FS, error) { return fs.Sub(migrations, "migrations") }
