package sqlite

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

func TestEraseFeed(t *testing.T) {
	t.Parallel()
	const preview = "the diagnosis"
	dir := dirWithSchema(t)
	s := open(t, Options{Dir: dir, EraseFeed: true, MaintainEvery: time.Hour})
	onDisk := func() bool {
		t.Helper()
		if err := s.Maintain(t.Context()); err != nil {
			t.Fatal(err)
		}
		names, _ := filepath.Glob(filepath.Join(dir, "*.db*")) // the pattern is valid
		for _, name := range names {
			text, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			if bytes.Contains(text, []byte(preview)) {
				return true
			}
		}
		return false
	}
	lease, err := s.LeaseGroup(t.Context(), "hook", "node", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	event := mailbox.Event{Kind: mailbox.EventWatched, Account: mailbox.NewAccountID(), Report: preview}
	if err := s.RecordEvents(t.Context(), []mailbox.Event{event}); err != nil {
		t.Fatal(err)
	}
	if err := s.exec(t.Context(), "test", `UPDATE feed SET at = at - 60000000`); err != nil { // a minute passes
		t.Fatal(err)
	}
	if !onDisk() {
		t.Fatal("an event was removed before the group had handled it")
	}
	end, err := s.FeedEnd(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := s.AdvanceGroup(t.Context(), lease, mailstore.Progress{Cursor: end}); err != nil {
		t.Fatal(err)
	}
	if onDisk() {
		t.Error("a handled event is still on the disk")
	}
}
