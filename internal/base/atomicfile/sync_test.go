package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// TestSyncTree: the root may be a link, and other links and pipes are not opened.
func TestSyncTree(t *testing.T) {
	dir := t.TempDir()
	root := filepath.Join(dir, "tree")
	err := errors.Join(
		os.MkdirAll(filepath.Join(root, "cur"), 0o700),
		os.WriteFile(filepath.Join(root, "cur", "mail"), []byte("mail"), 0o400),
		os.Symlink("missing", filepath.Join(root, "dangling")),
		syscall.Mkfifo(filepath.Join(root, "pipe"), 0o600),
		os.Symlink(root, filepath.Join(dir, "link")),
	)
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"tree", "link", "tree/cur/mail"} {
		if err := SyncTree(filepath.Join(dir, path)); err != nil {
			t.Errorf("%s: %v", path, err)
		}
	}
	if err := SyncTree(filepath.Join(dir, "missing")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing tree: %v", err)
	}
}

func TestSyncFiles(t *testing.T) {
	dir := t.TempDir()
	mail := filepath.Join(dir, "mail")
	if err := os.WriteFile(mail, []byte("mail"), 0o400); err != nil {
		t.Fatal(err)
	}
	if err := SyncFiles([]string{mail}); err != nil {
		t.Error(err)
	}
	if err := SyncFiles([]string{mail, filepath.Join(dir, "missing")}); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("with a missing file: %v", err)
	}
}
