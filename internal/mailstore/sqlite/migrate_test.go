package sqlite

import (
	"bytes"
	"context"
	"database/sql"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// unpack creates the data directory of an earlier schema from testdata/NAME.
func unpack(t *testing.T, name string) (dir string) {
	t.Helper()
	from := filepath.Join("testdata", name)
	dir = t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
	script, err := os.ReadFile(filepath.Join(from, "mail.sql"))
	if err != nil {
		t.Fatal(err)
	}
	db, err := sql.Open("sqlite", filepath.Join(dir, databaseName))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if _, err := db.Exec(string(script)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// schema reads the statements that created the database, without those of goose.
func schema(t *testing.T, s *Store) (list []string) {
	t.Helper()
	if err := s.read(context.Background(), "read schema", func(c *sqlite3.Conn) error {
		return rows(c, `SELECT sql FROM sqlite_schema WHERE sql IS NOT NULL AND name NOT LIKE 'goose%' AND name NOT LIKE 'sqlite%'`, func(r *sqlite3.Stmt) error {
			list = append(list, strings.Join(strings.Fields(r.Text(0)), " "))
			return nil
		})
	}); err != nil {
		t.Fatal(err)
	}
	slices.Sort(list)
	return list
}

// TestMigrate opens stores of all earlier schemas. Their mail must be complete, Check must find no
// faults, and their schema must equal that of a new store.
func TestMigrate(t *testing.T) {
	t.Parallel()
	want := schema(t, open(t, Options{}))
	for _, version := range []string{"v1"} {
		t.Run(version, func(t *testing.T) {
			s := open(t, Options{Dir: unpack(t, version)})
			if got := schema(t, s); !slices.Equal(got, want) {
				t.Errorf("schema:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
			}
			if list := check(t, s, false); len(list) > 0 {
				t.Errorf("check: %+v", list)
			}
			u, err := s.User(t.Context(), "ada")
			if err != nil {
				t.Fatal(err)
			}
			if q, err := s.Quota(t.Context(), u.Account); err != nil || q.Usage != (mailbox.QuotaUsage{Storage: 1504 + int64(len("Work")), Messages: 2, Mailboxes: 1}) {
				t.Errorf("quota: %+v, %v", q, err)
			}
			inbox, err := s.Lookup(t.Context(), u.Account, mailbox.Inbox)
			if err != nil {
				t.Fatal(err)
			}
			snap, err := s.Snapshot(t.Context(), inbox.ID)
			if err != nil {
				t.Fatal(err)
			}
			if snap.UIDs.String() != "1,3" || snap.Counts.UIDNext != 4 || !slices.Equal(snap.Keywords, []string{"Work"}) || snap.UIDValidity == 0 {
				t.Errorf("snapshot: %+v", snap)
			}
			for uid, want := range map[imap.UID][]byte{1: mail(1, 300), 3: mail(3, 1200)} {
				if got := body(t, s, inbox.ID, uid); !bytes.Equal(got, want) {
					t.Errorf("body of %d: %q", uid, got)
				}
			}
			if uid := add(t, s, inbox.ID, mail(4, 500)); uid != 4 {
				t.Errorf("next UID %d", uid)
			}
		})
	}
}

// TestForeign checks that databases of other programs and of newer versions are refused, and stay
// unchanged.
func TestForeign(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, sql, want string }{
		{"another program's", `PRAGMA application_id = 7`, "not a mail store"},
		{"somebody's", `CREATE TABLE things (a)`, "not a mail store"},
		{"a newer program's", `INSERT INTO goose_db_version (version_id, is_applied) VALUES (999, 1)`, "schema 999, this program knows up to"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			if strings.Contains(c.sql, "goose") {
				dir = unpack(t, "v1")
			}
			path := filepath.Join(dir, databaseName)
			db, err := sqlite3.Open(path, "")
			if err != nil {
				t.Fatal(err)
			}
			if err := db.Exec(c.sql); err != nil {
				t.Fatal(err)
			}
			if err := db.Close(); err != nil {
				t.Fatal(err)
			}
			before, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			s, err := Open(t.Context(), Options{Dir: dir})
			if err == nil {
				s.Close()
				t.Fatal("it was opened")
			}
			if !strings.Contains(err.Error(), c.want) {
				t.Errorf("%v, want %q", err, c.want)
			}
			if after, err := os.ReadFile(path); err != nil || !bytes.Equal(after, before) {
				t.Errorf("the file was changed, %v", err)
			}
		})
	}
}

func TestDamagedSchemaIsCorrupt(t *testing.T) {
	t.Parallel()
	dir := dirWithSchema(t)
	db, err := sqlite3.Open(filepath.Join(dir, databaseName), "")
	noError(t, err)
	noError(t, execAll(db, `PRAGMA writable_schema = ON`, `UPDATE sqlite_schema SET sql = 'CREATE TABLX x' WHERE name = 'bodies'`))
	noError(t, db.Close())
	if _, err := Open(t.Context(), Options{Dir: dir, Reserve: -1}); mailbox.KindOf(err) != mailbox.Corrupt {
		t.Errorf("got %v, want kind Corrupt", err)
	}
}
