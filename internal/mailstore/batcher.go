package mailstore

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/mailbox"
)

// A Batcher sends several commands of one client to the backend in one round trip
// (docs/internals/design/proxy.md#pipelining). No two requests of a call may concern the same
// message, or the status of the same mailbox.
//
// Each method returns the results of the first requests, at least one. They are those that the named
// method would have had for one request after another. The other requests were not sent.
type Batcher interface {
	// LookupAll is Lookup of the store.
	LookupAll(ctx context.Context, requests []LookupRequest) []Result[Info]
	// PassAll is Backend.Pass, only for STATUS.
	PassAll(ctx context.Context, requests []Passed) []Result[PassedAnswer]
	// FetchAll is Backend.Fetch. The caller must use and close the answers in order, and call
	// done at the end. Until then it must ask the backend nothing else, as there may be no second connection.
	FetchAll(ctx context.Context, box mailbox.ID, requests []FetchRequest) (answers []Relayed, done func())
	// StoreAll is UpdateFlags of the store. A Change may include the effects of later requests, which
	// then have none.
	StoreAll(ctx context.Context, box mailbox.ID, requests []StoreRequest) []Result[Flagged]
	// CopyAll is Copy of the store.
	CopyAll(ctx context.Context, from mailbox.ID, requests []CopyRequest) []Result[Copied]
	// MoveAll is Move of the store.
	MoveAll(ctx context.Context, from mailbox.ID, requests []CopyRequest) []Result[Copied]
	// AppendAll is Append of Backend.Writer(selected).
	AppendAll(ctx context.Context, selected mailbox.ID, requests []AppendRequest) []Result[Appended]
}

// A Result is the outcome of one request.
type Result[T any] struct {
	Value T
	Err   error
}

// Failure returns the results of a call whose first request has failed before anything was sent.
func Failure[T any](err error) []Result[T] { return []Result[T]{{Err: err}} }

// A LookupRequest asks for the status of a mailbox.
type LookupRequest struct {
	Name     string
	WithSize bool // see Backend.Size
}

// A PassedAnswer is the backend's whole answer to a passed command.
type PassedAnswer struct {
	Responses []byte // complete untagged responses
	Reply     PassedReply
}

// A FetchRequest has the arguments of Backend.Fetch.
type FetchRequest struct {
	UIDs, Gaps imap.UIDSet
	Items      *imapwire.FetchItems
}

// A StoreRequest changes the flags of messages.
type StoreRequest struct {
	UIDs   imap.UIDSet
	Update FlagUpdate
}

// A CopyRequest copies or moves messages.
type CopyRequest struct {
	UIDs imap.UIDSet
	To   mailbox.ID
}

// An AppendRequest adds all of its messages, or none.
type AppendRequest struct {
	To       mailbox.ID
	Messages []Incoming
}
