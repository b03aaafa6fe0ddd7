package sqlite

import (
	"os"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
)

// TestOrphans checks that old blobs that a killed process left without a message are deleted after
// their quarantine. Recent blobs stay, and so do the blobs of messages and of a draft in progress.
func TestOrphans(t *testing.T) {
	t.Parallel()
	dir := dirWithSchema(t)
	s := open(t, Options{Dir: dir, Inline: 1000})
	_, inbox := account(t, s, "ada")
	add(t, s, inbox, mail(1, 5000))
	for range 3 {
		orphan(t, s)
	}
	old := time.Now().Add(-orphanAge)
	eachBlob(t, s, func(file string) error { return os.Chtimes(file, old, old) })
	orphan(t, s)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = open(t, Options{Dir: dir, Inline: 1000, NoMaintenance: true})
	d := receive(t, s, mail(2, 5000))
	defer d.Discard()
	blobs := func() (n int) {
		eachBlob(t, s, func(string) error { n++; return nil })
		return n
	}
	cleanUp(t, s)
	if n := blobs(); n != 6 {
		t.Errorf("%d blobs during the quarantine, want all 6", n)
	}
	endQuarantine(t, s)
	cleanUp(t, s)
	if _, err := s.Append(t.Context(), inbox, []mailstore.Incoming{{Draft: d}}); err != nil {
		t.Fatal(err)
	}
	if got := body(t, s, inbox, 2); len(got) < 5000 || blobs() != 3 {
		t.Errorf("the draft has %d bytes, there are %d blobs", len(got), blobs())
	}
}
