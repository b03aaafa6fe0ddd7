package transfer_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/mailbox"
)

// withoutLogs is a store that cannot keep a journal, like a running server of an earlier version.
type withoutLogs struct{ transfer.Store }

// TestImportAfterRestore: a repeated import brings the messages that a restore has lost, but not
// those that the user had deleted before the backup.
func TestImportAfterRestore(t *testing.T) {
	for name, c := range map[string]struct{ inFile, newMachine bool }{
		"same machine":               {},
		"new machine":                {newMachine: true},
		"file of an earlier version": {inFile: true},
	} {
		t.Run(name, func(t *testing.T) {
			ctx := t.Context()
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			open := func(dir string) *sqlite.Store {
				db, err := sqlite.Open(ctx, sqlite.Options{Dir: dir, Reserve: -1, NoMaintenance: true})
				must(err)
				t.Cleanup(func() { db.Close() })
				return db
			}
			mailOf := func(db *sqlite.Store) transfer.Store {
				names, err := auth.NewNormalizer(auth.NameOptions{})
				must(err)
				mail, err := (&admin.Service{Store: db, Names: names}).Mail(ctx, "ada")
				must(err)
				return mail
			}
			files, journals, backups := t.TempDir(), t.TempDir(), t.TempDir()
			write := func(n int) { // the size tells the messages apart
				text := fmt.Sprintf("Subject: a\r\n\r\n%*s\r\n", n, "x")
				must(os.WriteFile(filepath.Join(files, fmt.Sprint(n, ".eml")), []byte(text), 0o600))
			}
			importInto := func(store transfer.Store) int {
				source, err := transfer.Open(ctx, files, transfer.Options{Into: mailbox.Inbox})
				must(err)
				j, err := transfer.OpenJournal(journals, store.Account(), source.Path, false)
				must(err)
				result, err := transfer.Import(ctx, store, source, j, transfer.Watcher{})
				must(errors.Join(err, j.Close()))
				return result.Messages
			}

			db := open(t.TempDir())
			ada, err := db.AddUser(ctx, mailbox.User{Name: "ada"}, nil)
			must(err)
			inbox, err := db.Lookup(ctx, ada.Account, mailbox.Inbox)
			must(err)
			store := mailOf(db)
			remover := store.(interface {
				Remove(context.Context, mailbox.ID, imap.UIDSet) error
			})
			if c.inFile {
				store = withoutLogs{store}
			}
			write(1)
			write(2)
			importInto(store)
			must(remover.Remove(ctx, inbox.ID, imap.UIDSetNum(1)))
			_, err = db.BackUp(ctx, backups, 30)
			must(err)
			write(3)
			importInto(store)

			folder, err := sqlite.OpenBackups(backups)
			must(err)
			dir := t.TempDir()
			_, err = folder.Restore(ctx, time.Time{}, dir)
			must(errors.Join(err, folder.Close()))
			if c.newMachine {
				journals = t.TempDir()
			}
			store = mailOf(open(dir))
			if first, second := importInto(store), importInto(store); first != 1 || second != 0 {
				t.Errorf("imported %d and %d messages, want 1 and 0", first, second)
			}
			var got []int64
			for row, err := range store.Rows(ctx, inbox.ID, 1) {
				must(err)
				got = append(got, row.Size-int64(len("Subject: a\r\n\r\n\r\n")))
			}
			if !slices.Equal(got, []int64{2, 3}) {
				t.Errorf("got the messages %v, want 2 and 3", got)
			}
		})
	}
}
