package webhook

import (
	"testing"

	"github.com/starling-mail/starling/internal/format/changeform"
	"github.com/starling-mail/starling/mailbox"
)

func TestOverlappingChangesHaveDifferentIDs(t *testing.T) {
	box := mailbox.NewID()
	since := func(prev mailbox.ModSeq) mailbox.Event {
		return mailbox.ChangeEvent(&mailbox.Change{Mailbox: box, Prev: prev, ModSeq: 87})
	}
	ids := map[string]bool{}
	for _, prev := range []mailbox.ModSeq{0, 84, 85, 86, 85} {
		ids[idOf(since(prev))] = true
	}
	if len(ids) != 4 {
		t.Errorf("four different changes have %d IDs", len(ids))
	}
	if e := since(86); idOf(e) != changeform.ID(e) {
		t.Error("a single change has another ID than in released versions")
	}
}
