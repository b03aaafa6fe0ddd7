package upstream

import (
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// TestEffectFollowsKnownModSeq: the answer to STORE becomes a Change only if no other change can lie
// between it and the known state.
func TestEffectFollowsKnownModSeq(t *testing.T) {
	for name, c := range map[string]struct {
		uid    imap.UID
		modseq mailbox.ModSeq
		want   bool
	}{
		"next":            {3, 11, true},
		"after a gap":     {3, 12, false},
		"unknown message": {5, 11, false},
		"other message":   {1, 11, false},
	} {
		w := flagWriter{native: true, known: nativeState{modseq: 10, uidNext: 5}, uids: uidRange(3, 9), rows: []conn.Row{{UID: c.uid, ModSeq: c.modseq, HasFlags: true}}}
		e, _ := w.effect(&box{})
		same(t, name, e != nil, c.want)
	}
	n := &nativeSource{state: nativeState{modseq: 9}}
	change, _ := n.applyEffect(&mailbox.Change{Prev: 10, ModSeq: 11})
	same(t, "applied after a gap", change != nil, false)
}
