package contract

import (
	"context"
	"errors"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// Mailboxes are the mailboxes of an account, as one credential sees them. Any goroutine may call the
// methods.
type Mailboxes interface {
	mailstore.Remote

	// ForwardsSelect reports whether the backend gets each SELECT of a client. Otherwise FirstUnseen
	// knows nothing, and the tracker must find the first unseen message.
	ForwardsSelect() bool

	SelectForwarder        // SELECT, EXAMINE
	TrackingScope          // SELECT, EXAMINE
	mailstore.Owned        // SELECT, EXAMINE
	mailstore.Poller       // NOOP, and other commands that need the latest changes
	PollReporter           // SEARCH, SORT, THREAD
	DestinationFinder      // APPEND, COPY, MOVE
	AppendReporter         // APPEND
	MasterReporter         // STORE, EXPUNGE
	CloseForwarder         // CLOSE
	Sizer                  // STATUS
	mailstore.PrefixLister // LIST, LSUB
	ModSeqReporter         // LIST
	ContentKeyer           // the caches of FETCH and SORT
	ClientCounter          // the cache of FETCH
	DelimiterReporter      // all commands with mailbox names
	mailstore.Alerter      // all commands
	OutageReporter         // all commands that fail
}

// Messages are the immutable data of an account's messages. Any goroutine may call the methods.
type Messages interface {
	mailstore.Relay
	SpanFetcher // FETCH, and the values for SORT and THREAD
	Sorter      // SORT
	Threader    // THREAD
}

// An Answer is the result of Fetch and FetchAcross. One goroutine uses it.
type Answer interface {
	mailstore.Relayed
	// AskFlags requests the flags too, for a FETCH that sets \Seen. It must precede the first call of
	// Next.
	AskFlags()
	// Flags returns the flags of the current message. ok is false if the backend has not sent them yet.
	Flags() (flags mailbox.Flags, ok bool)
}

// A Passer serves the commands that need no selected mailbox, or that Starling does not know.
type Passer interface {
	mailstore.Passer
	mailstore.AccountWatcher // NOTIFY
}

// ErrNotForwarded means that a method has done nothing. The caller must take the step with the methods
// of mailstore.Store.
var ErrNotForwarded = errors.New("the store does not forward this step")

// A SelectForwarder sends a client's SELECT to the backend, and passes on its answer.
type SelectForwarder interface {
	// BeginSelect returns the context for all calls that serve one SELECT, or one EXAMINE if writes is
	// false. One goroutine uses this context.
	BeginSelect(ctx context.Context, writes bool) context.Context
	// FirstUnseen returns the backend's UNSEEN for the context of BeginSelect, and the number of
	// messages in the same answer. number is 0 if the backend has sent none.
	FirstUnseen(ctx context.Context) (number, messages uint32)
}

// A TrackingScope lets clients share trackers only within one credential: for another credential, the
// same name and UIDVALIDITY may stand for other mail.
type TrackingScope interface {
	// TrackedID returns the ID under which the trackers know a mailbox.
	TrackedID(box mailbox.ID) mailbox.ID
}

// A PollReporter knows how the changes of each mailbox are found.
type PollReporter interface {
	// IsPolled reports whether this node learns of a mailbox's changes only by polling.
	IsPolled(ctx context.Context, box mailbox.ID) bool
}

// A DestinationFinder need not ask the backend before messages are added to a mailbox.
type DestinationFinder interface {
	// Destination returns a mailbox whose ID is valid until done is called. Unless there is an error,
	// the caller must call done. The error may be ErrNotForwarded.
	Destination(ctx context.Context, name string) (info mailstore.Info, done func(), err error)
}

// An AppendReporter may learn of a new message from the answer to its APPEND.
type AppendReporter interface {
	// Appended waits for the Change with a message that the backend has announced by EXISTS. It returns
	// nil for other messages, and after an error.
	Appended(ctx context.Context, box mailbox.ID, uid imap.UID) *mailbox.Change
}

// A MasterReporter knows whose rights a write has at the backend.
type MasterReporter interface {
	// MayUseMaster reports whether a command may run under another login than the client's own, such
	// as a master user's.
	MayUseMaster() bool
}

// A CloseForwarder lets the backend decide whether CLOSE removes messages (RFC 4314 §4).
type CloseForwarder interface {
	// Close removes the messages with \Deleted if the user may do so. A Change that is not nil is valid
	// also after an error. The error may be ErrNotForwarded.
	Close(ctx context.Context, box mailbox.ID) (*mailbox.Change, error)
}

// A Sizer asks for the size of a mailbox only on demand, because the backend may read all messages.
type Sizer interface {
	// Size returns the octets of a mailbox's messages, or 0 if they are unknown.
	Size(ctx context.Context, box mailbox.ID) (int64, error)
}

// A ModSeqReporter saves a listing of the mailboxes to find those without mod-sequences.
type ModSeqReporter interface {
	// MayLackModSeqs reports whether a listing may have a mailbox with mailstore.Info.NoModSeqs. It does
	// not ask the backend.
	MayLackModSeqs() bool
}

// A ContentKeyer decides which clients share cached messages.
type ContentKeyer interface {
	// ContentKey returns a part of the cache keys of a mailbox's messages. It keeps credentials apart,
	// and changes when the backend may have reused UIDs.
	ContentKey(box mailbox.ID) uint64
}

// A ClientCounter knows whether a cached message can serve another client.
type ClientCounter interface {
	// Clients returns the number of this node's clients with the credential.
	Clients() int
}

// A DelimiterReporter may show the backend's hierarchy delimiter to clients.
type DelimiterReporter interface {
	// ClientDelimiter returns the delimiter that clients see instead of "/", or 0.
	ClientDelimiter() byte
}

// A SpanFetcher can send a client's ranges of UIDs to the backend undivided.
type SpanFetcher interface {
	// FetchAcross is mailstore.Relay.Fetch, but its UID FETCH may include gaps: UIDs without messages.
	FetchAcross(ctx context.Context, box mailbox.ID, uids, gaps imap.UIDSet, items *imapwire.FetchItems) mailstore.Relayed
}

// A Sorter sends UID SORT to the backend.
type Sorter interface {
	// Sort returns all of uids in the order of the criteria. A nil result leaves the work to the caller.
	Sort(ctx context.Context, box mailbox.ID, uids imap.UIDSet, criteria []imapwire.SortCriterion) []imap.UID
}

// A Threader sends UID THREAD to the backend.
type Threader interface {
	// Thread returns the text after "* THREAD", with UIDs. The caller must validate it. A nil result
	// leaves the work to the caller.
	Thread(ctx context.Context, box mailbox.ID, uids imap.UIDSet, algorithm imap.ThreadAlgorithm) []byte
}

// ErrClosedAfterRefusal is among the causes of an error if the backend has refused to add mail, and has then closed
// the connection. The client gets the refusal, and then BYE.
var ErrClosedAfterRefusal = errors.New("the server has then closed the connection")

// ErrPostLoginRefusal is among the causes of a login's error if a post-login script has turned the user away.
var ErrPostLoginRefusal = errors.New("refused by a post-login script")

// A BadAnswer is among the causes of an error if the backend has answered with BAD.
type BadAnswer struct{ Err error }

func (e BadAnswer) Error() string { return e.Err.Error() }

func (e BadAnswer) Unwrap() error { return e.Err }

// An OutageReporter tells failures of the backend from its answers.
type OutageReporter interface {
	// IsOutage reports whether err means that a client's command, such as "UID COPY", has not reached
	// the backend or has got no answer. A direct connection would have broken instead.
	IsOutage(command string, err error) bool
}
