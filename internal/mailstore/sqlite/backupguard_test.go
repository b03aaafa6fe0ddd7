package sqlite

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

func rootPage(t *testing.T, s *Store, table string) int64 {
	t.Helper()
	page, err := s.readOne(t.Context(), "test", func(c *sqlite3.Conn) (int64, error) {
		return integer(c, `SELECT rootpage FROM sqlite_schema WHERE name = ?`, table)
	})
	noError(t, err)
	return page
}

// zeroRootPage closes a store, and destroys the first page of a table.
func zeroRootPage(t *testing.T, s *Store, table string) {
	t.Helper()
	page := rootPage(t, s, table)
	content := closedDatabase(t, s)
	clear(content[(page-1)*pageSize:][:pageSize])
	noError(t, os.WriteFile(s.path, content, 0o600))
}

// TestBackupOfWrongStore checks that no wrong or damaged store pushes out a good backup.
func TestBackupOfWrongStore(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		spoil func(t *testing.T, s *Store, older []byte) Options
		want  mailbox.Kind // Other: the backup is added
	}{
		"empty": {want: mailbox.AlreadyExists, spoil: func(*testing.T, *Store, []byte) Options { return Options{} }},
		"older database": {want: mailbox.AlreadyExists, spoil: func(t *testing.T, s *Store, older []byte) Options {
			noError(t, s.Close())
			noError(t, os.WriteFile(s.path, older, 0o600))
			return s.o
		}},
		"older folder": {want: mailbox.AlreadyExists, spoil: func(t *testing.T, _ *Store, older []byte) Options {
			dir := t.TempDir()
			noError(t, os.WriteFile(dir+"/"+databaseName, older, 0o600))
			return Options{Dir: dir}
		}},
		"damaged page": {want: mailbox.Corrupt, spoil: func(t *testing.T, s *Store, _ []byte) Options {
			zeroRootPage(t, s, "packed")
			return s.o
		}},
		"damaged message": {want: mailbox.Other, spoil: func(t *testing.T, s *Store, _ []byte) Options {
			noError(t, s.exec(t.Context(), "test", `UPDATE packed SET data = substr(data, 2)`))
			noError(t, s.Close())
			return s.o
		}},
	} {
		t.Run(name, func(t *testing.T) {
			folder := t.TempDir()
			s := open(t, Options{NoMaintenance: true})
			_, inbox := account(t, s, "ada")
			older := closedDatabase(t, s)
			s = open(t, s.o)
			addLarge(t, s, inbox, 1, 3)
			good, err := s.BackUp(t.Context(), folder, 1)
			noError(t, err)

			done, err := open(t, c.spoil(t, s, older)).BackUp(t.Context(), folder, 1)
			if c.want == mailbox.Other {
				if err != nil || done.Missing != 3 || done.Kept != 2 || len(verify(t, folder)) == 0 {
					t.Errorf("%+v, %v; verify: %q", done, err, verify(t, folder))
				}
				return
			}
			if mailbox.KindOf(err) != c.want {
				t.Errorf("backup: %v, want kind %v", err, c.want)
			}
			if got := restored(t, backups(t, folder), good.Time, inbox); len(got) != 3 {
				t.Errorf("the backup has %d messages", len(got))
			}
		})
	}
}

// TestBackupAfterRestore checks that a restored store continues in the same directory.
func TestBackupAfterRestore(t *testing.T) {
	t.Parallel()
	folder, dir := t.TempDir(), t.TempDir()
	s := open(t, Options{})
	account(t, s, "ada")
	done, err := s.BackUp(t.Context(), folder, 5)
	noError(t, err)
	f, err := OpenBackups(folder)
	noError(t, err)
	_, err = f.Restore(t.Context(), done.Time, dir)
	noError(t, err)
	noError(t, f.Close())
	account(t, s, "bob")
	noError(t, s.Backup(t.Context(), folder))
	s = open(t, Options{Dir: dir})
	noError(t, s.Backup(t.Context(), folder))
	if problems := cleanupProblems(s); problems != "" {
		t.Error(problems)
	}
}

// TestCheckWithDamagedPage destroys a page of each table in turn. The check must come to its end, and
// repair nothing.
func TestCheckWithDamagedPage(t *testing.T) {
	t.Parallel()
	for _, table := range []string{"feed", "messages", "contents", "packed", "bodies", "bundles", "kept", "entries", "expunged"} {
		t.Run(table, func(t *testing.T) {
			s := open(t, Options{NoMaintenance: true, Inline: 1000})
			_, inbox := account(t, s, "ada")
			addLarge(t, s, inbox, 1, 2)
			add(t, s, inbox, mail(3, 100))
			zeroRootPage(t, s, table)
			found := check(t, open(t, s.o), true)
			if len(found) == 0 || slices.ContainsFunc(found, func(f mailstore.Finding) bool { return f.Repaired }) {
				t.Errorf("%+v", found)
			}
		})
	}
}

// SQLite does not notice this damage. The blobs are intact and already saved, so the backup does not
// read them again.
func TestBackupOfDamagedRows(t *testing.T) {
	t.Parallel()
	for name, sql := range map[string]string{
		"structure":    `UPDATE contents SET structure = x'00' WHERE body = (SELECT min(body) FROM contents)`,
		"unknown body": `UPDATE messages SET body = body + 256 WHERE uid = 1`,
		"other body":   `UPDATE messages SET body = body + 1 WHERE uid = 1`,
		"lost message": `DELETE FROM messages WHERE uid = 1`,
		"lost content": `DELETE FROM contents WHERE body = (SELECT min(body) FROM contents)`,
		"lost body":    `DELETE FROM bodies WHERE body = (SELECT min(body) FROM bodies)`,
	} {
		t.Run(name, func(t *testing.T) {
			folder := t.TempDir()
			s := open(t, Options{Inline: 1000, NoMaintenance: true})
			_, inbox := account(t, s, "ada")
			addLarge(t, s, inbox, 1, 2)
			_, err := s.BackUp(t.Context(), folder, 1)
			noError(t, err)
			spoil(t, s, sql)
			done, err := s.BackUp(t.Context(), folder, 1)
			if err != nil || done.Missing != 1 || done.Kept != 2 || len(verify(t, folder)) == 0 {
				t.Errorf("%+v, %v; verify: %q", done, err, verify(t, folder))
			}

			noError(t, s.Close())
			for _, source := range []string{folder, s.o.Dir} {
				_, err := backups(t, source).Restore(t.Context(), time.Time{}, t.TempDir())
				if damage, ok := errors.AsType[*mailstore.Damage](err); !ok || damage.Count() != 1 {
					t.Errorf("restore from %s: %v", source, err)
				}
			}
		})
	}
}

// A copy of a data directory has no checksums. It is restored, because most of it can be salvaged.
func TestRestoreOfDamagedDataDirectory(t *testing.T) {
	t.Parallel()
	for _, table := range []string{"users", "feed", "entries"} {
		t.Run(table, func(t *testing.T) {
			s := open(t, Options{NoMaintenance: true})
			account(t, s, "ada")
			zeroRootPage(t, s, table)
			dir := t.TempDir()
			_, err := backups(t, s.o.Dir).Restore(t.Context(), time.Time{}, dir)
			if mailbox.KindOf(err) != mailbox.Corrupt {
				t.Errorf("restore: %v", err)
			}
			if !exists(filepath.Join(dir, databaseName)) {
				t.Error("nothing is restored")
			}
		})
	}
}
