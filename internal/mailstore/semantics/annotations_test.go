package semantics

import (
	"reflect"
	"strings"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

func TestAnnotationsRoundTrip(t *testing.T) {
	list := []mailbox.Annotation{
		{Name: "/shared/comment", Value: []byte("a\x00\xff")},
		{Mailbox: mailbox.NewID(), User: mailbox.NewAccountID(), Name: "/private/comment", Value: []byte{}},
	}
	text, err := FormatAnnotations(list)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := ParseAnnotations(text); err != nil || !reflect.DeepEqual(got, list) {
		t.Errorf("%+v, %v", got, err)
	}
	if got, err := ParseAnnotations(""); got != nil || err != nil {
		t.Errorf("%+v, %v", got, err)
	}
	for _, text := range []string{"{", `[{"Mailbox":"x"}]`, `[{"User":"00"}]`} {
		if _, err := ParseAnnotations(text); mailbox.KindOf(err) != mailbox.Corrupt {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestAnnotate(t *testing.T) {
	account, user, box, gone := mailbox.NewAccountID(), mailbox.NewAccountID(), mailbox.NewID(), mailbox.NewID()
	boxes := map[mailbox.ID]string{box: "Work"}
	note := func(box mailbox.ID, user mailbox.AccountID, name string, value []byte) mailbox.Annotation {
		return mailbox.Annotation{Mailbox: box, User: user, Name: name, Value: value}
	}
	have := []mailbox.Annotation{
		note(gone, mailbox.AccountID{}, "/shared/comment", []byte("of a deleted mailbox")),
		note(box, user, "/private/comment", []byte("old")),
	}
	now, events, err := Annotate("annotate", account, have, []mailbox.Annotation{
		note(box, user, "/private/comment", nil),
		note(box, user, "/private/none", nil), // there was none
		note(box, mailbox.AccountID{}, "/shared/comment", []byte("a")),
		note(box, mailbox.AccountID{}, "/shared/comment", []byte("b")),
		note(box, mailbox.AccountID{}, "/shared/x", []byte{}),
	}, boxes, 0)
	if err != nil {
		t.Fatal(err)
	}
	if want := []mailbox.Annotation{
		note(box, mailbox.AccountID{}, "/shared/comment", []byte("b")),
		note(box, mailbox.AccountID{}, "/shared/x", []byte{}),
	}; !reflect.DeepEqual(now, want) {
		t.Errorf("%+v", now)
	}
	if want := []mailbox.Event{
		{Kind: mailbox.EventMetadataChanged, Account: account, Mailbox: box, User: user, Name: "Work", OldName: "/private/comment"},
		{Kind: mailbox.EventMetadataChanged, Account: account, Mailbox: box, Name: "Work", OldName: "/shared/comment /shared/x"},
	}; !reflect.DeepEqual(events, want) {
		t.Errorf("%+v", events)
	}
	if _, _, err := Annotate("annotate", account, nil, []mailbox.Annotation{note(gone, user, "/private/comment", nil)}, boxes, 0); mailbox.KindOf(err) != mailbox.NonExistent {
		t.Error(err)
	}
}

func TestAnnotationLimit(t *testing.T) {
	account := mailbox.NewAccountID()
	note := func(n int) []mailbox.Annotation {
		return []mailbox.Annotation{{Name: "/shared/comment", Value: []byte(strings.Repeat("x", n))}}
	}
	const limit = 200
	full := limit - annotationCost - len("/shared/comment")
	if _, _, err := Annotate("annotate", account, nil, note(full), nil, limit); err != nil {
		t.Error(err)
	}
	if _, _, err := Annotate("annotate", account, nil, note(full+1), nil, limit); mailbox.KindOf(err) != mailbox.Limit {
		t.Error(err)
	}
	if _, _, err := Annotate("annotate", account, note(1000), note(999), nil, limit); err != nil {
		t.Errorf("a smaller value was refused above the limit: %v", err)
	}
}

// TestAnnotationLimitOfOthers checks that the private annotations of other users leave room for
// those of the owner.
func TestAnnotationLimitOfOthers(t *testing.T) {
	owner, guest, box := mailbox.NewAccountID(), mailbox.NewAccountID(), mailbox.NewID()
	boxes := map[mailbox.ID]string{box: "Work"}
	note := func(user mailbox.AccountID) []mailbox.Annotation {
		return []mailbox.Annotation{{Mailbox: box, User: user, Name: "/private/comment", Value: make([]byte, 300)}}
	}
	if _, _, err := Annotate("annotate", owner, nil, note(guest), boxes, 1000); mailbox.KindOf(err) != mailbox.Limit {
		t.Errorf("a guest fills more than a quarter of the limit: %v", err)
	}
	have, _, err := Annotate("annotate", owner, nil, note(guest), boxes, 2000)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := Annotate("annotate", owner, have, note(owner), boxes, 1000); err != nil {
		t.Errorf("the annotations of a guest leave no room for the owner: %v", err)
	}
}
