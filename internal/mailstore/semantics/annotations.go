package semantics

import (
	"errors"
	"slices"

	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/mailbox"
)

// An annotation is a mailbox.Annotation as stores save it.
type annotation struct {
	Mailbox string `json:",omitempty"`
	User    string `json:",omitempty"`
	Name    string
	Value   []byte
}

// annotationCost is added to the length of an annotation's name and value, so that the limit for
// their size also limits their number.
const annotationCost = 64

// DefaultAnnotationSize is the default limit for the size of all annotations of an account, in
// bytes.
const DefaultAnnotationSize = defaults.StoreAnnotationSize

// ErrAnnotationSize is the cause of the error for annotations beyond the limit. A full disk has the same kind.
var ErrAnnotationSize = errors.New("see store.annotation_size")

// FormatAnnotations returns the annotations of an account as the text that stores save. An
// empty list is an empty text. The filter's digests come first, for ParseFilterDigest.
func FormatAnnotations(list []mailbox.Annotation) (string, error) {
	list = digestsFirst(list)
	stored := make([]annotation, len(list))
	for i, a := range list {
		stored[i] = annotation{Name: a.Name, Value: a.Value}
		if !a.Mailbox.IsZero() {
			stored[i].Mailbox = a.Mailbox.String()
		}
		if !a.User.IsZero() {
			stored[i].User = a.User.String()
		}
	}
	return formatList(stored)
}

// ParseAnnotations parses the result of FormatAnnotations.
func ParseAnnotations(text string) ([]mailbox.Annotation, error) {
	const op = "read annotations"
	stored, err := parseList[annotation](op, text)
	if stored == nil {
		return nil, err
	}
	list := make([]mailbox.Annotation, len(stored))
	for i, s := range stored {
		a := mailbox.Annotation{Name: s.Name, Value: s.Value}
		if s.Mailbox != "" {
			a.Mailbox, err = mailbox.ParseID(s.Mailbox)
		}
		if s.User != "" && err == nil {
			a.User, err = mailbox.ParseAccountID(s.User)
		}
		if err != nil {
			return nil, &mailbox.Error{Kind: mailbox.Corrupt, Op: op, Err: err}
		}
		if a.Value == nil {
			a.Value = []byte{}
		}
		list[i] = a
	}
	return list, nil
}

// annotationSize returns the size that counts towards the limit, and the part of it that belongs to
// private annotations of other users than the owner of the account.
func annotationSize(list []mailbox.Annotation, owner mailbox.AccountID) (size, others int) {
	for _, a := range list {
		n := len(a.Name) + len(a.Value) + annotationCost
		size += n
		if !a.User.IsZero() && a.User != owner {
			others += n
		}
	}
	return size, others
}

// Annotate returns the annotations of an account after some changes, and the events of the changes.
// boxes has the names of the account's mailboxes. Annotations of deleted mailboxes are dropped
// here: a deletion leaves them behind. A change that reduces the size is allowed above the limit
// too. Private annotations of other users may take a quarter of the limit, so that they leave room
// for those of the owner.
func Annotate(
	op string, account mailbox.AccountID, have, changes []mailbox.Annotation, boxes map[mailbox.ID]string, limit int,
) (now []mailbox.Annotation, events []mailbox.Event, err error) {
	if limit <= 0 {
		limit = DefaultAnnotationSize
	}
	now = slices.DeleteFunc(slices.Clone(have), func(a mailbox.Annotation) bool {
		return !a.Mailbox.IsZero() && boxes[a.Mailbox] == ""
	})
	before, othersBefore := annotationSize(now, account)
	var changed []mailbox.Annotation
	for _, c := range changes {
		if !c.Mailbox.IsZero() && boxes[c.Mailbox] == "" {
			return nil, nil, &mailbox.Error{Kind: mailbox.NonExistent, Op: op, Text: "no such mailbox"}
		}
		same := func(a mailbox.Annotation) bool { return a.Mailbox == c.Mailbox && a.User == c.User && a.Name == c.Name }
		i := slices.IndexFunc(now, same)
		if i >= 0 {
			now = slices.Delete(now, i, i+1)
		}
		if c.Value != nil {
			now = append(now, c)
		}
		if (i >= 0 || c.Value != nil) && !c.IsSieve() && !slices.ContainsFunc(changed, same) {
			changed = append(changed, c)
		}
	}
	after, others := annotationSize(now, account)
	allTooLarge := after > before && after > limit
	othersTooLarge := others > othersBefore && others > limit/4
	if allTooLarge || othersTooLarge {
		return nil, nil, &mailbox.Error{Kind: mailbox.Limit, Op: op, Text: "the annotations of this account take too much space", Err: ErrAnnotationSize}
	}
	return now, annotationEvents(account, changed, boxes), nil
}

// annotationEvents returns one event for the changed annotations of each mailbox and user. It
// reuses the memory of changed.
func annotationEvents(account mailbox.AccountID, changed []mailbox.Annotation, boxes map[mailbox.ID]string) (events []mailbox.Event) {
	for len(changed) > 0 {
		first := changed[0]
		other := func(a mailbox.Annotation) bool { return a.Mailbox != first.Mailbox || a.User != first.User }
		group := slices.DeleteFunc(slices.Clone(changed), other)
		changed = slices.DeleteFunc(changed, func(a mailbox.Annotation) bool { return !other(a) })
		events = append(events, mailbox.AnnotationsChanged(account, boxes[first.Mailbox], group))
	}
	return events
}

// CopyAnnotations returns the changes that copy the annotations of the mailbox from to the mailbox
// to. RENAME of INBOX needs them (RFC 5464 §4.1). Private annotations of other users than the owner
// are left out, because others have no rights on the new mailbox.
func CopyAnnotations(owner mailbox.AccountID, list []mailbox.Annotation, from, to mailbox.ID) (changes []mailbox.Annotation) {
	for _, a := range list {
		if a.Mailbox == from && (a.User.IsZero() || a.User == owner) {
			a.Mailbox = to
			changes = append(changes, a)
		}
	}
	return changes
}
