package changeform

import (
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/eventbus/codec"
	"github.com/starling-mail/starling/mailbox"
)

// accepting returns the sorted names of the predicates that accept an event.
func accepting(e mailbox.Event) string {
	var names []string
	for name, accepts := range map[string]bool{
		"IsHint":           IsHint(e.Change),
		"IsDeliveryHint":   IsDeliveryHint(&e),
		"IsOnlyProgress":   IsOnlyProgress(e.Change),
		"IsUnknownChanges": IsUnknownChanges(e.Change),
		"LacksCounts":      LacksCounts(e.Change),
		"LacksModSeq":      LacksModSeq(e.Change),
		"LacksPrev":        LacksPrev(e.Change),
	} {
		if accepts {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

// TestPredicates: each form has the same predicates on its own node, and on another one with either codec.
func TestPredicates(t *testing.T) {
	const (
		line     = 1<<64 - 2
		progress = "IsOnlyProgress LacksCounts LacksPrev"
	)
	box, account := mailbox.NewID(), mailbox.NewAccountID()
	uids := imap.UIDSetNum(3)
	transaction := mailbox.Change{Mailbox: box, Account: account, Prev: 6, ModSeq: 7, Counts: mailbox.Counts{UIDNext: 4}}
	large := transaction
	large.Truncated = true
	uncounted := large
	uncounted.Counts = mailbox.Counts{}
	for name, test := range map[string]struct {
		change *mailbox.Change
		want   string
	}{
		"transaction":                  {&transaction, ""},
		"large transaction":            {&large, ""},
		"large one without counts":     {&uncounted, "LacksCounts"},
		"progress":                     {Progress(box, account, line, 7), progress},
		"progress to the first ModSeq": {Progress(box, account, line, 1), "IsHint " + progress},
		"write hint":                   {WriteHint(box, account, line, nil), "IsHint " + progress},
		"write hint with messages":     {WriteHint(box, account, line, uids), "IsHint " + progress},
		"delivery hint":                {DeliveryHint(account, line), "IsDeliveryHint IsHint " + progress},
		"early expunge":                {EarlyExpunge(box, account, line, uids), "LacksModSeq LacksPrev"},
		"unknown changes":              {UnknownChanges(box, account, line, uids), "IsOnlyProgress IsUnknownChanges LacksCounts LacksModSeq LacksPrev"},
	} {
		event := mailbox.ChangeEvent(test.change)
		if got := accepting(event); got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
		for _, c := range []codec.Codec{codec.MessagePack, codec.JSON} {
			encoded, err := c.AppendEvent(nil, &event)
			if err != nil {
				t.Fatalf("%s, %v: %v", name, c, err)
			}
			frame, err := codec.Decode(c.AppendFrame(nil, 1, 0, [][]byte{encoded}))
			if err != nil || len(frame.Events) != 1 {
				t.Fatalf("%s, %v: got %+v, %v", name, c, frame, err)
			}
			if got := accepting(frame.Events[0]); got != test.want {
				t.Errorf("%s, %v: got %q, want %q", name, c, got, test.want)
			}
		}
	}
}
