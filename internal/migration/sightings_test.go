package migration

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/transfer/imapimport"
)

// TestFindForeign lets one run see the source, and a later one judge the target.
func TestFindForeign(t *testing.T) {
	twin := imapimport.Message{UID: 10, Size: 100} // has the size and the date of UID 3
	for name, c := range map[string]struct {
		change func(later, target *imapimport.Mailbox)
		want   string
	}{
		"a copy":                 {func(_, _ *imapimport.Mailbox) {}, ""},
		"a copy with new UIDs":   {func(_, b *imapimport.Mailbox) { b.UIDValidity, b.Messages[0].UID = 8, 1 }, ""},
		"expunged at the source": {func(b, _ *imapimport.Mailbox) { b.Messages = nil }, ""},
		"another date":           {func(_, b *imapimport.Mailbox) { b.Messages[0].Received = time.Unix(1, 0) }, "INBOX.Lists, UID 3"},
		"another size":           {func(_, b *imapimport.Mailbox) { b.Messages[1].Size++ }, "INBOX.Lists, UID 5"},
		"a twin at the target":   {func(_, b *imapimport.Mailbox) { b.Messages = append(b.Messages, twin) }, "INBOX.Lists, UID 10"},
		"a twin at both": {func(later, target *imapimport.Mailbox) {
			later.Messages = []imapimport.Message{twin}
			target.Messages = append(target.Messages, twin)
		}, ""},
		"moved to a mailbox with the same UIDs": {func(later, target *imapimport.Mailbox) {
			later.Name = "INBOX.Other"
			target.Messages = append(target.Messages, twin)
		}, ""},
	} {
		path := filepath.Join(t.TempDir(), "seen")
		first, err := openSightings(path, true)
		must(t, err)
		must(t, first.add(testAccount().boxes...))
		first.close(true)

		later, target := testAccount(), testAccount()
		c.change(&later.boxes[0], &target.boxes[0])
		second, err := openSightings(path, false)
		must(t, err)
		must(t, second.add(later.boxes...))
		if got := describeForeign(second.findForeign(target.boxes, false)); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
		second.close(false)
		if _, err := os.Stat(path); err == nil {
			t.Errorf("%s: the file is left", name)
		}
	}
}

func TestHasExpunged(t *testing.T) {
	for m, want := range map[messageRef]bool{
		{uidValidity: 7, uid: 9}:  true,
		{uidValidity: 7, uid: 10}: false,
		{uidValidity: 7, uid: 5}:  false,
		{uidValidity: 8, uid: 9}:  false,
	} {
		if got := testAccount().hasExpunged(m); got != want {
			t.Errorf("%+v: got %t, want %t", m, got, want)
		}
	}
}

// TestTwinsAreNoCopies has mail with the size and the date of another message.
func TestTwinsAreNoCopies(t *testing.T) {
	seen, err := openSightings(filepath.Join(t.TempDir(), "seen"), true)
	must(t, err)
	defer seen.close(false)
	source := testAccount()
	must(t, seen.add(source.boxes...))
	twin := imapimport.Message{UID: 10, Size: 100}

	target := testAccount()
	target.kept = &imapimport.Mailbox{Messages: []imapimport.Message{twin}}
	if copies, others := seen.splitKept(target); len(copies) != 0 || len(others) != 1 {
		t.Errorf("beside the copy: got the copies %v and the others %v", copies, others)
	}
	target.boxes[0].Messages = nil
	if copies, others := seen.splitKept(target); len(copies) != 1 || len(others) != 0 {
		t.Errorf("alone: got the copies %v and the others %v", copies, others)
	}
	target.boxes[0].Messages = []imapimport.Message{twin}
	if got := describeForeign(seen.findForeign(target.boxes, true)); got != "INBOX.Lists, UID 10" {
		t.Errorf("in the built-in store, before the original is copied: got %q", got)
	}

	rec := record{Mailboxes: map[string]position{"INBOX.Lists": {UIDValidity: 7, UIDNext: 10}}}
	source.boxes[0].Messages = append(source.boxes[0].Messages, twin)
	if late := rec.lateMail(source, testAccount()); len(late) != 1 || late[0].UIDs != "10" {
		t.Errorf("got the late mail %v, want UID 10", late)
	}
	if late := rec.lateMail(source, source); late != nil {
		t.Errorf("got the late mail %v after it was fetched", late)
	}
}

func TestKnownSightingsAreNotWrittenAgain(t *testing.T) {
	r := newBareRun(t)
	var sizes []int64
	for range 2 {
		must(t, r.seen.add(testAccount().boxes...))
		info, err := os.Stat(r.path(".seen"))
		must(t, err)
		sizes = append(sizes, info.Size())
	}
	if sizes[0] != sizes[1] {
		t.Errorf("the file grows: %v", sizes)
	}
}

// TestSecondCopyWithOriginalUIDIsForeign: some servers give all mailboxes of an account one UIDVALIDITY.
func TestSecondCopyWithOriginalUIDIsForeign(t *testing.T) {
	r := newBareRun(t)
	must(t, r.seen.add(testAccount().boxes...))
	boxes := append(testAccount().boxes, testAccount().boxes...)
	boxes[1].Name = "Other"
	renumbered := testAccount().boxes
	renumbered[0].UIDValidity++
	if got := r.seen.findForeign(renumbered, true); got != nil {
		t.Errorf("under another UIDVALIDITY: got %v", got)
	}
	if got := describeForeign(r.seen.findForeign(boxes, true)); got != "Other, UID 3,5" {
		t.Errorf("got %q", got)
	}
}

// TestIncompleteSightingsStayIncomplete: later runs must know it too, but the file must not grow with each.
func TestIncompleteSightingsStayIncomplete(t *testing.T) {
	path := filepath.Join(t.TempDir(), "seen")
	for run := range 3 {
		seen, err := openSightings(path, run == 0)
		must(t, err)
		if seen.incomplete != (run > 0) {
			t.Errorf("run %d: incomplete is %t", run, seen.incomplete)
		}
		must(t, seen.markIncomplete())
		must(t, seen.add(testAccount().boxes...))
		seen.close(true)
	}
	text, err := os.ReadFile(path)
	if err != nil || strings.Count(string(text), "incomplete") != 1 {
		t.Errorf("got %s and %v", text, err)
	}
}
