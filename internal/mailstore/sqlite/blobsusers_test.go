package sqlite

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// TestResumeCleanupOnClone: a clone cannot take the blobs while the original runs.
func TestResumeCleanupOnClone(t *testing.T) {
	t.Parallel()
	original := open(t, Options{NoMaintenance: true})
	account(t, original, "ada")
	o := original.o
	o.Dir = t.TempDir()
	noError(t, os.WriteFile(filepath.Join(o.Dir, databaseName), closedDatabase(t, original), 0o600))
	noError(t, os.Symlink(filepath.Join(original.o.Dir, blobsName), filepath.Join(o.Dir, blobsName)))
	original = open(t, original.o)
	clone := open(t, o)
	if err := clone.ResumeCleanup(t.Context()); mailbox.KindOf(err) != mailbox.InUse {
		t.Errorf("got %v, want a refusal", err)
	}
	noError(t, original.Close())
	noError(t, clone.ResumeCleanup(t.Context()))
}
