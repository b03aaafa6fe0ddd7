package migration

import (
	"testing"
	"time"

	"github.com/starling-mail/starling/transfer/remote"
)

func TestTargetWithMailOfItsOwn(t *testing.T) {
	delivered := remote.Message{UID: 10, Size: 100, Received: time.Unix(1e9, 0)}
	for name, c := range map[string]struct {
		change  func(source, target *remote.Mailbox)
		refused bool
	}{
		"a copy":                     {func(_, _ *remote.Mailbox) {}, false},
		"a copy with new UIDs":       {func(_, b *remote.Mailbox) { b.UIDValidity, b.Messages[0].UID = 8, 1 }, false},
		"expunged at the source":     {func(b, _ *remote.Mailbox) { b.Messages = b.Messages[1:] }, false},
		"expunged, and then renamed": {func(b, _ *remote.Mailbox) { b.Messages, b.LocalName, b.Path = nil, "Old", "Old" }, false},
		"delivered to the target":    {func(_, b *remote.Mailbox) { b.Messages = append(b.Messages, delivered) }, true},
		"delivered before any copy": {func(_, b *remote.Mailbox) {
			b.UIDValidity = 8
			b.Messages = []remote.Message{{UID: 1, Size: 7}}
		}, true},
		"both sides have used the UID": {func(source, target *remote.Mailbox) {
			source.UIDNext = 11
			source.Messages = append(source.Messages, remote.Message{UID: 10, Size: 100})
			target.Messages = append(target.Messages, delivered)
		}, true},
	} {
		source, target := testAccount(), testAccount()
		c.change(&source.boxes[0], &target.boxes[0])
		var o origin
		o.add(source)
		if err := o.check(target); (err != nil) != c.refused {
			t.Errorf("%s: got %v, want a refusal: %t", name, err, c.refused)
		}
	}
}

func TestMailboxDeletedDuringTheRun(t *testing.T) {
	var o origin
	o.add(testAccount())
	o.add(inventory{})
	if err := o.check(testAccount()); err != nil {
		t.Error(err)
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
