package mailbox

import "strings"

// Rights are the rights of one user on one mailbox (RFC 4314 §2.1).
type Rights uint16

// The rights, with their letters.
const (
	RightLookup        Rights = 1 << iota // l: the mailbox is listed
	RightRead                             // r: SELECT, STATUS, and reading messages
	RightSeen                             // s: changing \Seen
	RightWrite                            // w: changing flags other than \Seen and \Deleted
	RightInsert                           // i: adding messages
	RightPost                             // p: sending mail to the address of the mailbox
	RightCreate                           // k: creating mailboxes below this one
	RightDeleteMailbox                    // x: deleting and renaming the mailbox
	RightDelete                           // t: changing \Deleted
	RightExpunge                          // e: EXPUNGE
	RightAdminister                       // a: changing the rights of all users

	AllRights Rights = 1<<iota - 1
)

// Marks that the store keeps with the rights of a Grant. They permit nothing.
const (
	// Offered marks rights that a user has given to users who may be strangers. These may have to
	// accept the owner before they see the mailbox.
	Offered Rights = (AllRights + 1) << iota
	// Accepted and Declined are the grantee's answer to all offers of an owner. In their Grant,
	// Mailbox has the owner's AccountID.
	Accepted
	Declined
)

// rightLetters has the letter of each right, in the order of the bits.
const rightLetters = "lrswipkxtea"

// String returns the letters of the rights.
func (r Rights) String() string {
	var b strings.Builder
	for i := range len(rightLetters) {
		if r&(1<<i) != 0 {
			b.WriteByte(rightLetters[i])
		}
	}
	return b.String()
}

// Has reports whether r includes all rights in need.
func (r Rights) Has(need Rights) bool { return r&need == need }

// ParseRights returns the rights with the given letters. The letters c and d of older clients stand
// for several rights (RFC 4314 §2.1.1). For other letters the error is of kind Cannot.
func ParseRights(letters string) (r Rights, err error) {
	for _, c := range letters {
		switch i := strings.IndexRune(rightLetters, c); {
		case i >= 0:
			r |= 1 << i
		case c == 'c':
			r |= RightCreate | RightDeleteMailbox
		case c == 'd':
			r |= RightDelete | RightExpunge
		default:
			text := "there is no right with the letter " + string(c) + "; the letters are " + rightLetters
			return 0, &Error{Kind: Cannot, Op: "read rights", Text: text}
		}
	}
	return r, nil
}

// Limit returns the flags that a message gets if a user with these rights changes its flags from
// old to wanted. Flags that the user may not change stay as they are (RFC 4314 §4).
func (r Rights) Limit(old, wanted Flags) Flags {
	var may SystemFlags
	if r&RightSeen != 0 {
		may |= Seen
	}
	if r&RightDelete != 0 {
		may |= Deleted
	}
	if r&RightWrite != 0 {
		may |= Answered | Flagged | Draft
	} else {
		wanted.Keywords = old.Keywords
	}
	wanted.System = wanted.System&may | old.System&^may
	return wanted
}
