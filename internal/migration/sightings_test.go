package migration

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/starling-mail/starling/transfer/remote"
)

// TestFindForeign lets one run see the source, and a later one judge the target.
func TestFindForeign(t *testing.T) {
	twin := remote.Message{UID: 10, Size: 100} // has the size and the date of UID 3
	for name, c := range map[string]struct {
		change func(later, target *remote.Mailbox)
		want   string
	}{
		"a copy":                 {func(_, _ *remote.Mailbox) {}, ""},
		"a copy with new UIDs":   {func(_, b *remote.Mailbox) { b.UIDValidity, b.Messages[0].UID = 8, 1 }, ""},
		"expunged at the source": {func(b, _ *remote.Mailbox) { b.Messages = nil }, ""},
		"another date":           {func(_, b *remote.Mailbox) { b.Messages[0].Received = time.Unix(1, 0) }, "INBOX.Lists, UID 3"},
		"another size":           {func(_, b *remote.Mailbox) { b.Messages[1].Size++ }, "INBOX.Lists, UID 5"},
		"a twin at the target":   {func(_, b *remote.Mailbox) { b.Messages = append(b.Messages, twin) }, "INBOX.Lists, UID 10"},
		"a twin at both": {func(later, target *remote.Mailbox) {
			later.Messages = []remote.Message{twin}
			target.Messages = append(target.Messages, twin)
		}, ""},
		"moved to a mailbox with the same UIDs": {func(later, target *remote.Mailbox) {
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
		if got := describeForeign(second.findForeign(target.boxes)); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
		second.close(false)
		if _, err := os.Stat(path); err == nil {
			t.Errorf("%s: the file is left", name)
		}
	}
}

func TestHasExpunged(t *testing.T) {
	for m, want := range map[foreignMail]bool{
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

func TestLateMailThatWasFetched(t *testing.T) {
	source := testAccount()
	rec := record{Mailboxes: map[string]position{"INBOX.Lists": {UIDValidity: 7, UIDNext: 3}}}
	late := rec.lateMail(source, map[fingerprint]bool{fingerprintOf(source.boxes[0].Messages[0]): true})
	if len(late) != 1 || late[0].UIDs != "5" {
		t.Errorf("got %v, want only UID 5", late)
	}
}

func TestKeepsInboxPrefix(t *testing.T) {
	for name, want := range map[string]bool{"INBOX/Lists": true, "Lists": false} {
		store := inventory{boxes: []remote.Mailbox{{Name: name, UIDValidity: 7}}}
		if got := keepsInboxPrefix(testAccount(), store); got != want {
			t.Errorf("with the copy %s: got %t, want %t", name, got, want)
		}
	}
}
