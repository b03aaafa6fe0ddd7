//go:build linux

package postgres

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	blobfs "github.com/starling-mail/starling/internal/mailstore/blob/fs"
	"github.com/starling-mail/starling/mailbox"
)

// TestFullDisk fills the disk of the database and that of the shared directory. The store must tell
// this until there is space again, although it still accepts small changes.
func TestFullDisk(t *testing.T) {
	dir := t.TempDir()
	if err := syscall.Mount("starling", dir, "tmpfs", 0, "size=64m"); err != nil {
		t.Skipf("cannot mount a small file system here: %v", err)
	}
	t.Cleanup(func() { syscall.Unmount(dir, syscall.MNT_DETACH) })
	space, filler := filepath.Join(dir, "database"), filepath.Join(dir, "other")
	if err := os.Mkdir(space, 0o700); err != nil {
		t.Fatal(err)
	}
	server := start(t)
	t.Cleanup(func() { server.Close() })
	process, err := os.Stat(fmt.Sprint("/proc/", server.Pid()))
	if err != nil {
		t.Fatal(err)
	}
	owner := process.Sys().(*syscall.Stat_t)
	for _, path := range []string{dir, space} {
		if err := os.Chown(path, int(owner.Uid), int(owner.Gid)); err != nil {
			t.Fatal(err)
		}
	}
	for path := filepath.Dir(dir); path != os.TempDir(); path = filepath.Dir(path) { // PostgreSQL runs as another user
		if err := os.Chmod(path, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	exec(t, server.URL("postgres"), `CREATE TABLESPACE small LOCATION '`+space+`'`)
	exec(t, server.URL("postgres"), `CREATE DATABASE mail TEMPLATE template0 TABLESPACE small`)
	files, err := blobfs.OS(filepath.Join(dir, "blobs"))
	if err != nil {
		t.Fatal(err)
	}
	blobs, err := blobfs.Open(files)
	if err != nil {
		t.Fatal(err)
	}
	s := open(t, Options{URL: server.URL("mail"), Blobs: blobs, Inline: 100_000, Uncompress: true, MaintainEvery: time.Hour})
	account, inbox := addAccount(t, s, "ada")
	fill := func(size int) {
		t.Helper()
		for {
			switch _, err := try(s, inbox, mail(1, size)); {
			case mailbox.KindOf(err) == mailbox.Limit:
				return
			case err != nil:
				t.Fatal(err)
			}
		}
	}
	check := func(when, want string) {
		t.Helper()
		if got := s.Trouble(); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: the trouble is %q, want %q", when, got, want)
		}
	}
	other, err := os.Create(filler)
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if err := syscall.Fallocate(int(other.Fd()), 0, 0, 32<<20); err != nil {
		t.Fatal(err)
	}
	check("at first", "")
	fill(1 << 20)
	check("after a large message", "shared directory")
	fill(50_000)
	check("after a small message", "database")
	if err := s.Subscribe(t.Context(), account, "other", true); err != nil {
		t.Errorf("a small change on the full disk: %v", err)
	}
	s.seekSpace(t.Context())
	check("while the disk is full", "database")
	if err := other.Truncate(0); err != nil {
		t.Fatal(err)
	}
	s.seekSpace(t.Context())
	add(t, s, inbox, mail(1, 1<<20))
	check("when there is space", "")
}
