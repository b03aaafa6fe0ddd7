package sqlite

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// TestBackupWithoutIndex: the newest backup can be read and restored, but none can be added.
func TestBackupWithoutIndex(t *testing.T) {
	t.Parallel()
	s := open(t, Options{NoMaintenance: true})
	_, inbox := account(t, s, "ada")
	original := t.TempDir()
	add(t, s, inbox, mail(1, 300))
	noError(t, s.Backup(t.Context(), original))
	outdated, err := os.ReadFile(filepath.Join(original, indexName))
	noError(t, err)
	add(t, s, inbox, mail(2, 100_000))
	noError(t, s.Backup(t.Context(), original))
	if text := UnverifiedBackup(original); text != "" {
		t.Errorf("with its index: %s", text)
	}

	for name, content := range map[string][]byte{
		"missing":  nil,
		"empty":    {},
		"cut off":  outdated[:len(outdated)/2],
		"no list":  []byte("[]"),
		"outdated": outdated,
	} {
		t.Run(name, func(t *testing.T) {
			folder := t.TempDir()
			noError(t, os.CopyFS(folder, os.DirFS(original)))
			index := filepath.Join(folder, indexName)
			noError(t, os.Remove(index))
			if content != nil {
				noError(t, os.WriteFile(index, content, 0o600))
			}
			text := UnverifiedBackup(folder)
			if faults := verify(t, folder); !strings.Contains(text, index) || len(faults) != 1 || faults[0] != text {
				t.Errorf("got %q and the faults %q, want both to name the index", text, faults)
			}
			if err := s.Backup(t.Context(), folder); mailbox.KindOf(err) != mailbox.Corrupt {
				t.Errorf("a further backup: %v", err)
			}
			if n, _ := readBackup(t, folder, "ada"); n != 2 {
				t.Errorf("read %d messages, want 2", n)
			}
			if got := restored(t, backups(t, folder), time.Time{}, inbox); len(got) != 2 {
				t.Errorf("restored %d messages, want 2", len(got))
			}
		})
	}
}

// TestDamagedBackupWithoutIndex: a restore finds damage also without the checksum of the database.
func TestDamagedBackupWithoutIndex(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"page", "message"} {
		t.Run(name, func(t *testing.T) {
			s, folder := open(t, Options{NoMaintenance: true}), t.TempDir()
			_, inbox := account(t, s, "ada")
			add(t, s, inbox, mail(1, 300))
			if name == "message" {
				noError(t, s.exec(t.Context(), "test", `UPDATE packed SET data = substr(data, 2)`))
			}
			noError(t, s.Backup(t.Context(), folder))
			noError(t, os.Remove(filepath.Join(folder, indexName)))
			if name == "page" {
				path := filepath.Join(folder, databaseName)
				content, err := os.ReadFile(path)
				noError(t, err)
				clear(content[(rootPage(t, s, "subscriptions")-1)*pageSize:][:pageSize])
				noError(t, os.WriteFile(path, content, 0o600))
			}
			if faults := verify(t, folder); len(faults) != 2 {
				t.Errorf("got the faults %q, want the index and the damage", faults)
			}
			_, err := backups(t, folder).Restore(t.Context(), time.Time{}, t.TempDir())
			_, partial := errors.AsType[*mailstore.Damage](err)
			if err == nil || partial != (name == "message") {
				t.Errorf("restore: %v", err)
			}
		})
	}
}
