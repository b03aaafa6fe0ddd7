package sharded

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob/fs"
)

// TestMoveOfDamage checks that a lost or damaged message is named and does not stop a move. But if
// the message may still exist, the account must stay: the old shard would delete it.
func TestMoveOfDamage(t *testing.T) {
	const place = `mailbox "INBOX", UID 1`
	for name, c := range map[string]struct {
		damage func(folder, file string) error
		moves  bool
		text   string // of the report, or of the error
	}{
		"missing":   {func(_, file string) error { return os.Remove(file) }, true, place + ": its blob"},
		"truncated": {func(_, file string) error { return os.Truncate(file, 100) }, true, place + ": its bytes are not"},
		"unreadable": {func(_, file string) error { return errors.Join(os.Remove(file), os.Symlink(file, file)) },
			false, place + " cannot be read"},
		"error page in place of each blob": {func(folder, _ string) error {
			files, err := filepath.Glob(filepath.Join(folder, "??", "*"))
			for _, file := range files {
				err = errors.Join(err, os.WriteFile(file, []byte("<html>maintenance</html>"), 0o600))
			}
			return err
		}, false, "is not available"},
		"not mounted": {func(folder, _ string) error { return os.Rename(folder, folder+".away") }, false, "is not available"},
	} {
		t.Run(name, func(t *testing.T) {
			folder := filepath.Join(t.TempDir(), "blobs")
			list := shards(t, 2)
			files, err := fs.OS(folder)
			if err == nil {
				list[0].Postgres.Blobs, err = fs.Open(files)
			}
			if err != nil {
				t.Fatal(err)
			}
			s := open(t, Options{Shards: list, TempDir: t.TempDir()})
			accounts, boxes := spread(t, s, "a")
			const size = 200_000
			if _, err := add(t.Context(), s, boxes[0], 1, size); err != nil {
				t.Fatal(err)
			}
			var file string
			for info, err := range list[0].Postgres.Blobs.List(t.Context()) {
				if id := info.ID.String(); err == nil && info.Size > 1000 { // not a marker
					file = filepath.Join(folder, id[:2], id[2:])
				}
			}
			if _, err := add(t.Context(), s, boxes[0], 2, size); err != nil {
				t.Fatal(err)
			}
			if err := c.damage(folder, file); err != nil {
				t.Fatal(err)
			}

			var damaged []string
			moveErr := s.MoveAccount(t.Context(), accounts[0], "b", func(r mailstore.MoveReport) {
				if r.Damaged != "" {
					damaged = append(damaged, r.Damaged)
				}
			})
			shard, err := s.ShardOf(t.Context(), accounts[0])
			if err != nil {
				t.Fatal(err)
			}
			if !c.moves {
				if moveErr == nil || !strings.Contains(moveErr.Error(), c.text) || shard != "a" {
					t.Errorf("the account is on shard %s: %v", shard, moveErr)
				}
				return
			}
			if moveErr != nil || shard != "b" || len(damaged) != 1 || !strings.HasPrefix(damaged[0], c.text) {
				t.Errorf("the account is on shard %s, with the damage %q: %v", shard, damaged, moveErr)
			}
			if !bytes.Equal(read(t, s, boxes[0], 2), mail(2, size)) {
				t.Error("the intact message has changed")
			}
			if faults := check(t, s); len(faults) != 1 || !strings.Contains(faults[0], place) {
				t.Errorf("check: %q", faults)
			}
		})
	}
}
