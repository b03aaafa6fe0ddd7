package imapimport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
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
	// View means that the folder claims to show only messages of other folders (RFC 6154 §2).
	View bool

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

// InventorySince is Inventory, but reads only the changes since an earlier result, if the server has
// CONDSTORE. Both results may share their Messages.
func (a *Account) InventorySince(ctx context.Context, earlier []Mailbox) (boxes []Mailbox, err error) {
	known := make(map[string]Mailbox, len(earlier))
	for _, b := range earlier {
		known[b.Name] = b
	}
	session := a.connect((&accountImport{Account: a}).warn)
	defer session.close(ctx)
	inFolder := false // the last attempt has failed at a folder
	err = session.run(ctx, fewAttempts, func(c *imapclient.Conn) error {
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
			b, err := readMailbox(ctx, c, &f, known[f.name])
			if imapclient.VerdictOf(err).Kind == mailbox.NonExistent && l.isParent(f.name) {
				continue // Dovecot may list a mere level of the hierarchy without \Noselect
			}
			if err != nil {
				inFolder = true
				return fmt.Errorf("%s: %w", f.name, err)
			}
			b.LocalName = f.exactName(a.Options)
			boxes = append(boxes, b)
		}
		return nil
	})
	if inFolder && isFolderError(err) {
		return nil, fmt.Errorf("%w%s", err, cannotOpen)
	}
	if _, ended := errors.AsType[*imapclient.ByeError](err); inFolder && ended {
		return nil, fmt.Errorf("%w. If the server cannot read a message, its log names the file: repair it, and run the command again", err)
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

func readMailbox(ctx context.Context, c *imapclient.Conn, f *folder, earlier Mailbox) (Mailbox, error) {
	s := imapclient.Select{Mailbox: f.name, ReadOnly: true, CondStore: condstore(c)}
	if err := c.Do(ctx, &s); err != nil {
		return Mailbox{}, err
	}
	b := Mailbox{
		Name:        f.name,
		Delimiter:   f.delimiter,
		Path:        localName(f.levels),
		Subscribed:  f.subscribed,
		UTF8:        c.Caps().Has(imap.CapUTF8Accept),
		View:        f.isView(),
		UIDValidity: s.UIDValidity,
		UIDNext:     s.UIDNext,
		ModSeq:      s.HighestModSeq,
		Exists:      int(s.Exists),
	}
	if s.Exists == 0 && !s.NoExists {
		return b, nil
	}
	var err error
	if s.CondStore && b.continues(earlier) {
		b.Messages, err = updateMessages(ctx, c, b, earlier)
	} else {
		b.Messages, err = readMessages(ctx, c, b, 0)
	}
	if len(b.Messages) > 0 {
		b.UIDNext = max(b.UIDNext, b.Messages[len(b.Messages)-1].UID+1) // Courier does not report UIDNEXT
	}
	return b, err
}

// continues reports whether the mod-sequences tell how a mailbox differs from an earlier state.
func (b Mailbox) continues(earlier Mailbox) bool {
	wasComplete := len(earlier.Messages) == earlier.Exists
	return wasComplete && b.UIDValidity == earlier.UIDValidity && earlier.ModSeq != 0 && b.ModSeq >= earlier.ModSeq
}

// updateMessages returns the messages of the selected mailbox b, which continues an earlier state.
func updateMessages(ctx context.Context, c *imapclient.Conn, b, earlier Mailbox) ([]Message, error) {
	if b.ModSeq == earlier.ModSeq && b.Exists == earlier.Exists && b.UIDNext == earlier.UIDNext {
		return earlier.Messages, nil
	}
	changed, err := readMessages(ctx, c, b, earlier.ModSeq)
	if err != nil {
		return nil, err
	}
	messages := slices.Concat(changed, earlier.Messages)
	slices.SortStableFunc(messages, byUID)
	messages = slices.CompactFunc(messages, func(a, b Message) bool { return a.UID == b.UID })
	if len(messages) == b.Exists {
		return messages, nil
	}

	present := make(map[imap.UID]bool, b.Exists)
	responses := c.Fetch(ctx, imapclient.Fetch{UIDs: everything, Items: "UID"})
	for responses.Next() {
		m, _ := readMessage(responses)
		if responses.Keep() {
			present[m.UID] = true
		}
	}
	if err := responses.Close(); err != nil {
		return nil, err
	}
	messages = slices.DeleteFunc(messages, func(m Message) bool { return !present[m.UID] })
	if len(messages) == b.Exists {
		return messages, nil
	}
	return readMessages(ctx, c, b, 0)
}

// readMessages returns the messages of the selected mailbox b whose mod-sequence is above since.
func readMessages(ctx context.Context, c *imapclient.Conn, b Mailbox, since mailbox.ModSeq) (messages []Message, err error) {
	items := "UID FLAGS RFC822.SIZE INTERNALDATE"
	if b.ModSeq != 0 {
		items += " MODSEQ"
	}
	responses := c.Fetch(ctx, imapclient.Fetch{UIDs: everything, Items: items, ChangedSince: since})
	tooMany := false
	for responses.Next() {
		m, complete := readMessage(responses)
		tooMany = tooMany || !responses.Keep()
		if complete && !tooMany {
			messages = append(messages, m)
		}
	}
	if err := responses.Close(); err != nil {
		return nil, err
	}
	if tooMany {
		return nil, errTooMany
	}
	slices.SortFunc(messages, byUID)
	return messages, nil
}

func byUID(a, b Message) int { return cmp.Compare(a.UID, b.UID) }

// readMessage reads one FETCH response. The server's own reports of changed flags are not complete.
func readMessage(responses *imapclient.Messages) (m Message, complete bool) {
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
