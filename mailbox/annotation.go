package mailbox

import "strings"

// An Annotation is an entry of METADATA (RFC 5464).
type Annotation struct {
	Mailbox ID        // zero: the annotation belongs to the account, not to a mailbox
	User    AccountID // the only user who sees it; zero for a shared annotation
	Name    string    // in lower case, such as "/private/comment"
	Value   []byte    // nil: removes the annotation; an annotation may have an empty value
}

// UseAnnotation is the name under which METADATA shows the special uses of a mailbox (RFC 6154 §4).
// They are stored in the mailbox, not as an Annotation.
const UseAnnotation = "/private/specialuse"

// Annotations whose names begin with SievePrefix keep the Sieve scripts of an account. IMAP neither
// shows nor changes them, and their changes have no events.
const SievePrefix = "/sieve/"

// IsSieve reports whether the annotation belongs to the Sieve scripts of its account.
func (a Annotation) IsSieve() bool { return strings.HasPrefix(a.Name, SievePrefix) }

// AnnotationsChanged returns the event for changed annotations, which all belong to the same
// mailbox and the same User. box is the name of the mailbox.
func AnnotationsChanged(account AccountID, box string, changed []Annotation) Event {
	names := make([]string, len(changed))
	for i, a := range changed {
		names[i] = a.Name
	}
	return Event{Kind: EventMetadataChanged, Account: account, Mailbox: changed[0].Mailbox, User: changed[0].User,
		Name: box, OldName: strings.Join(names, " ")}
}
