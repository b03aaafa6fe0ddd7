package mailstore

import (
	"context"
	"iter"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/mailbox"
)

// Fields selects fields of a Row. UID and ModSeq are always included.
type Fields uint16

// The fields of a Row.
const (
	FieldFlags     Fields = 1 << iota // Flags
	FieldReceived                     // Received
	FieldSize                         // Size
	FieldEnvelope                     // Envelope
	FieldStructure                    // Structure
	FieldPreview                      // Preview
	FieldIDs                          // EmailID, ThreadID
	FieldSaved                        // Saved
	FieldBody                         // Body, if it is in the database and intact; else use Messages.Body
	FieldDeletedBy                    // DeletedBy
	// FieldSent goes with FieldStructure, if the caller needs only the date of the structure. The
	// store may then set Sent, and leave Structure empty.
	FieldSent
	// FieldHeader goes with FieldStructure, and not with FieldBody. It asks for Header.
	FieldHeader
)

// A Row is one message. Envelope and Structure are valid until the Page is filled again. The store
// never changes the bytes of Body and Header, so callers may keep them.
type Row struct {
	UID       imap.UID
	ModSeq    mailbox.ModSeq
	Flags     mailbox.Flags
	Received  time.Time // INTERNALDATE, with its zone
	Saved     time.Time // SAVEDATE (RFC 8514): the time when the message was added to this mailbox
	Sent      time.Time // message.SortData.Date; see FieldSent
	Size      int64     // RFC822.SIZE
	Envelope  []byte    // ENVELOPE in the form of a response (RFC 9051 §7.5.2); empty if it is damaged
	Structure []byte    // input of message.Decode
	Preview   string    // RFC 8970
	EmailID   [16]byte  // from the hash of the bytes (RFC 8474)
	ThreadID  [16]byte
	// Body has the bytes of the message if the store keeps them together with the row, as for small
	// messages. If Body is empty, use Messages.Body to read the message.
	Body []byte
	// Header has the message's header, with its blank line, if the store can read it without opening
	// the message. If Header is empty, use Messages.Body.
	Header []byte
	// DeletedBy says who has deleted a kept message (see DeletedMail and WithActor). It is empty if this is
	// not known.
	DeletedBy string
}

// A Page has some rows of a mailbox, as they were at one ModSeq.
type Page struct {
	Rows   []Row
	ModSeq mailbox.ModSeq // HIGHESTMODSEQ of the mailbox at the time of reading
	// More reports that the page ended at the limit or at PageSize: the requested set has messages
	// after the last row.
	More bool
	// Newer reports that some rows have flags from after ModSeq, which only a backend may return. A
	// later Change has these flags again.
	Newer bool

	// Guest is set by the caller: the account of a user who does not own the mailbox. If \Seen is
	// private in the mailbox, the rows have the \Seen of this guest, and its ModSeqs. Zero: the
	// rows have the flags of the owner.
	Guest mailbox.AccountID
	// Only is set by the caller: the store may leave out messages that do not pass this filter.
	Only Filter
}

// A Filter describes messages by their flags, as the owner sees them, and by their age. All messages
// pass the zero Filter.
type Filter struct {
	With, Without         mailbox.SystemFlags // a message has all flags of With, and none of Without
	ModSeq                mailbox.ModSeq      // its ModSeq is at least this
	Since, Before         int64               // Since <= its INTERNALDATE < Before, in Unix seconds; 0: no bound
	SentSince, SentBefore int64               // the same for Row.Sent
}

// Passes reports whether a message passes the filter. Its dates are in Unix seconds.
func (f *Filter) Passes(flags mailbox.SystemFlags, m mailbox.ModSeq, received, sent int64) bool {
	return flags&f.With == f.With && flags&f.Without == 0 && m >= f.ModSeq &&
		(f.Since == 0 || received >= f.Since) && (f.Before == 0 || received < f.Before) &&
		(f.SentSince == 0 || sent >= f.SentSince) && (f.SentBefore == 0 || sent < f.SentBefore)
}

// Add appends an empty row. It reuses the memory of an old row's Envelope and Structure.
func (p *Page) Add() *Row {
	n := len(p.Rows)
	if n < cap(p.Rows) {
		p.Rows = p.Rows[:n+1]
	} else {
		p.Rows = append(p.Rows, Row{})
	}
	r := &p.Rows[n]
	*r = Row{Envelope: r.Envelope[:0], Structure: r.Structure[:0]}
	return r
}

// A PageReader is the part of Messages that Pages needs.
type PageReader interface {
	Page(ctx context.Context, box mailbox.ID, uids imap.UIDSet, fields Fields, limit int, p *Page) error
}

// Pages reads messages of a mailbox in pages of at most limit rows. It yields nil each time p has
// the next page, or an error, which ends the loop. uids is static (no "*").
func Pages(ctx context.Context, m PageReader, box mailbox.ID, uids imap.UIDSet, fields Fields, limit int, p *Page) iter.Seq[error] {
	return func(yield func(error) bool) {
		for len(uids) > 0 {
			err := m.Page(ctx, box, uids, fields, limit, p)
			if !yield(err) || err != nil || !p.More {
				return
			}
			uids = uidset.Above(uids, p.Rows[len(p.Rows)-1].UID)
		}
	}
}
