package sqlite

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/mailstore"
)

// blobDamage has the ways in which the file of a blob can be damaged, by their names.
var blobDamage = map[string]struct {
	do    func(file string) error
	fault string
}{
	"missing":   {os.Remove, "is missing"},
	"truncated": {func(file string) error { return os.Truncate(file, 100) }, "is damaged"},
	"unreadable": {func(file string) error { // even root cannot read a directory as a file
		return errors.Join(os.Remove(file), os.MkdirAll(filepath.Join(file, "x"), 0o700))
	}, "cannot be read"},
	"wrong bit": {func(file string) error {
		b, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		b[len(b)/2] ^= 1
		return os.WriteFile(file, b, 0o600)
	}, "is damaged"},
}

// TestBackupOfSwappedBlob: a blob with the content of another message has valid frames, but is damaged.
func TestBackupOfSwappedBlob(t *testing.T) {
	t.Parallel()
	s := open(t, Options{Inline: 1000})
	_, inbox := account(t, s, "ada")
	add(t, s, inbox, mail(1, 20_000))
	add(t, s, inbox, mail(2, 20_000))
	var files []string
	eachBlob(t, s, func(f string) error { files = append(files, f); return nil })
	content, err := os.ReadFile(files[0])
	if err = errors.Join(err, os.WriteFile(files[1], content, 0o600)); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if done, err := s.BackUp(t.Context(), dir, 5); err != nil || done.Missing != 1 {
		t.Fatalf("backup: %+v, %v", done, err)
	}
	var faults []string
	err = backups(t, dir).Verify(t.Context(), func(fault string) { faults = append(faults, fault) })
	if err != nil || len(faults) != 1 || !strings.Contains(faults[0], "is damaged") {
		t.Errorf("verify: %q, %v", faults, err)
	}
}

// TestBackupKeepsBetterCopy: a damaged blob never replaces its copy in the backup.
func TestBackupKeepsBetterCopy(t *testing.T) {
	t.Parallel()
	s := open(t, Options{Inline: 1000})
	_, inbox := account(t, s, "ada")
	add(t, s, inbox, mail(1, 20_000))
	var file string
	eachBlob(t, s, func(f string) error { file = f; return nil })
	intact := fileContent(t, file)
	dir := t.TempDir()
	copied := filepath.Join(dir, strings.TrimPrefix(file, s.o.Dir))
	backUp := func(missing int, want []byte) {
		t.Helper()
		done, err := s.BackUp(t.Context(), dir, 5)
		if err != nil || done.Missing != missing {
			t.Fatalf("backup: %+v, %v", done, err)
		}
		if !bytes.Equal(fileContent(t, copied), want) {
			t.Fatal("the copy was replaced")
		}
	}

	noError(t, blobDamage["wrong bit"].do(file))
	almostIntact := fileContent(t, file)
	backUp(1, almostIntact)
	noError(t, blobDamage["truncated"].do(file))
	backUp(1, almostIntact)
	noError(t, os.WriteFile(copied, intact, 0o600)) // as an interrupted backup after a repair leaves it
	backUp(0, intact)
}

// TestBlobsNotMounted: the store does not open with an empty directory in place of its large messages.
func TestBlobsNotMounted(t *testing.T) {
	t.Parallel()
	dir := dirWithSchema(t)
	s := open(t, Options{Dir: dir, Inline: 1000})
	_, inbox := account(t, s, "ada")
	add(t, s, inbox, mail(1, 20_000))
	blobs := filepath.Join(dir, blobsName)
	if err := errors.Join(s.Close(), os.RemoveAll(blobs), os.Mkdir(blobs, 0o700)); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the first attempt must leave nothing that satisfies the second
		if _, err := Open(t.Context(), Options{Dir: dir}); err == nil || !strings.Contains(err.Error(), "mount their disk") {
			t.Fatalf("got %v", err)
		}
	}
	if err := os.Mkdir(filepath.Join(blobs, "00"), 0o700); err != nil {
		t.Fatal(err)
	}
	open(t, Options{Dir: dir})
}

