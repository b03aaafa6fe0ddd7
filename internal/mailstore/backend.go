package mailstore

import (
	"context"
	"io"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/mailbox"
)

// A Backend is an account on another IMAP server, as one credential sees it. internal/proxy/upstream
// implements it. Any goroutine may call the methods.
//
// It is one of two ways from imapserver to the proxy. The other is the store, which package routed passes on
// with the credential in the context: List, Lookup, Expunge, Copy, Move, Replace, Page and Quota.
//
// For such an account, Page of the store is only called with FieldFlags, and Body is never called.
// Info.Counts lacks Deleted and DeletedSize. Trackers may learn the effect of a command only after the
// command has ended. The method of Messages then returns a nil Change, or a Change with ModSeq 0 that has at
// most the expunged messages. So callers do not know which messages have \Deleted. They pass all UIDs to
// Messages.Expunge in one call, even if there are many: for EXPUNGE, 1:4294967295.
//
// internal/proxy/proxysim/testdata/commands.txt lists what the server gets for each command of a client.
type Backend interface {
	// Opening a mailbox

	// BeginSelect begins one SELECT of a client, or one EXAMINE if writes is false. It sends nothing.
	BeginSelect(writes bool) Selection
	// CachedMailbox returns a mailbox as this node knows it, without asking the server. Meanwhile the
	// mailbox may have been deleted or replaced; then the command that uses it fails with kind
	// NonExistent. The result is false if this node does not know the mailbox. writes says
	// that a client opens the mailbox and may change messages in it.
	CachedMailbox(name string, writes bool) (Info, bool)
	// TrackedID returns the ID under which the trackers know a mailbox. Clients share trackers only within
	// one credential: for another one, the same name and UIDVALIDITY may stand for other mail.
	TrackedID(box mailbox.ID) mailbox.ID
	// PermanentFlags returns the PERMANENTFLAGS of the server's latest response to SELECT, and whether the mailbox is
	// READ-ONLY for the user. permanent is nil if the response is not known.
	PermanentFlags(box mailbox.ID) (permanent []imap.Flag, readOnly bool)

	// Finding changes

	// Poll finds the changes that the server would report to a NOOP that is sent now, in a mailbox
	// that some node watches. It returns a Truncated Change up to which they are published.
	// Concurrent calls share a question to the server.
	Poll(ctx context.Context, box mailbox.ID) (*mailbox.Change, error)
	// IsPolled reports whether this node learns of a mailbox's changes only by polling.
	IsPolled(ctx context.Context, box mailbox.ID) bool
	// PollSelected finds the latest changes of a mailbox that a session has selected. It returns a Change up
	// to which the server's state is known, or nil if the server does not answer in time.
	PollSelected(ctx context.Context, box mailbox.ID) *mailbox.Change
	// AwaitAppend waits for the Change with a message that the server has announced by EXISTS. It returns
	// nil for other messages, and after an error.
	AwaitAppend(ctx context.Context, box mailbox.ID, uid imap.UID) *mailbox.Change
	// WatchAccount calls changed with the name of each chosen mailbox that may have changed,
	// appeared or vanished. An empty name stands for all of them. Each existing mailbox is reported
	// once soon after the start, so the caller misses no change.
	//
	// Any goroutine may call changed, which must not block. A call may still be running when stop
	// returns. WatchAccount does not wait, and fails only if the credential has ended.
	WatchAccount(ctx context.Context, in Interest, changed func(name string)) (stop func(), err error)
	// PollInterval is the time between two calls of List by which clients learn of changes in
	// mailboxes that nobody has selected (NOTIFY).
	PollInterval() time.Duration

	// Listing mailboxes

	// NamesWithPrefix is like Mailboxes.List, but may leave out names that do not begin with prefix. Callers
	// may use only some data of each Info: Name, Subscribed, SpecialUse, and whether ID is zero (a subscribed
	// name without a mailbox).
	NamesWithPrefix(ctx context.Context, prefix string) ([]Info, error)
	// MayLackModSeqs reports whether a listing may have a mailbox with Info.NoModSeqs. It does not ask the
	// server.
	MayLackModSeqs() bool
	// Size returns the octets of a mailbox's messages, or 0 if they are unknown. An Info may lack them,
	// because the server may have to read all messages.
	Size(ctx context.Context, box mailbox.ID) (int64, error)
	// ClientDelimiter returns the hierarchy delimiter that clients see instead of "/", or 0.
	ClientDelimiter() byte

	// Reading messages

	// Fetch requests immutable items of messages, and passes the data on as they arrive. It ignores Flags,
	// UID and ModSeq in items, and never sets \Seen. uids is static (no "*") and not empty. gaps are UIDs
	// without messages, which the server's UID FETCH may include, so that a client's ranges stay whole. The
	// caller must not change the arguments until Close. Fetch does not wait: Relayed.Close returns its errors.
	Fetch(ctx context.Context, box mailbox.ID, uids, gaps imap.UIDSet, items *imapwire.FetchItems) Relayed
	Searcher
	// Sort returns all of uids in the order of the criteria. A nil result leaves the work to the caller.
	Sort(ctx context.Context, box mailbox.ID, uids imap.UIDSet, criteria []imapwire.SortCriterion) []imap.UID
	// Thread returns the text after "* THREAD", with UIDs. The caller must validate it. A nil result
	// leaves the work to the caller.
	Thread(ctx context.Context, box mailbox.ID, uids imap.UIDSet, algorithm imap.ThreadAlgorithm) []byte
	// ContentKey returns a part of the cache keys of a mailbox's messages. It keeps credentials apart,
	// and changes when the server may have reused UIDs.
	ContentKey(box mailbox.ID) uint64
	// Clients returns the number of this node's clients with the credential. Only they share cached messages.
	Clients() int

	// Writing

	// Writer returns the Writer for a client that has selected a mailbox, or none if the ID is zero. This
	// mailbox stays open at the server during the writes.
	Writer(selected mailbox.ID) Writer
	// Receiver receives the messages that are to be appended.
	Receiver
	// Destination returns a mailbox to which messages are to be added, without asking the server. Its ID is
	// valid until done is called. Unless there is an error, the caller must call done.
	Destination(ctx context.Context, name string) (info Info, done func(), err error)
	// ExpungeOnClose removes the messages with \Deleted if the user may do so, as the command CLOSE does (RFC 4314 §4).
	// A Change that is not nil is valid also after an error.
	ExpungeOnClose(ctx context.Context, box mailbox.ID) (*mailbox.Change, error)
	// MayUseMaster reports whether a command may run under another login than the client's own, such
	// as a master user's.
	MayUseMaster() bool

	// All commands

	Batcher
	// Pass runs a command that Starling need not understand (docs/internals/design/proxy.md#unknown-commands),
	// and writes the untagged responses to w, as octets for the client. Responses about messages of the
	// selected mailbox are left out: trackers learn the effects of the command in the usual way.
	//
	// A NO or BAD of the server is a PassedReply, not an error. An error of w is returned unchanged.
	Pass(ctx context.Context, command Passed, w io.Writer) (PassedReply, error)
	// Capabilities returns the capabilities of the server. The caller must not change them.
	Capabilities() imap.CapSet
	// Alerts returns the server's ALERT texts (RFC 9051 §7.1) that a client has not got yet, each on one line,
	// and the cursor for this client's next call. A new client has the cursor 0. Alerts does not wait.
	Alerts(cursor uint32) (texts []string, next uint32)
	// IsOutage reports whether err means that a client's command, such as "UID COPY", has not reached
	// the server or has got no answer. A direct connection would have broken instead.
	IsOutage(command string, err error) bool
}

