package upstream

import (
	"errors"
	"fmt"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

func TestEmptyExpunge(t *testing.T) {
	if expungedBy(nil) != nil || new(box).expunged(nil) != nil {
		t.Error("an expunge without messages is a change")
	}
}

func TestCanUndo(t *testing.T) {
	for name, c := range map[string]struct {
		transferred
		onlyName, want bool
	}{
		"copies":                 {transferred{done: true, uidValidity: 7}, false, true},
		"no copies":              {transferred{uidValidity: 7}, false, false},
		"originals are gone":     {transferred{done: true, uidValidity: 7, moved: true}, false, false},
		"unknown copies":         {transferred{done: true, uidValidity: 7, keepCopies: true}, false, false},
		"another UIDVALIDITY":    {transferred{done: true, uidValidity: 8}, false, false},
		"an unknown UIDVALIDITY": {transferred{done: true, uidValidity: 8}, true, true},
	} {
		dest := new(box)
		dest.uidValidity = 7
		dest.onlyName = c.onlyName
		same(t, name, c.canUndo(dest), c.want)
	}
}

func TestPlausibleCopyUID(t *testing.T) {
	before := &imapclient.StatusData{UIDValidity: 7, UIDNext: 10}
	for name, c := range map[string]struct {
		source, dest imap.UIDSet
		want         bool
	}{
		"new UIDs":              {uidRange(1, 2), uidRange(10, 11), true},
		"fewer copies":          {uidRange(1, 2), uidRange(10, 10), false},
		"an old UID":            {uidRange(1, 2), uidRange(9, 10), false},
		"an unrequested source": {uidRange(2, 3), uidRange(10, 11), false},
	} {
		cmd := &imapclient.Copy{UIDValidity: 7, Source: c.source, Dest: c.dest}
		same(t, name, plausibleCopyUID(cmd, uidRange(1, 2), before), c.want)
	}
}

// TestEffectOfEachRow gives STORE of the messages 3 to 9 each kind of answer with one row.
func TestEffectOfEachRow(t *testing.T) {
	const change, nothing, unknown = "a change", "no change", "unknown"
	known := nativeState{modseq: 10, uidNext: 5}
	outcome := func(w flagWriter) string {
		w.stateBefore = known
		w.uids = uidRange(3, 9)
		switch effect, complete := w.effect(new(box), 0); {
		case !complete:
			return unknown
		case effect == nil:
			return nothing
		case effect.Merged:
			return "several changes"
		}
		return change
	}
	for name, c := range map[string]struct {
		uid              imap.UID
		modseq           mailbox.ModSeq
		mirrored, native string
	}{
		"no UID":                  {0, 11, unknown, unknown},
		"no UID in an old row":    {0, 10, unknown, unknown},
		"no mod-sequence":         {3, 0, change, unknown},
		"an earlier mod-sequence": {3, 9, change, nothing},
		"the known mod-sequence":  {3, 10, change, nothing},
		"the next mod-sequence":   {3, 11, change, change},
		"a skipped mod-sequence":  {3, 12, change, unknown},
		"the last known message":  {4, 11, change, change},
		"a message at UIDNEXT":    {5, 11, change, unknown},
		"a message above UIDNEXT": {6, 11, change, unknown},
		"an old row at UIDNEXT":   {5, 10, change, nothing},
		"an unrequested message":  {2, 11, change, unknown},
		"an unrequested old row":  {1, 10, change, nothing},
	} {
		for native, want := range map[bool]string{false: c.mirrored, true: c.native} {
			row := imapclient.Row{UID: c.uid, ModSeq: c.modseq, HasFlags: true}
			name := fmt.Sprintf("%s, native %v", name, native)
			same(t, name, outcome(flagWriter{native: native, rows: []imapclient.Row{row}}), want)
			same(t, name+", unclear", outcome(flagWriter{native: native, rows: []imapclient.Row{row}, rowsIncomplete: true}), unknown)
			row.HasFlags = false
			same(t, name+", no flags", outcome(flagWriter{native: native, rows: []imapclient.Row{row}}), unknown)
		}
	}
	same(t, "no row", outcome(flagWriter{}), unknown)
	same(t, "no row with QRESYNC", outcome(flagWriter{native: true}), nothing)
}

func TestRefusesKeywords(t *testing.T) {
	refusal := &imapclient.StatusError{Type: imap.StatusResponseTypeNo}
	keyword := mailbox.NewFlags("$Work")
	same(t, "a refusal of a keyword", refusesKeywords(refusal, keyword), true)
	same(t, "a refusal of a system flag", refusesKeywords(refusal, mailbox.NewFlags(imap.FlagSeen)), false)
	same(t, "another error", refusesKeywords(errors.New("broken"), keyword), false)
}
