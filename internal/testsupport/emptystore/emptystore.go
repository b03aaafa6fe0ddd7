// Package emptystore lets tests begin with an embedded store whose schema exists already. Running all
// migrations takes most of a short test's time.
package emptystore

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
)

const databaseName = "mail.db"

// Dir returns a temporary directory with an empty store.
func Dir(t testing.TB) string {
	t.Helper()
	dir := t.TempDir()
	Write(t, dir)
	return dir
}

// SmallReserve is a value for sqlite.Options.Reserve. It also keeps SQLite's log small. By default, each
// store fills more than 40 MiB with zeros when it is opened.
const SmallReserve = 1 << 20

// FewReaders is a value for sqlite.Options.Readers. Each reader parses the schema when the store is opened.
const FewReaders = 2

// Open opens an empty store in a temporary directory, with SmallReserve and FewReaders. The caller
// closes it.
func Open(t testing.TB, o sqlite.Options) (*sqlite.Store, error) {
	t.Helper()
	o.Dir = Dir(t)
	o.Reserve = SmallReserve
	o.Readers = FewReaders
	return sqlite.Open(t.Context(), o)
}

// Write is like Create, but an error fails the test.
func Write(t testing.TB, dir string) {
	t.Helper()
	if err := Create(dir); err != nil {
		t.Fatal(err)
	}
}

// Create puts an empty store into a directory, which it creates if necessary. Each such store gets
// its own identity when it is opened.
func Create(dir string) error {
	content, err := database()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, databaseName), content, 0o600)
}

// database returns the content of a database that has only the schema.
var database = sync.OnceValues(func() ([]byte, error) {
	dir, err := os.MkdirTemp("", "emptystore")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	store, err := sqlite.Open(context.Background(), sqlite.Options{Dir: dir, Reserve: -1, NoMaintenance: true})
	if err != nil {
		return nil, err
	}
	if err := store.Close(); err != nil {
		return nil, err
	}
	path := filepath.Join(dir, databaseName)
	if err := removeIdentity(path); err != nil {
		return nil, err
	}
	return os.ReadFile(path)
})

func removeIdentity(path string) error {
	c, err := sqlite3.Open(path, "unix-excl")
	if err != nil {
		return err
	}
	err = c.Exec("DELETE FROM store")
	return errors.Join(err, c.Close())
}
