package sqlite

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestStaleLog copies a running store, and then the stopped one over that copy.
func TestStaleLog(t *testing.T) {
	t.Parallel()
	s := open(t, Options{Dir: filepath.Join(t.TempDir(), "a ?%#b"), NoMaintenance: true})
	_, inbox := account(t, s, "ada")
	addLarge(t, s, inbox, 1, 3)
	log, err := os.ReadFile(s.path + "-wal")
	noError(t, err)
	addLarge(t, s, inbox, 4, 9)
	database := closedDatabase(t, s)
	noError(t, os.WriteFile(s.path+"-wal", log, 0o600))

	if _, err := Open(t.Context(), s.o); err == nil || !strings.Contains(err.Error(), "does not fit") {
		t.Fatalf("with the stale log: %v", err)
	}
	after, err := os.ReadFile(s.path)
	noError(t, err)
	if !bytes.Equal(after, database) {
		t.Error("the database has changed")
	}
	noError(t, os.Remove(s.path+"-wal"))
	wantLarge(t, open(t, s.o), inbox, 9)
}

// TestLogWithoutDatabase moves only the database away after a crash.
func TestLogWithoutDatabase(t *testing.T) {
	t.Parallel()
	o := Options{Dir: t.TempDir(), Reserve: 3 << 20}
	path := filepath.Join(o.Dir, databaseName+"-wal")
	noError(t, os.WriteFile(path, []byte("newest mail"), 0o600))
	if _, err := Open(t.Context(), o); err == nil {
		t.Fatal("a new store has begun")
	}
	if log, err := os.ReadFile(path); string(log) != "newest mail" {
		t.Errorf("the log has changed: %v", err)
	}
}
