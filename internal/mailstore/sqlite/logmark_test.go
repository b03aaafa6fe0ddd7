package sqlite

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// crashed returns the options of a copy of an idle store's directory, as kill -9 would leave it.
func crashed(t *testing.T, s *Store) (o Options, database string) {
	o = s.o
	o.Dir = t.TempDir()
	noError(t, s.exec(t.Context(), "wait for the writer", `SELECT 1`))
	noError(t, os.CopyFS(o.Dir, os.DirFS(s.o.Dir)))
	return o, filepath.Join(o.Dir, databaseName)
}

func fileContent(t *testing.T, path string) []byte {
	t.Helper()
	content, err := os.ReadFile(path)
	noError(t, err)
	return content
}

func wantUnfitLog(t *testing.T, o Options) {
	t.Helper()
	database := filepath.Join(o.Dir, databaseName)
	file := fileContent(t, database)
	log := fileContent(t, database+"-wal")
	s, err := Open(t.Context(), o)
	if err == nil {
		noError(t, s.Close())
	}
	if mailbox.KindOf(err) != mailbox.Cannot || !strings.Contains(err.Error(), "the log away") && !strings.Contains(err.Error(), "does not fit") {
		t.Fatalf("open: %v", err)
	}
	if !bytes.Equal(fileContent(t, database), file) || !bytes.Equal(fileContent(t, database+"-wal"), log) {
		t.Error("the files have changed")
	}
}

// TestLostLog loses the log after a crash, or a part of it. The store must report exactly the real
// losses, stay intact, and accept mail under new UIDs.
func TestLostLog(t *testing.T) {
	t.Parallel()
	const count = 20
	cutTo := func(percent int64) func(string, int64) error {
		return func(log string, size int64) error { return os.Truncate(log, size*percent/100) }
	}
	spoilers := map[string]func(log string, size int64) error{
		"intact":      func(string, int64) error { return nil },
		"deleted":     func(log string, _ int64) error { return os.Remove(log) },
		"zeroed":      func(log string, size int64) error { return os.WriteFile(log, make([]byte, size), 0o600) },
		"emptied":     cutTo(0),
		"short":       cutTo(15),
		"long":        cutTo(80),
		"last commit": func(log string, size int64) error { return os.Truncate(log, size-1) },
	}
	for state, moved := range map[string]int{"only in the log": 0, "half moved": count / 2, "all moved": count} {
		s := open(t, Options{NoMaintenance: true})
		_, inbox := account(t, s, "ada")
		noError(t, s.Close())
		s = open(t, s.o)
		addLarge(t, s, inbox, 1, moved)
		// A reader keeps the log from beginning again after the checkpoint.
		reader, err := s.connect(100)
		noError(t, err)
		noError(t, execAll(reader, `BEGIN`, `SELECT * FROM store`))
		noError(t, s.wal.moveAll())
		addLarge(t, s, inbox, moved+1, count)
		_, err = s.claimBlobs(t.Context())
		noError(t, err)
		for name, spoil := range spoilers {
			t.Run(state+"/"+name, func(t *testing.T) {
				o, database := crashed(t, s)
				noError(t, spoil(database+"-wal", readMark(database).logSize))
				noError(t, open(t, o).Close())
				s := open(t, o) // the report outlasts a restart
				left := len(messages(t, s, inbox))
				lost := name != "intact" && moved < count
				if left < moved || left < count != lost || len(s.DamagedLogs()) > 0 != lost {
					t.Errorf("%d messages; logs: %q", left, s.DamagedLogs())
				}
				if uid := add(t, s, inbox, mail(99, 100)); uid <= count || !lost && uid != count+1 {
					t.Errorf("the next UID is %d", uid)
				}
				for _, found := range check(t, s, false) {
					if !strings.Contains(found.What, "write-ahead log") && !strings.Contains(found.What, "has no message") {
						t.Errorf("check: %+v", found)
					}
				}
			})
		}
		noError(t, reader.Close())
	}
}

// TestLostLogComesBack puts a log back after the store has continued without it.
func TestLostLogComesBack(t *testing.T) {
	t.Parallel()
	s := open(t, Options{NoMaintenance: true})
	_, inbox := account(t, s, "ada")
	addLarge(t, s, inbox, 1, 3)
	o, database := crashed(t, s)
	noError(t, os.Rename(database+"-wal", database+".away"))
	noError(t, open(t, o).Close())
	noError(t, os.Rename(database+".away", database+"-wal"))
	wantUnfitLog(t, o)
}

// TestNewerLog copies another database next to the log of a crashed store.
func TestNewerLog(t *testing.T) {
	t.Parallel()
	s := open(t, Options{NoMaintenance: true})
	_, inbox := account(t, s, "ada")
	addLarge(t, s, inbox, 1, 1)
	earlierRun := closedDatabase(t, s)
	s = open(t, s.o)
	addLarge(t, s, inbox, 2, 3)
	noError(t, s.wal.moveAll())
	earlierLog := fileContent(t, s.path)
	addLarge(t, s, inbox, 4, 5)
	noError(t, s.wal.moveAll())
	addLarge(t, s, inbox, 6, 7)

	for name, wrong := range map[string][]byte{
		"earlier run":   earlierRun,
		"earlier log":   earlierLog,
		"another store": closedDatabase(t, open(t, Options{NoMaintenance: true})),
		"empty file":    nil,
	} {
		t.Run(name, func(t *testing.T) {
			o, database := crashed(t, s)
			right := fileContent(t, database)
			noError(t, os.WriteFile(database, wrong, 0o600))
			wantUnfitLog(t, o)
			noError(t, os.WriteFile(database, right, 0o600))
			wantLarge(t, open(t, o), inbox, 7)
		})
	}

	t.Run("without the log", func(t *testing.T) { // only the mark knows that the database is older
		o, database := crashed(t, s)
		noError(t, os.WriteFile(database, earlierLog, 0o600))
		noError(t, os.Remove(database+"-wal"))
		s := open(t, o)
		d := receive(t, s, mail(8, 100))
		defer d.Discard()
		_, err := s.Append(t.Context(), inbox, []mailstore.Incoming{{Draft: d}})
		if mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("append: %v", err)
		}
	})
}
