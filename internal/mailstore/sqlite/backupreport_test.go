package sqlite

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// smallStore returns a store with one message in its database, and one in a blob of 5,000 bytes.
func smallStore(t *testing.T) *Store {
	s := open(t, Options{NoMaintenance: true, Uncompress: true, Inline: 1000})
	_, inbox := account(t, s, "ada")
	add(t, s, inbox, mail(1, 500))
	add(t, s, inbox, mail(2, 5000))
	return s
}

// TestBackupReport: the operator learns the size, the bytes written, and that earlier backups have vanished.
func TestBackupReport(t *testing.T) {
	t.Parallel()
	s, folder := smallStore(t), t.TempDir()
	noError(t, os.WriteFile(filepath.Join(folder, vanishedName), nil, 0o600))
	done, err := s.BackUp(t.Context(), folder, 1)
	noError(t, err)
	if done.Size == 0 || done.Written < done.Size+5000 || done.Lost != nil || done.Vanished == "" {
		t.Errorf("got %+v", done)
	}
	if pins := s.wal.pins.Load(); pins != 0 {
		t.Errorf("%d readers keep the log from being reused", pins)
	}
}

// TestBackupNamesLostMessage: one is enough, wherever it is kept.
func TestBackupNamesLostMessage(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(*Store){
		"in a blob": func(s *Store) { eachBlob(t, s, os.Remove) },
		"in the database": func(s *Store) {
			noError(t, s.exec(t.Context(), "test", `UPDATE packed SET data = substr(data, 2)`))
		},
	} {
		s := smallStore(t)
		damage(s)
		done, err := s.BackUp(t.Context(), t.TempDir(), 1)
		if err != nil || done.Missing != 1 || done.Lost == nil || done.Lost.Count() != 1 {
			t.Errorf("%s: got %+v and %v", name, done, err)
		}
	}
}

// TestRefusedBackupChangesNothing: the error names the cause, and the earlier backups and their status stay.
func TestRefusedBackupChangesNothing(t *testing.T) {
	t.Parallel()
	for want, spoil := range map[string]func(s *Store, folder string) *Store{
		"another mail store": func(*Store, string) *Store { return smallStore(t) },
		"an older copy": func(s *Store, folder string) *Store {
			f, err := createBackups(folder)
			noError(t, err)
			noError(t, f.db.Exec(`UPDATE store SET commits = commits + 100`))
			noError(t, f.Close())
			return s
		},
		"the database is damaged": func(s *Store, _ string) *Store {
			// Unused pages make no query fail, so only the check of the structure finds them.
			noError(t, s.write(t.Context(), "test", func(t *tx) error { return loseTable(t.c) }))
			noError(t, s.Close())
			return open(t, s.o)
		},
	} {
		s, folder := smallStore(t), t.TempDir()
		for range 2 {
			noError(t, s.Backup(t.Context(), folder))
		}
		_, err := spoil(s, folder).BackUp(t.Context(), folder, 1)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "is complete") {
			t.Errorf("got %v, want %q", err, want)
		}
		if kind := mailbox.KindOf(err); kind == mailbox.Limit || len(backups(t, folder).list) != 2 {
			t.Errorf("%s: got the kind %v, or a backup is gone", want, kind)
		}
	}
}

// loseTable leaves a page that belongs to nothing.
func loseTable(c *sqlite3.Conn) error {
	for _, statement := range []string{
		`CREATE TABLE lost (x)`,
		`PRAGMA writable_schema = ON`,
		`DELETE FROM sqlite_schema WHERE name = 'lost'`,
		`PRAGMA writable_schema = OFF`,
	} {
		if err := c.Exec(statement); err != nil {
			return err
		}
	}
	return nil
}
