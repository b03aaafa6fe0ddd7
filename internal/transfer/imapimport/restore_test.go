package imapimport_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/importlog"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/internal/testsupport/emptystore"
	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
	"github.com/starling-mail/starling/mailbox"
)

// A site is a localAccount in an embedded store, with a folder for backups.
type site struct {
	*localAccount
	db      *sqlite.Store
	service *admin.Service
	backups string
}

func newSite(t *testing.T, there *oldServer) *site {
	s := &site{
		localAccount: &localAccount{T: t, oldServer: there, addr: "old.example.org:143", folder: t.TempDir()},
		backups:      t.TempDir(),
	}
	s.open(t.TempDir())
	_, err := s.db.AddUser(t.Context(), mailbox.User{Name: "ada"}, nil)
	s.must(err)
	s.findAccount()
	return s
}

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) open(dir string) {
	db, err := sqlite.Open(s.Context(), sqlite.Options{Dir: dir, Reserve: emptystore.SmallReserve, NoMaintenance: true, RemovedRetention: time.Hour})
	s.must(err)
	s.Cleanup(func() { db.Close() })
	names, err := auth.NewNormalizer(auth.NameOptions{})
	s.must(err)
	s.db = db
	s.service = &admin.Service{Store: db, Names: names}
	s.service.OpenBackup = func(ctx context.Context, folder string, at time.Time) (mailstore.Store, error) {
		return sqlite.OpenBackupStore(ctx, folder, at)
	}
}

func (s *site) findAccount() {
	mail, err := s.service.Mail(s.Context(), "ada")
	s.must(err)
	s.store = mail
}

func (s *site) backUp() {
	_, err := s.db.BackUp(s.Context(), s.backups, 30)
	s.must(err)
}

func (s *site) restoreStore() {
	f, err := sqlite.OpenBackups(s.backups)
	s.must(err)
	dir := s.TempDir()
	_, err = f.Restore(s.Context(), time.Time{}, dir)
	s.must(errors.Join(err, f.Close()))
	s.open(dir)
	s.findAccount()
}

func (s *site) restoreUser() {
	s.must(s.db.RemoveUser(s.Context(), named.Account(s.Context(), s.db, "ada"), nil))
	_, err := s.service.Do(s.Context(), admin.RestoreUserFrom{Folder: s.backups, User: "ada"})
	s.must(err)
	s.findAccount()
}

// withoutLogs is a store that cannot keep a State.
type withoutLogs struct{ imapimport.Store }

// wholeToFile is whole, with the State in its file.
func (s *site) wholeToFile() {
	store := s.store
	s.store = withoutLogs{store}
	s.whole()
	s.store = store
}

func restores() map[string]func(*site) {
	return map[string]func(*site){
		"store": (*site).restoreStore,
		"user":  (*site).restoreUser,
		"new machine": func(s *site) {
			s.restoreStore()
			s.folder = s.TempDir()
		},
	}
}

// TestImportAfterRestore: a repeated import brings the messages, folders and flags that a restore has
// lost, but nothing that the user had deleted before the backup.
func TestImportAfterRestore(t *testing.T) {
	for name, restore := range restores() {
		t.Run(name, func(t *testing.T) {
			inbox := newBox("INBOX", "", "a", "b", "c")
			there := &oldServer{caps: "CONDSTORE", boxes: []*oldMailbox{inbox, newBox("Gone", "", "g"), newBox("Emptied", "", "e")}}
			s := newSite(t, there)
			s.whole()
			s.remove("INBOX")
			s.remove("Emptied")
			s.must(s.db.Delete(t.Context(), s.store.Account(), "Gone"))
			s.backUp()

			inbox.flag(1, `\Seen`)
			inbox.add(letterOf("d"))
			there.boxes = append(there.boxes, newBox("New", "", "n"))
			s.whole()
			restore(s)
			s.has("INBOX: b, c")
			for range 2 {
				s.whole()
				s.has(`INBOX: b \Seen, c, d`, "New: n")
			}
		})
	}
}

// TestRestoreBeforeImport: the backup is older than the first import.
func TestRestoreBeforeImport(t *testing.T) {
	for name, restore := range restores() {
		for place, first := range map[string]func(*site){"store": func(s *site) { s.whole() }, "file": (*site).wholeToFile} {
			t.Run(name+", State in the "+place, func(t *testing.T) {
				s := newSite(t, &oldServer{caps: "CONDSTORE", boxes: []*oldMailbox{newBox("INBOX", "", "a", "b"), newBox("Work", "", "w")}})
				s.backUp()
				first(s)
				restore(s)
				s.whole()
				s.has("INBOX: a, b", "Work: w")
			})
		}
	}
}

// TestStateFile: the store takes over the file of an earlier version, with or without a restore.
func TestStateFile(t *testing.T) {
	for name, restore := range map[string]func(*site){"no restore": func(*site) {}, "restore": (*site).restoreStore} {
		t.Run(name, func(t *testing.T) {
			inbox := newBox("INBOX", "", "a", "b")
			s := newSite(t, &oldServer{caps: "CONDSTORE", boxes: []*oldMailbox{inbox}})
			s.wholeToFile()
			s.remove("INBOX")
			s.backUp()
			inbox.add(letterOf("c"))
			s.wholeToFile()
			restore(s)
			s.whole()
			s.has("INBOX: b, c")

			s.remove("INBOX")
			s.must(os.RemoveAll(s.folder))
			s.whole()
			s.has("INBOX: c")
		})
	}
}

// TestStoredState checks that the State in the store stays small, that only one run writes it, that
// it can be begun again, and that it ends with its account.
func TestStoredState(t *testing.T) {
	inbox := newBox("INBOX", "", "a", "b")
	s := newSite(t, &oldServer{caps: "CONDSTORE", boxes: []*oldMailbox{inbox}})
	account := s.store.Account()
	parts := func() int {
		entries, err := s.db.EntriesOf(t.Context(), importlog.Kind, account)
		s.must(err)
		return len(entries)
	}
	for run := range 40 {
		inbox.flag(1, []string{`\Seen`, ""}[run%2])
		s.whole()
	}
	if n := parts(); n == 0 || n > 32 {
		t.Errorf("the State has %d parts", n)
	}

	other, err := importlog.Open(t.Context(), s.store, importlog.Name("imap", "ada"))
	s.must(err)
	inbox.flag(1, `\Flagged`)
	s.whole()
	if err := other.Replace(t.Context(), nil); !errors.Is(err, importlog.ErrBusy) {
		t.Errorf("a second writer: %v", err)
	}

	s.remove("INBOX")
	s.again = true
	s.whole()
	s.has(`INBOX: b \Flagged, a`)
	if files, _ := filepath.Glob(filepath.Join(s.folder, "*")); len(files) != 1 {
		t.Errorf("files: %q", files)
	}

	s.must(s.db.RemoveUser(t.Context(), named.Account(t.Context(), s.db, "ada"), nil))
	if parts() == 0 {
		t.Error("a user who can be restored has no State")
	}
	s.must(s.db.DeleteRemoved(t.Context(), account))
	if n := parts(); n != 0 {
		t.Errorf("%d parts have outlived the account", n)
	}
}
