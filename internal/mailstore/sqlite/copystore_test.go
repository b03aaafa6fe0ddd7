package sqlite

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/base/filelock"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// readBackup returns the messages of a user's INBOX in a backup, read as a restore does.
func readBackup(t *testing.T, folder, user string) (n int, omissions []string) {
	t.Helper()
	s, err := OpenBackupStore(t.Context(), folder, time.Time{})
	noError(t, err)
	defer func() { noError(t, s.Close()) }()
	u, err := s.User(t.Context(), user)
	noError(t, err)
	list, err := s.List(t.Context(), u.Account)
	noError(t, err)
	var page mailstore.Page
	const fields = mailstore.FieldFlags | mailstore.FieldSaved
	noError(t, s.Page(t.Context(), list[0].ID, allUIDs, fields, 1000, &page))
	for _, row := range page.Rows {
		body(t, s.Store, list[0].ID, row.UID)
	}
	return len(page.Rows), s.Omissions()
}

// TestSnapshotAsBackup reads the directory of a running store, with and without parts of its log.
func TestSnapshotAsBackup(t *testing.T) {
	s := open(t, Options{Inline: 1000, NoMaintenance: true})
	_, inbox := account(t, s, "ada")
	addLarge(t, s, inbox, 1, 2)
	noError(t, s.Close())
	s = open(t, s.o)
	addLarge(t, s, inbox, 3, 8)
	noError(t, s.Maintain(t.Context()))
	for name, c := range map[string]struct {
		spoil func(database string) error
		lost  bool
	}{
		"complete":     {spoil: func(string) error { return nil }},
		"without mark": {spoil: func(database string) error { return os.Remove(database + markSuffix) }},
		"without log":  {lost: true, spoil: func(database string) error { return os.Remove(database + "-wal") }},
		"empty log":    {lost: true, spoil: func(database string) error { return os.Truncate(database+"-wal", 0) }},
		"short log":    {lost: true, spoil: func(database string) error { return os.Truncate(database+"-wal", 40_000) }},
		"without log and mark": {lost: true, spoil: func(database string) error {
			return errors.Join(os.Remove(database+"-wal"), os.Remove(database+markSuffix))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			o, database := crashed(t, s)
			noError(t, c.spoil(database))
			before := fileContent(t, database)
			if faults := verify(t, o.Dir); (len(faults) > 0) != c.lost {
				t.Errorf("verify: got %q, want a loss: %v", faults, c.lost)
			}
			if n, omissions := readBackup(t, o.Dir, "ada"); (n < 8) != c.lost || (len(omissions) > 0) != c.lost {
				t.Errorf("reading: got %d of 8 messages and %q, want a loss: %v", n, omissions, c.lost)
			}
			dir := t.TempDir()
			_, err := backups(t, o.Dir).Restore(t.Context(), time.Time{}, dir)
			if errors.Is(err, cleanup.ErrLostLog) != c.lost || err != nil && !c.lost {
				t.Fatalf("restore: got %v, want a loss: %v", err, c.lost)
			}
			restored := open(t, Options{Dir: dir})
			if n := len(messages(t, restored, inbox)); (n < 8) != c.lost {
				t.Errorf("got %d of 8 restored messages, want a loss: %v", n, c.lost)
			}
			if uid := add(t, restored, inbox, mail(9, 100)); uid <= 8 {
				t.Errorf("UID %d is used again", uid)
			}
			if !bytes.Equal(fileContent(t, database), before) {
				t.Error("the snapshot has changed")
			}
		})
	}
}

// TestCopyOfDatabaseFile: a copy of a running store lacks the log and its mark, and the record beside
// the blobs is not ahead yet. The same files of a closed store are complete.
func TestCopyOfDatabaseFile(t *testing.T) {
	s := open(t, Options{NoMaintenance: true})
	_, inbox := account(t, s, "ada")
	noError(t, s.Close())
	s = open(t, s.o)
	add(t, s, inbox, mail(1, 100))
	o, database := crashed(t, s)
	noError(t, errors.Join(os.Remove(database+"-wal"), os.Remove(database+markSuffix)))
	if faults := verify(t, o.Dir); len(faults) != 1 {
		t.Errorf("running: got the faults %q, want the lost log", faults)
	}
	noError(t, s.Close())
	if faults := verify(t, s.o.Dir); len(faults) > 0 {
		t.Errorf("closed: got the faults %q, want none", faults)
	}
}

// TestAbandonedCopies: the copy of a killed process is removed, and that of a running one stays.
func TestAbandonedCopies(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"killed", "running"} {
		temp := filepath.Join(dir, tempPrefix+name)
		noError(t, os.Mkdir(temp, 0o700))
		inUse, err := filelock.Open(filepath.Join(temp, inUseName), os.ErrExist)
		noError(t, errors.Join(err, os.WriteFile(filepath.Join(temp, databaseName), nil, 0o600)))
		if name == "killed" {
			inUse.Close()
		} else {
			defer inUse.Close()
		}
	}
	removeAbandonedCopies(dir)
	if left, _ := os.ReadDir(dir); len(left) != 1 || left[0].Name() != tempPrefix+"running" {
		t.Errorf("got %v, want only the running one", left)
	}
}

// TestSalvage destroys each table and index that has no mail, user or mailbox.
func TestSalvage(t *testing.T) {
	s := open(t, Options{NoMaintenance: true, Reserve: -1})
	ada, inbox := account(t, s, "ada")
	noError(t, s.Subscribe(t.Context(), ada, mailbox.Inbox, true))
	for n := range 3 {
		add(t, s, inbox, mail(n, 300))
	}
	const query = `SELECT name, rootpage FROM sqlite_schema
		WHERE rootpage > 0 AND name NOT IN ('users', 'accounts', 'mailboxes', 'messages', 'contents', 'packed')`
	roots := make(map[string]int64)
	noError(t, s.read(t.Context(), "test", func(c *sqlite3.Conn) error {
		return rows(c, query, func(r *sqlite3.Stmt) error {
			roots[r.Text(0)] = r.Int(1)
			return nil
		})
	}))
	intact := closedDatabase(t, s)
	for name, root := range roots {
		t.Run(name, func(t *testing.T) {
			content := bytes.Clone(intact)
			copy(content[(root-1)*pageSize:], bytes.Repeat([]byte{0xa5}, pageSize))
			dir := t.TempDir()
			noError(t, os.WriteFile(filepath.Join(dir, databaseName), content, 0o600))
			n, omissions := readBackup(t, dir, "ada")
			reported := strings.Contains(fmt.Sprint(omissions), "table "+name)
			if want := name == "subscriptions" || name == "hidden" || name == "names"; n != 3 || reported != want {
				t.Errorf("got %d of 3 messages and %q, want a report: %v", n, omissions, want)
			}
		})
	}
}
