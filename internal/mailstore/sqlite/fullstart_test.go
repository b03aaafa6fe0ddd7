package sqlite

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// TestStartOnFullDisk fills the disk while the store is closed. The store must still open, and it
// must be possible to remove messages.
func TestStartOnFullDisk(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := syscall.Mount("starling", dir, "tmpfs", 0, "size=64m"); err != nil {
		t.Skipf("cannot mount a small file system here: %v", err)
	}
	defer syscall.Unmount(dir, syscall.MNT_DETACH)
	o := Options{Dir: filepath.Join(dir, "store")}
	s := open(t, o)
	_, inbox := account(t, s, "ada")
	add(t, s, inbox, mail(1, 500))
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	free, _, err := diskSpace(dir)
	if err != nil {
		t.Fatal(err)
	}
	other, err := os.Create(filepath.Join(dir, "other"))
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if err := syscall.Fallocate(int(other.Fd()), 0, 0, free); err != nil {
		t.Fatal(err)
	}
	s = open(t, o)
	uids := imap.UIDSet{{Start: 1, Stop: 1}}
	if _, err := s.UpdateFlags(t.Context(), inbox, uids, mailstore.FlagUpdate{Flags: mailbox.NewFlags(imap.FlagDeleted)}); err != nil {
		t.Error(err)
	}
	if c, err := s.Expunge(t.Context(), inbox, uids); err != nil || c == nil {
		t.Errorf("expunge: %+v, %v", c, err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}
