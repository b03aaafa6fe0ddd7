package mailstore

import (
	"context"
	"io"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// An Ability is a set of features that most accounts have, but not all: accounts on a backend
// server have the features of that server, and those that Starling can emulate.
type Ability uint16

// The abilities.
const (
	// ModSeqs: mod-sequences are equal on all nodes and survive a restart, as CONDSTORE and QRESYNC
	// (RFC 7162) require. A store without this ability still numbers changes, for the trackers.
	ModSeqs Ability = 1 << iota
	// UIDPlus: UID EXPUNGE works, and the UIDs of new messages are known (RFC 4315).
	UIDPlus
	// Moving: MOVE (RFC 6851).
	Moving
	// Binary: BINARY and BINARY.SIZE sections, and literal8 (RFC 3516).
	Binary
	// Sizes: Info.Counts has Size (RFC 8438).
	Sizes
	// ObjectIDs: EMAILID, THREADID, and mailbox IDs that a RENAME does not change (RFC 8474).
	ObjectIDs
	// SaveDates: SAVEDATE, and search keys for it (RFC 8514).
	SaveDates
	// SpecialUse: Create can assign special uses (RFC 6154 §3).
	SpecialUse
	// QuotaRoots: the limits and the usage of the account are known (RFC 9208).
	QuotaRoots
	// Ages: the search keys OLDER and YOUNGER (RFC 5032).
	Ages
	// Previews: PREVIEW (RFC 8970).
	Previews
	// MultiAppend: Messages.Append accepts several messages (RFC 3502).
	MultiAppend
	// Replacing: REPLACE (RFC 8508).
	Replacing
	// Metadata: annotations (RFC 5464).
	Metadata
	// Sharing: the account can share mailboxes with other accounts, and use theirs (RFC 4314).
	Sharing
	// AccountEvents: the store publishes the events of all mailboxes, even of those that nobody has
	// selected (RFC 5465).
	AccountEvents
)

// Rev2 lists the abilities that IMAP4rev2 requires (RFC 9051 appendix E).
const Rev2 = UIDPlus | Moving | Binary | Sizes

// Traits describe how an account differs from a usual account, whose Traits are zero.
type Traits struct {
	Lacks    Ability
	Relay    Relay    // nil: Page and Body return all data of a message
	Searcher Searcher // nil: SEARCH reads the messages itself
	Receiver Receiver // nil: the Store receives messages to be appended
	Remote   Remote   // nil: the mail is in the Store
	Passer   Passer   // nil: there is no server that could run commands itself
	// Namespaces is the answer to the command NAMESPACE (RFC 9051 §6.3.10). Nil: all mailboxes
	// belong to the account, with any names. The value must not be modified.
	Namespaces *imap.NamespaceData
	// Delimiter is the hierarchy delimiter of the server that keeps the mail, or empty if it is "/".
	// Clients may use this delimiter, too, since they know it from direct connections. Mailboxes.Lookup
	// then returns the name with "/".
	Delimiter string
	// AppendLimit is the size of the largest message that the server of the account accepts, in
	// octets. 0: unknown, or the account has no other server.
	AppendLimit int64
	// Late means that trackers may learn the effect of a command only after the command has ended.
	// The method of Messages for this command then returns a nil Change, or a Change with ModSeq 0
	// that has at most the expunged messages. So callers do not know which messages have \Deleted. They
	// pass all UIDs to Messages.Expunge in one call, even if there are many: for EXPUNGE, 1:4294967295.
	Late bool
	// DeletedUncounted means that Info.Counts has no Deleted and DeletedSize. Callers compute both
	// from the flags and sizes of the messages.
	DeletedUncounted bool
	// NoUTF8 means that clients are not offered UTF8=ACCEPT (RFC 6855), and cannot enable it.
	// The extension changes the spelling of names, by which Thunderbird identifies its folders.
	NoUTF8 bool
}

// A Receiver replaces Messages.Receive for some accounts.
type Receiver interface {
	Receive(ctx context.Context, r io.Reader, limit int64) (Draft, error)
}

// A Distinguisher tells how accounts differ.
type Distinguisher interface {
	// Traits returns the traits of an account. They stay the same while any user is logged in to
	// it.
	Traits(account mailbox.AccountID) Traits
}

// OnUpstream reports whether the account's mail is on another server.
func (t Traits) OnUpstream() bool {
	return t.Relay != nil
}
