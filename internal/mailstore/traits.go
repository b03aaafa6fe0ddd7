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
	Lacks   Ability
	Backend Backend // nil: the mail is in the built-in store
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
	// NoUTF8 means that clients are not offered UTF8=ACCEPT (RFC 6855), and cannot enable it.
	// The extension changes the spelling of names, by which Thunderbird identifies its folders.
	NoUTF8 bool
}

// A Receiver has the method Receive of Messages.
type Receiver interface {
	Receive(ctx context.Context, r io.Reader, limit int64) (Draft, error)
}

// A TraitsProvider tells how accounts differ.
type TraitsProvider interface {
	// Traits returns the traits of an account. They stay the same while any user is logged in to
	// it. Their Backend is bound to the credential, which may be nil if the caller does not use it.
	Traits(account mailbox.AccountID, credential mailbox.Credential) Traits
}

// OnUpstream reports whether the account's mail is on another server.
func (t Traits) OnUpstream() bool {
	return t.Backend != nil
}

// Logins are counted by a store that keeps data of an account while users are logged in to it, such
// as the credentials for a backend.
type Logins interface {
	// EndLogin tells the store that one login to the account has ended. The server calls it once
	// for each successful login, when the connection closes, for every kind of account. EndLogin
	// does not wait.
	EndLogin(account mailbox.AccountID)
}

// Watched are the mailboxes whose changes a store learns only while somebody watches them.
type Watched interface {
	// Watch starts to watch a mailbox on this node. The caller must call the returned function
	// exactly once, to end the watching. Watch does not wait. The store publishes all later
	// changes, possibly with a delay. To see earlier changes, read the mailbox after calling Watch.
	// The result is nil if the store publishes the changes of this mailbox in any case.
	Watch(box mailbox.ID) (stop func())
}
