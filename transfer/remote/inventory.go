package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// A Mailbox is the state of a remote folder, as clients know it.
type Mailbox struct {
	Name      string // on the server
	Delimiter string // may be empty
	// LocalName is the name that Options.Exact gives it in a store. Path is the same without the prefix
	// of the namespace.
	LocalName, Path string
	Subscribed      bool
	// UTF8 means that the server offers the name in UTF-8 too (RFC 6855).
	UTF8 bool

	UIDValidity uint32
	UIDNext     imap.UID
	ModSeq      mailbox.ModSeq // HIGHESTMODSEQ; 0 if the server has none
	// Exists is the number of messages when the folder was opened. Messages may have another length if
	// the folder is in use, or if the server has faults.
	Exists   int
	Messages []Message // in ascending order of UID
}

// A Message is a message in a Mailbox.
type Message struct {
	UID      imap.UID
	Flags    mailbox.Flags
	Size     int64
	Received time.Time
	ModSeq   mailbox.ModSeq // 0 if the server has none
}

// Inventory reads the state of all folders that belong to the remote account, and changes nothing. It
// needs no Store and no State.
func (a *Account) Inventory(ctx context.Context) (boxes []Mailbox, err error) {
	session := a.connect((&accountImport{Account: a}).warn)
	defer session.close(ctx)
	inFolder := false // the last attempt has failed at a folder
	err = session.run(ctx, fewAttempts, func(c *conn.Conn) error {
		inFolder = false
		l, err := list(ctx, c)
		if err != nil {
			return err
		}
		if l.unread > 0 {
			return fmt.Errorf("%d responses to LIST were invalid", l.unread)
		}
		boxes = nil
		for _, f := range l.folders {
			b, err := readMailbox(ctx, c, &f)
			if conn.ReasonOf(err) == conn.NonExistent && l.isParent(f.name) {
				continue // Dovecot may list a mere level of the hierarchy without \Noselect
			}
			if err != nil {
				inFolder = true
				return fmt.Errorf("%s: %w", f.name, err)
			}
			boxes = append(boxes, b)
		}
		return nil
	})
	if inFolder && isFolderError(err) {
		return nil, fmt.Errorf("%w%s", err, cannotOpen)
	}
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(boxes, func(b Mailbox) bool { return b.LocalName == mailbox.Inbox }) {
		return nil, errors.New("there is no INBOX" + lacksRights)
	}
	return boxes, nil
}

// isParent reports whether there are folders below a name.
func (l *listing) isParent(name string) bool {
	return slices.ContainsFunc(l.folders, func(f folder) bool { return slices.Contains(f.path()[1:], name) })
}

func readMailbox(ctx context.Context, c *conn.Conn, f *folder) (Mailbox, error) {
	s := conn.Select{Mailbox: f.name, ReadOnly: true, CondStore: condstore(c)}
	if err := c.Do(ctx, &s); err != nil {
		return Mailbox{}, err
	}
	b := Mailbox{
		Name:        f.name,
		Delimiter:   f.delimiter,
		LocalName:   f.exactName(),
		Path:        localName(f.levels),
		Subscribed:  f.subscribed,
		UTF8:        c.Caps().Has(imap.CapUTF8Accept),
		UIDValidity: s.UIDValidity,
		UIDNext:     s.UIDNext,
		ModSeq:      s.HighestModSeq,
		Exists:      int(s.Exists),
	}
	if s.Exists == 0 && !s.NoExists {
		return b, nil
	}
	items := "UID FLAGS RFC822.SIZE INTERNALDATE"
	if s.HighestModSeq != 0 {
		items += " MODSEQ"
	}
	responses := c.Fetch(ctx, conn.Fetch{UIDs: everything, Items: items})
	tooMany := false
	for responses.Next() {
		m, complete := readMessage(responses)
		tooMany = tooMany || !responses.Keep()
		if complete && !tooMany {
			b.Messages = append(b.Messages, m)
			b.UIDNext = max(b.UIDNext, m.UID+1) // Courier does not report UIDNEXT
		}
	}
	if err := responses.Close(); err != nil {
		return b, err
	}
	if tooMany {
		return b, errTooMany
	}
	slices.SortFunc(b.Messages, func(a, b Message) int { return cmp.Compare(a.UID, b.UID) })
	return b, nil
}

// readMessage reads one FETCH response. The server's own reports of changed flags are not complete.
func readMessage(responses *conn.Messages) (m Message, complete bool) {
	hasSize := false
	for i := responses.Item(); i != nil; i = responses.Item() {
		switch i.Name {
		case "UID":
			m.UID = imap.UID(i.Number)
		case "FLAGS":
			m.Flags = i.Flags
		case "INTERNALDATE":
			m.Received = i.Time
		case "MODSEQ":
			m.ModSeq = mailbox.ModSeq(i.Number)
		case "RFC822.SIZE":
			m.Size = i.Number
			hasSize = !i.Invalid
		}
	}
	return m, m.UID != 0 && hasSize
}
