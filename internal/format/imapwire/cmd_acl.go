package imapwire

import "strings"

// A RightsOp tells how SETACL changes the rights of a user.
type RightsOp byte

// The operations of SETACL.
const (
	ReplaceRights RightsOp = 0
	AddRights     RightsOp = '+'
	RemoveRights  RightsOp = '-'
)

// A SetACL has the arguments of SETACL (RFC 4314 §3.1).
type SetACL struct {
	Mailbox    string
	Identifier string // of a user or a group
	Op         RightsOp
	Rights     string // letters
}

// SetACL reads the arguments of SETACL.
func (d *Decoder) SetACL() (SetACL, error) {
	a := SetACL{Mailbox: d.spMailbox(), Identifier: d.spAString(), Rights: d.spAString()}
	if a.Rights != "" && (a.Rights[0] == '+' || a.Rights[0] == '-') {
		a.Op, a.Rights = RightsOp(a.Rights[0]), a.Rights[1:]
	}
	return a, d.End()
}

// MailboxIdentifier reads the arguments of DELETEACL and LISTRIGHTS: a mailbox, and the identifier
// of a user or a group (RFC 4314 §3.2, §3.4).
func (d *Decoder) MailboxIdentifier() (mailbox, identifier string, err error) {
	mailbox, identifier = d.spMailbox(), d.spAString()
	return mailbox, identifier, d.End()
}

// An ACLEntry has the rights of a user or a group on a mailbox.
type ACLEntry struct {
	Identifier string
	Rights     string // letters
}

// ACL appends a whole ACL response (RFC 4314 §3.6).
func (e *Encoder) ACL(mailbox string, entries []ACLEntry) {
	var words []string
	for _, a := range entries {
		words = append(words, a.Identifier, a.Rights)
	}
	e.mailboxWords("* ACL ", mailbox, words...)
}

// ListRights appends a whole LISTRIGHTS response (RFC 4314 §3.7). The user or group always has the
// required rights. Each of the optional rights can be given separately.
func (e *Encoder) ListRights(mailbox, identifier, required, optional string) {
	e.mailboxWords("* LISTRIGHTS ", mailbox, append([]string{identifier, required}, strings.Split(optional, "")...)...)
}

// MyRights appends a whole MYRIGHTS response (RFC 4314 §3.8).
func (e *Encoder) MyRights(mailbox, rights string) { e.mailboxWords("* MYRIGHTS ", mailbox, rights) }
