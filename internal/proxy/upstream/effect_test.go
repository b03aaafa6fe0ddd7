package upstream

import (
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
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
		w := flagWriter{native: true, stateBefore: nativeState{modseq: 10, uidNext: 5}, uids: uidRange(3, 9), rows: []imapclient.Row{{UID: c.uid, ModSeq: c.modseq, HasFlags: true}}}
		e, _ := w.effect(&box{}, 0)
		same(t, name, e != nil, c.want)
	}
	n := &nativeSource{state: nativeState{modseq: 9}}
	change, _ := n.applyEffect(&mailbox.Change{Prev: 10, ModSeq: 11})
	same(t, "applied after a gap", change != nil, false)
}

// TestEffectOfSeveralSteps: Cyrus gives each changed message its own mod-sequence. The answer is the whole
// change only if it has each of them, and the server has reported nothing else.
func TestEffectOfSeveralSteps(t *testing.T) {
	for name, c := range map[string]struct {
		modseqs  []mailbox.ModSeq
		reported mailbox.ModSeq
		want     mailbox.ModSeq // 0: no effect
	}{
		"each step":                {[]mailbox.ModSeq{11, 12, 13}, 13, 13},
		"two steps":                {[]mailbox.ModSeq{11, 12}, 12, 12},
		"a step is missing":        {[]mailbox.ModSeq{11, 13}, 13, 0},
		"an expunge was reported":  {[]mailbox.ModSeq{11, 12, 13}, 0, 0},
		"a later step is reported": {[]mailbox.ModSeq{11, 12}, 13, 0},
	} {
		w := flagWriter{native: true, stateBefore: nativeState{modseq: 10, uidNext: 9}, uids: uidRange(1, 8)}
		for i, modseq := range c.modseqs {
			w.rows = append(w.rows, imapclient.Row{UID: imap.UID(i + 1), ModSeq: modseq, HasFlags: true})
		}
		e, _ := w.effect(&box{}, c.reported)
		same(t, name, e != nil, c.want != 0)
		if e != nil {
			same(t, name, []any{e.Prev, e.ModSeq, e.Merged}, []any{10, c.want, true})
		}
	}
}

// TestEffectWaitsForEarlierChanges: a tracker has read changes that the watcher has not published yet.
// Webhooks must get these before the effect of a client's STORE.
func TestEffectWaitsForEarlierChanges(t *testing.T) {
	for watcherAt, published := range map[mailbox.ModSeq]bool{8: false, 10: true} {
		n := &nativeSource{box: &box{}, state: nativeState{modseq: 10}}
		w := &mailboxWatcher{syncer: &nativeSyncer{n: n, known: Known{ModSeq: watcherAt}}}
		n.box.watcher = w
		effect := &mailbox.Change{Prev: 10, ModSeq: 11, Flags: []mailbox.FlagChange{{UIDs: uidRange(3, 3)}}}
		change, news := n.applyEffect(effect)
		same(t, "the writer gets the effect", change == effect, true)
		same(t, "published at once", news, published)
		same(t, "the watcher resyncs", w.unpolled.made, !published)
	}
}
