package migration

import (
	"slices"
	"testing"

	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
	"github.com/starling-mail/starling/mailbox"
)

// TestOnlyKnownCopiesMakeDuplicates has a target with the same text in two mailboxes.
func TestOnlyKnownCopiesMakeDuplicates(t *testing.T) {
	box := func(name string) imapimport.Mailbox {
		return imapimport.Mailbox{Name: name, UIDValidity: 7, Messages: []imapimport.Message{{UID: 1, Size: 4}}}
	}
	r := newBareRun(t)
	r.target = backendWithMail(map[string]string{"UID": `* 1 FETCH (UID 1 BODY[] "text")` + "\n$ OK done"}).account()
	check := func(target inventory) error {
		must(t, r.findDuplicates(t.Context(), target))
		return r.checkTarget(inventory{}, target)
	}
	both := inventory{boxes: []imapimport.Mailbox{box("A"), box("B")}}
	wantError(t, "both are the target's own", check(both), "A, UID 1; B, UID 1")

	must(t, r.seen.add(box("A")))
	wantError(t, "one is a copy", check(both), "")

	putAside := inventory{boxes: both.boxes[:1], kept: new(box(keptName))}
	r.result.Kept = new(LateMail)
	wantError(t, "the other was put aside", check(putAside), "")
	if removable, _ := r.splitKept(putAside); len(removable) != 1 || r.result.Kept != nil {
		t.Errorf("%v may be removed, and %+v is kept", removable, r.result.Kept)
	}
}

// TestLargestViewStays: two views have the only copies of a message.
func TestLargestViewStays(t *testing.T) {
	view := func(name string, messages ...imapimport.Message) imapimport.Mailbox {
		return imapimport.Mailbox{Name: name, LocalName: name, Path: name, View: true, UIDValidity: 7, Messages: messages}
	}
	filed := imapimport.Message{UID: 2, Size: 2}
	inbox := imapimport.Mailbox{Name: mailbox.Inbox, LocalName: mailbox.Inbox, Messages: []imapimport.Message{filed}}
	archived := imapimport.Message{UID: 1, Size: 1}
	source := inventory{boxes: []imapimport.Mailbox{view("All", archived, filed), view("Flagged", archived), inbox}}
	// An import leaves views out, even if an earlier one has copied them.
	target := inventory{boxes: []imapimport.Mailbox{{LocalName: "Flagged", Messages: []imapimport.Message{archived}}}}
	r := newBareRun(t)
	r.plan.Target = placement.Side{}
	r.source = backendWithMail(map[string]string{"EXAMINE": refusedForNow}).account()
	r.source.headers = map[messageRef]digest{}
	for _, m := range refsOf(source.boxes...) {
		r.source.headers[m] = digest{1}
	}
	_ = r.leaveOutViews(t.Context(), &source, &target) // the second look at All fails
	if !slices.Equal(source.views, []string{"Flagged"}) {
		t.Errorf("%q are left out", source.views)
	}
}
