package postgres

import (
	"archive/zip"
	"os"
	"path/filepath"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore/blob/fs"
	"github.com/starling-mail/starling/mailbox"
)

// TestFirstRelease opens a store that release 0.1.0 has written. testdata/v1.zip has its dump and its blobs.
func TestFirstRelease(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	archive, err := zip.OpenReader("testdata/v1.zip")
	must(err)
	defer archive.Close()
	dir := t.TempDir()
	must(os.CopyFS(dir, archive))
	dump, err := os.ReadFile(filepath.Join(dir, "mail.sql"))
	must(err)
	url := database(t)
	exec(t, url, `DROP SCHEMA public CASCADE; CREATE SCHEMA public`)
	exec(t, url, string(dump))
	files, err := fs.OS(filepath.Join(dir, "blobs"))
	must(err)
	oldBlobs, err := fs.Open(files)
	must(err)

	s := open(t, Options{URL: url, Blobs: oldBlobs})
	if findings := check(t, s, true); len(findings) > 0 {
		t.Errorf("check: %+v", findings)
	}
	u, err := s.User(t.Context(), "alice@example.org")
	must(err)
	for name, want := range map[string]struct {
		messages uint32
		size     int64
	}{mailbox.Inbox: {32, 4529}, "Work": {4, 432555}, "Entwürfe": {1, 145}} {
		box, err := s.Lookup(t.Context(), u.Account, name)
		must(err)
		if box.Counts.Messages != want.messages || box.Counts.Size != want.size {
			t.Errorf("%s has %+v, want %+v", name, box.Counts, want)
		}
	}
}