// A Selection is one SELECT or EXAMINE of a client, which the server gets once. One goroutine uses it.
// remoteMailboxes.tryOpen (imapserver/account_remote.go) takes these steps:
//
//  1. Backend.CachedMailbox looks for the mailbox in this node's memory.
//  2. If the mailbox is unknown or has no mod-sequences, Find sends SELECT or EXAMINE. Without
//     mod-sequences, Backend.Poll also lets the mailbox's watcher look for changes.
//  3. A tracker opens the mailbox under its Backend.TrackedID, and calls Snapshot or ChangesSince. They use
//     the answer of step 2, or send the SELECT now.
//  4. FirstUnseen and Backend.PermanentFlags return UNSEEN, PERMANENTFLAGS and READ-ONLY from the server's answer.
//
// The first questions about the messages go with the command (internal/proxy/upstream/opening.go and
// mirroropening.go). For a mailbox that is new to the node, a server with QRESYNC gets:
//
//	SELECT "INBOX"
//	UID SEARCH RETURN (ALL) ALL
//
// If the node still has the list of messages, it gets:
//
//	SELECT "INBOX" (QRESYNC (798361555 10))
type Selection interface {
	// Find is Mailboxes.Lookup, but opens the mailbox.
	Find(ctx context.Context, name string) (Info, error)
	ChangeReader
	// FirstUnseen returns the server's UNSEEN, and the number of messages in the same answer. number is 0 if
	// the server has sent none.
	FirstUnseen() (number, messages uint32)
}

// A ChangeReader has the methods of Mailboxes by which a tracker follows a mailbox.
type ChangeReader interface {
	Snapshot(ctx context.Context, box mailbox.ID) (*Snapshot, error)
	ChangesSince(ctx context.Context, box mailbox.ID, since mailbox.ModSeq) (*mailbox.Change, bool, error)
}

// A Writer has the methods of Mailboxes and Messages whose commands need no selected mailbox.
type Writer interface {
	Create(ctx context.Context, account mailbox.AccountID, name string, use []imap.MailboxAttr) (Info, error)
	Delete(ctx context.Context, account mailbox.AccountID, name string) error
	Rename(ctx context.Context, account mailbox.AccountID, from, to string) error
	Subscribe(ctx context.Context, account mailbox.AccountID, name string, on bool) error
	Append(ctx context.Context, box mailbox.ID, messages []Incoming) (Appended, error)
}

// A BackendClient is a mailbox.CredentialHolder that was offered capabilities. Package imapserver implements
// it for the store, which asks it when a server has changed.
type BackendClient interface {
	// Offers returns the capabilities that a login gets if its account lacks some abilities, and its
	// server has these capabilities. It may leave out those that depend on neither. Any goroutine may call
	// it, and it takes no lock.
	Offers(lacks Ability, backend imap.CapSet) []imap.Cap
}
