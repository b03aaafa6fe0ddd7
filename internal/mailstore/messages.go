package mailstore

import (
	"context"
	"io"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// A Draft is a received and parsed message that is in no mailbox yet. The caller of Receive must
// call Discard once, even after an Append. Discard then frees only the data that no mailbox needs.
type Draft interface {
	// Memory returns an upper bound of the bytes that the draft keeps in memory.
	Memory() int64
	Size() int64
	Discard()
}

// An Incoming is a Draft to be appended, with its flags.
type Incoming struct {
	Draft Draft
	Flags mailbox.Flags
	// Received is the INTERNALDATE of the message, with its time zone. Zero: now.
	Received time.Time
	// Delivery marks a delivered message. Such a message may exceed the account's quota by
	// mailbox.QuotaPolicy.Grace.
	Delivery bool
	// UID is the UID that an import requests, or 0 for the next UID. Requested UIDs must be in
	// ascending order, and not below UIDNEXT.
	UID imap.UID
	// Saved is the SAVEDATE (RFC 8514) of a message that is restored with its mailbox. Zero: now.
	// Backends ignore it.
	Saved time.Time
	// Binary means that the client has sent a literal8 (RFC 3516 §4.4). A backend must get one too,
	// or it changes the line ends in binary parts.
	Binary bool
	// NonSync means that the client has sent the whole message without waiting for permission (RFC 7888).
	NonSync bool
	// IfOwner is a precondition of Append, or nil. If it does not hold for the first message, the error
	// is of kind NoPerm. Backends are not given one.
	IfOwner *OwnerLogin
}

// An OwnerLogin requires that the user who owns a mailbox has this name and this value of
// mailbox.User.Password, and is not disabled. Within a write, that costs less than a query before it.
type OwnerLogin struct{ Name, Password string }

// Appended is the outcome of Append.
type Appended struct {
	UIDValidity uint32
	// Change lists the new messages in Added, in their order. If UIDs is set, Change may include
	// changes by others. Change is nil if the account lacks UIDPlus and the store does not know the
	// UIDs.
	Change *mailbox.Change
	// UIDs are the UIDs of the new messages, in their order. Nil: all messages in Change.Added are
	// new.
	UIDs imap.UIDSet
}

// New returns the UIDs of the new messages, or nil if they are unknown.
func (a *Appended) New() imap.UIDSet {
	if a.UIDs == nil && a.Change != nil {
		return a.Change.Added
	}
	return a.UIDs
}

// A FlagUpdate holds the arguments of STORE (RFC 9051 §6.4.6, RFC 7162 §3.1.3).
type FlagUpdate struct {
	Op    imap.StoreFlagsOp
	Flags mailbox.Flags
	// UnchangedSince, if set, excludes messages with a higher ModSeq.
	UnchangedSince *mailbox.ModSeq
	// By has the rights of the user. Flags that these rights do not allow to change stay as they
	// are. 0: all flags can be changed.
	By mailbox.Rights
	// Guest is the user's account if the mailbox belongs to another user. If \Seen is private in
	// the mailbox, the update changes the \Seen of this guest.
	Guest mailbox.AccountID
	// Implicit marks the \Seen that a FETCH sets. The store does not hold up the reader while it waits
	// for a standby: it returns an error of kind Unknown, and may make the change later.
	Implicit bool
}

// Flagged is the outcome of a FlagUpdate.
type Flagged struct {
	// Change lists the messages whose flags changed. It may include changes by others. If Change is
	// Truncated, only its ModSeq is known. Change is nil if no flags changed, or if the store
	// learns of the change later.
	Change *mailbox.Change
	// Modified are the messages excluded by UnchangedSince.
	Modified imap.UIDSet
}

// Copied is the outcome of Copy and Move. Source and Dest have the same number of UIDs, in the same
// order (COPYUID, RFC 4315). If the account lacks UIDPlus, Dest may be empty and Change nil
// although messages were copied.
type Copied struct {
	UIDValidity  uint32 // of the destination
	Source, Dest imap.UIDSet
	Change       *mailbox.Change // of the destination; nil if no message was copied
	Expunge      *mailbox.Change // of the source; nil for Copy, and if the store learns of the expunge later
}

// Messages are the methods for messages in mailboxes. UID sets are static (no "*"); UIDs without a
// message are ignored.
type Messages interface {
	// Receive reads a message from r to its end. It stores the bytes and computes the structure,
	// hash and envelope, so that Append has little to do. If the message has more than limit bytes,
	// the error is of kind TooBig. An error of r is returned unchanged.
	Receive(ctx context.Context, r io.Reader, limit int64) (Draft, error)

	// Append adds all messages to a mailbox, or none. A Draft may be appended several times, to
	// several mailboxes.
	Append(ctx context.Context, box mailbox.ID, messages []Incoming) (Appended, error)

	// UpdateFlags changes flags in one transaction. Callers limit uids to ChunkSize messages.
	UpdateFlags(ctx context.Context, box mailbox.ID, uids imap.UIDSet, u FlagUpdate) (Flagged, error)

	// Expunge removes those messages of uids that have \Deleted, in one transaction. The result is
	// nil if there were none.
	Expunge(ctx context.Context, box mailbox.ID, uids imap.UIDSet) (*mailbox.Change, error)

	// Copy copies messages within an account in one transaction. The copies keep flags,
	// INTERNALDATE and order. The error is of kind Limit if there are more messages than the
	// store's configured limit.
	Copy(ctx context.Context, from, to mailbox.ID, uids imap.UIDSet) (Copied, error)

	// Move copies messages and removes the originals in one transaction.
	Move(ctx context.Context, from, to mailbox.ID, uids imap.UIDSet) (Copied, error)

	// Page fills p with rows of one mailbox, in ascending order of UID, from one snapshot. It
	// reuses the memory of p. The page ends after limit rows, or when its rows take about PageSize
	// bytes.
	Page(ctx context.Context, box mailbox.ID, uids imap.UIDSet, fields Fields, limit int, p *Page) error

	// Body opens the bytes of a message. The error is of kind Expunged if there is no such message.
	// The bytes stay readable until Close, even if the message is expunged meanwhile.
	Body(ctx context.Context, box mailbox.ID, uid imap.UID) (Body, error)
}

// PageSize is the approximate limit for the bytes of envelopes, structures and bodies in a Page; a
// single row may exceed it.
const PageSize = 1 << 20

// ChunkSize is the number of messages that STORE and EXPUNGE change in one transaction.
const ChunkSize = 1000

// A Body is an open message. ReadAt may be called concurrently.
type Body interface {
	io.ReaderAt
	io.Closer
	Size() int64
}

// A Replacer replaces a message by another one.
type Replacer interface {
	// Replace appends m to the mailbox target, and removes the message uid from the mailbox source,
	// in one transaction (RFC 8508). The mailboxes may be the same, and must belong to the same
	// account. The message is removed even without \Deleted. Only the difference of the two sizes
	// counts towards the quota. If there is no message uid, the error is of kind Expunged. After an
	// error, nothing has changed, unless the error is of kind Unknown.
	Replace(ctx context.Context, source mailbox.ID, uid imap.UID, target mailbox.ID, m Incoming) (Replaced, error)
}

// Replaced is the outcome of Replace.
type Replaced struct {
	Appended
	// Expunge is the Change that removed the old message. It is nil if the store learns of the
	// expunge later.
	Expunge *mailbox.Change
}