func TestInterruptedRestoreIsNoNewStore(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	noError(t, os.WriteFile(filepath.Join(dir, databaseName+".partial1"), nil, 0o600))
	if _, err := Open(t.Context(), Options{Dir: dir}); err == nil || !strings.Contains(err.Error(), "restore again") {
		t.Errorf("got %v, want a refusal", err)
	}
}

// TestDatabaseMissing: no new store begins beside the large messages of another one.
func TestDatabaseMissing(t *testing.T) {
	t.Parallel()
	dir := dirWithSchema(t)
	s := open(t, Options{Dir: dir, Inline: 1000})
	_, inbox := account(t, s, "ada")
	add(t, s, inbox, mail(1, 20_000))
	want := messages(t, s, inbox)
	database := filepath.Join(dir, databaseName)
	if err := errors.Join(s.Close(), os.Rename(database, database+".away")); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the first attempt must leave nothing that satisfies the second
		if _, err := Open(t.Context(), Options{Dir: dir}); err == nil || !strings.Contains(err.Error(), "put the database back") {
			t.Fatalf("got %v", err)
		}
	}
	if err := os.Rename(database+".away", database); err != nil {
		t.Fatal(err)
	}
	if got := messages(t, open(t, Options{Dir: dir}), inbox); !maps.Equal(got, want) {
		t.Error("the message has changed")
	}
}

// TestBackupOfDamage checks that a damaged message neither stops a backup nor its restore, that
// each of them names it, and that the next backup after a repair has the intact message.
func TestBackupOfDamage(t *testing.T) {
	t.Parallel()
	for name, damage := range blobDamage {
		for format, uncompressed := range map[string]bool{"frames": false, "plain": true} {
			t.Run(name+" "+format, func(t *testing.T) {
				s := open(t, Options{Inline: 1000, Uncompress: uncompressed, Reserve: defaults.StoreReserve})
				_, inbox := account(t, s, "ada")
				add(t, s, inbox, mail(1, 20_000))
				var file string
				eachBlob(t, s, func(f string) error { file = f; return nil })
				add(t, s, inbox, mail(2, 20_000))
				want := messages(t, s, inbox)
				intact, err := os.ReadFile(file)
				if err = errors.Join(err, damage.do(file)); err != nil {
					t.Fatal(err)
				}
				const place = `user ada, mailbox "INBOX", UID 1: its blob `
				dir := t.TempDir()
				for range 2 { // the damage must not be forgotten
					done, err := s.BackUp(t.Context(), dir, 5)
					if err != nil || done.Missing != 1 || done.Lost == nil || done.Lost.Count() != 1 {
						t.Fatalf("backup: %+v, %v", done, err)
					}
					if line := done.Lost.Messages[0]; !strings.HasPrefix(line, place) || !strings.Contains(line, damage.fault) {
						t.Errorf("the backup reports %q", line)
					}
				}

				f, err := OpenBackups(dir)
				if err != nil {
					t.Fatal(err)
				}
				data := filepath.Join(t.TempDir(), "new")
				_, err = f.Restore(t.Context(), time.Time{}, data)
				if lost, ok := errors.AsType[*mailstore.Damage](err); !ok || !strings.HasPrefix(lost.Error(), place) {
					t.Errorf("restore: %v", err)
				}
				if got := body(t, open(t, Options{Dir: data}), inbox, 2); string(got) != want[2] {
					t.Error("the intact message was not restored")
				}

				if err := errors.Join(f.Close(), os.RemoveAll(file), os.WriteFile(file, intact, 0o600)); err != nil {
					t.Fatal(err)
				}
				if done, err := s.BackUp(t.Context(), dir, 5); err != nil || done.Missing != 0 || done.Lost != nil {
					t.Fatalf("backup after the repair: %+v, %v", done, err)
				}
				if got := restored(t, backups(t, dir), time.Time{}, inbox); !maps.Equal(got, want) {
					t.Error("the backup after the repair has other messages")
				}
			})
		}
	}
}
