package transfer

import (
	"context"
	"io"
	"iter"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A Store gives access to the mail of one account. Its errors have a mailbox.Kind.
type Store interface {
	// Account returns the ID of the account.
	Account() mailbox.AccountID

	// See mailstore.Mailboxes for List, Create and Subscribe.
	List(ctx context.Context) ([]mailstore.Info, error)
	Create(ctx context.Context, name string) (mailstore.Info, error)
	Subscribe(ctx context.Context, name string) error

	// See mailstore.Mail for AdoptUIDs. The error is of kind Cannot if the store does not
	// support it.
	AdoptUIDs(ctx context.Context, box mailbox.ID, validity uint32, next imap.UID) error

	mailstore.ModSeqRaiser

	// Append adds all messages or none, and returns their UIDs. It reads each Body to its end
	// before it requests the next message. If messages yields an error, Append adds nothing and
	// returns this error.
	Append(ctx context.Context, box mailbox.ID, messages iter.Seq2[Message, error]) ([]imap.UID, error)

	// Rows returns the messages whose UID is at least from, in ascending order of UID.
	Rows(ctx context.Context, box mailbox.ID, from imap.UID) iter.Seq2[Row, error]

	// Body opens the body of a message. The error is of kind Expunged if the message does not
	// exist.
	Body(ctx context.Context, box mailbox.ID, uid imap.UID) (io.ReadCloser, error)
}

// MaxMessage is the size of the largest message that can be imported, in bytes.
const MaxMessage = 1 << 30

// A Message is a message to append to a mailbox.
type Message struct {
	Flags    mailbox.Flags
	Received time.Time
	UID      imap.UID // the desired UID; 0: the next free UID
	Body     io.Reader
	Saved    time.Time // SAVEDATE (RFC 8514); zero: now
}

// A Row describes a message in a Store.
type Row struct {
	UID      imap.UID
	Flags    mailbox.Flags
	Received time.Time
	Size     int64
	// Sum identifies the bytes of the message, like Item.Sum.
	Sum string `json:",omitempty"`
}
