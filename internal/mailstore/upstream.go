package mailstore

import (
	"context"
	"io"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/mailbox"
)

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

// A Remote gives access to an account whose mail is on another server. Its methods save round trips
// to that server.
type Remote interface {
	// Known returns a mailbox as this node knows it, without asking the server. Meanwhile the
	// mailbox may have been deleted or replaced; then the command that uses it fails with kind
	// NonExistent. The result is false if this node does not know the mailbox. writes says
	// that a client opens the mailbox and may change messages in it.
	Known(name string, writes bool) (Info, bool)
	// Names is like Mailboxes.List, but callers may use only some data of each Info: Name, Subscribed,
	// SpecialUse, and whether ID is zero (a subscribed name without a mailbox).
	Names(ctx context.Context) ([]Info, error)
	// Find is Lookup for a client that opens the mailbox, by SELECT if writes is set, else by EXAMINE.
	Find(ctx context.Context, name string, writes bool) (Info, error)
	// Answer returns the server's latest answer to SELECT: PERMANENTFLAGS, and whether the mailbox is
	// READ-ONLY for the user. permanent is nil if the answer is not known.
	Answer(box mailbox.ID) (permanent []imap.Flag, readOnly bool)
	// Parallel reports whether two commands of the user may use the server at the same time.
	Parallel() bool
	// Look finds the latest changes of a mailbox that a session has selected. It returns a Change up
	// to which the server's state is known, or nil if the server does not answer in time.
	Look(ctx context.Context, box mailbox.ID) *mailbox.Change
}

// A Passer passes commands that Starling need not understand on to other servers
// (docs/internals/design/proxy.md#unknown-commands).
type Passer interface {
	// Capabilities returns the capabilities of the account's server. The caller must not change
	// them.
	Capabilities(account mailbox.AccountID) imap.CapSet
	// PollInterval is the time between two calls of List by which clients learn of changes in
	// mailboxes that nobody has selected (NOTIFY).
	PollInterval(account mailbox.AccountID) time.Duration
	// Pass runs a command on the account's server, and writes the untagged responses to w, as
	// octets for the client. Responses about messages of the selected mailbox are left out:
	// trackers learn the effects of the command in the usual way.
	//
	// A NO or BAD of the server is a PassedReply, not an error. An error of w is returned
	// unchanged.
	Pass(ctx context.Context, account mailbox.AccountID, command Passed, w io.Writer) (PassedReply, error)
}

// A Passed is a command for a Passer.
type Passed struct {
	Name      string // in upper case, such as GETACL or "UID X"
	Arguments []imapwire.Value
	UTF8      bool // the client sends and expects mailbox names in UTF-8, not in modified UTF-7
	// Selected is the mailbox that the client has selected, or zero. Commands that begin with UID
	// run in this mailbox, all others without a selected mailbox. ReadOnly is set after EXAMINE.
	Selected mailbox.ID
	ReadOnly bool
}

// A PassedReply is a server's tagged response to a passed command.
type PassedReply struct {
	Type imap.StatusResponseType // OK, NO or BAD
	Code imap.ResponseCode       // with its arguments; empty: none
	Text string
	// Incomplete means that the server has stopped in the middle of a response. The client cannot
	// find the start of the next one, so its connection must end.
	Incomplete bool
	// Change is the command's effect on the selected mailbox, as far as it is known yet, or nil.
	Change *mailbox.Change
}

// An Alerter is a Remote that has messages of its server for the user (RFC 9051 §7.1, ALERT).
type Alerter interface {
	// Alerts returns the texts that a client has not got yet, each on one line, and the cursor for
	// this client's next call. A new client has the cursor 0. Alerts does not wait.
	Alerts(cursor uint32) (texts []string, next uint32)
}

// A Relay fetches immutable data of messages from a server that can answer FETCH itself, and passes
// the data on as it arrives. For an account with a Relay, Page is only called with FieldFlags, and
// Body is never called.
type Relay interface {
	// Fetch requests items of messages. It ignores Flags, UID and ModSeq in items, and never sets
	// \Seen. uids is static (no "*") and not empty. The caller must not change uids and items until
	// Close. Fetch does not wait: Relayed.Close returns its errors.
	Fetch(ctx context.Context, box mailbox.ID, uids imap.UIDSet, items *imapwire.FetchItems) Relayed
}

// Relayed is the answer of a Relay. One goroutine uses it, and must Close it.
type Relayed interface {
	// Next advances to the next message and returns its UID, or 0 after the last message or a
	// failure. Messages come in any order, each once with all items. Expunged messages are left
	// out. If an existing message is left out or lacks an item, Close returns an error of another
	// kind than Expunged.
	Next() imap.UID

	// Item returns the next item of the message, or nil after the last item or a failure. Items
	// come in any order. An item is valid until the next method call.
	Item() *RelayedItem

	// Close ends the answer at any point and returns the first error. The error is of kind
	// Unavailable if the server could not be reached or its answer was incomplete. The error wraps
	// message.ErrUnknownEncoding if the server cannot decode a part (RFC 3516 §4.3). Then the
	// messages after the one with this part may be missing.
	Close() error
}

// A RelayedItem is one item of a message.
type RelayedItem struct {
	// Name is ENVELOPE, BODY, BODYSTRUCTURE, RFC822.SIZE, INTERNALDATE, EMAILID, THREADID, SAVEDATE
	// or PREVIEW, and Value is the item's value in the form of a response (RFC 9051 §7.5.2). For a
	// section, Name is empty.
	Name  string
	Value []byte

	// Section is the requested section that this item answers, or nil if Name is set.
	Section *imapwire.FetchSection
	// Data yields Size octets, or fails if the server sends fewer. It is nil if the message has no
	// such section, and for kind imapwire.SectionBinarySize, which has a Size only.
	Data   io.Reader
	Size   int64
	Binary bool // Data may contain NUL, so it is sent as literal8
}

// UpstreamStats count this node's use of one backend since the start.
type UpstreamStats struct {
	Name  string
	Down  bool // the last attempt to reach it failed
	Users int  // now logged in on this node

	// Mailboxes is the number of known mailboxes of the logged-in users. Followed is the number of
	// those that this node leads: it reports their changes to all nodes. Crowded is the number of
	// watched mailboxes that this node only polls because too few connections are allowed.
	Mailboxes, Followed, Crowded int
	// These are the mailboxes that this node watches, by method. They include mailboxes that are
	// watched for an AccountWatcher's callers.
	ByNotify, ByIdle, ByPolling int
	// These are the current connections. Working connections serve requests, Idle connections are
	// unused, and Watching connections wait for changes.
	Working, Idle, Watching int
	Waiting                 int // requests now waiting for a connection

	Opened  uint64 // opened connections, each with a login
	Trusted uint64 // client logins accepted without asking the server
	Refused uint64 // logins refused by the server
	Failed  uint64 // connections that failed to open for another reason
	Turned  uint64 // logins and requests refused without an attempt: the server had just failed, or there were too many at the same time
	Broken  uint64 // connections that broke while in use
	Looks   uint64 // requests to refresh a mailbox immediately, because another connection or node changed it
}

// An UpstreamServer counts this node's use of one server of a backend with several. Name is the
// server's address, and Users the number of its users.
type UpstreamServer struct {
	Upstream string
	UpstreamStats
	Full bool // the server serves its sessions, but accepts no new ones
}
