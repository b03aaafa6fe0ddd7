package contract

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A Batcher sends several commands of one client to the backend in one round trip
// (docs/internals/design/proxy.md#pipelining). No two requests of a call may concern the same
// message, or the status of the same mailbox.
//
// Each method returns the results of the first requests, at least one. They are those that the named
// method would have had for one request after another. The other requests were not sent.
type Batcher interface {
	// LookupAll is Lookup of mailstore.Store.
	LookupAll(ctx context.Context, requests []LookupRequest) []Result[mailstore.Info]
	// PassAll is Pass of mailstore.Passer, only for STATUS.
	PassAll(ctx context.Context, requests []mailstore.Passed) []Result[PassedAnswer]
	// FetchAll is SpanFetcher.FetchAcross. The caller must use and close the answers in order, and call
	// done at the end. Until then it must ask the backend nothing else, as there may be no second connection.
	FetchAll(ctx context.Context, box mailbox.ID, requests []FetchRequest) (answers []mailstore.Relayed, done func())
	// StoreAll is UpdateFlags of mailstore.Store. A Change may include the effects of later requests, which
	// then have none.
	StoreAll(ctx context.Context, box mailbox.ID, requests []StoreRequest) []Result[mailstore.Flagged]
	// CopyAll is Copy of mailstore.Store.
	CopyAll(ctx context.Context, from mailbox.ID, requests []CopyRequest) []Result[mailstore.Copied]
	// MoveAll is Move of mailstore.Store.
	MoveAll(ctx context.Context, from mailbox.ID, requests []CopyRequest) []Result[mailstore.Copied]
	// AppendAll is Append of mailstore.Store.
	AppendAll(ctx context.Context, requests []AppendRequest) []Result[mailstore.Appended]
}

// BatcherOf returns nil if the store takes only one command at a time.
func BatcherOf(mailboxes Mailboxes) Batcher {
	batcher, _ := mailboxes.(Batcher)
	return batcher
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
	WithSize bool // see Sizer
}

// A PassedAnswer is the backend's whole answer to a passed command.
type PassedAnswer struct {
	Responses []byte // complete untagged responses
	Reply     mailstore.PassedReply
}

// A FetchRequest has the arguments of SpanFetcher.FetchAcross.
type FetchRequest struct {
	UIDs, Gaps imap.UIDSet
	Items      *imapwire.FetchItems
}

// A StoreRequest changes the flags of messages.
type StoreRequest struct {
	UIDs   imap.UIDSet
	Update mailstore.FlagUpdate
}

// A CopyRequest copies or moves messages.
type CopyRequest struct {
	UIDs imap.UIDSet
	To   mailbox.ID
}

// An AppendRequest adds all of its messages, or none.
type AppendRequest struct {
	To       mailbox.ID
	Messages []mailstore.Incoming
}
