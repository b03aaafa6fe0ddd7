package upstream

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/courier"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// A Peeker reads an account on one connection, and changes nothing there, except \Recent at Courier.
type Peeker struct {
	// TextLimit, if not 0, makes Fetch return the text of each message, up to this many bytes.
	TextLimit int

	c   *imapclient.Conn
	acc *session
	id  func(name string, st *imapclient.StatusData) mailbox.ID
}

// Peek logs in, calls f, and logs out. It does not open the account, so no connection remains. The
// errors of the login are those of LogIn.
func (s *Store) Peek(ctx context.Context, l RoutedLogin, f func(*Peeker) error) error {
	return s.atServer(ctx, &l, func(ctx context.Context, sv *server, af *affinity) error {
		c, err := sv.poolOf(af).Connect(ctx, l.Account, l.Login)
		if err != nil {
			return meaningOfRefusal(err)
		}
		defer c.Logout(ctx)
		lasting, err := lastingIDs(ctx, c)
		if err != nil {
			return Fault("login", err, false)
		}
		sess := &session{
			id:           AccountID(sv.o.Name, l.Account),
			caps:         c.Caps(),
			namesOnly:    !lasting,
			unstableUIDs: sv.hasUnstableUIDs(c),
			delimiter:    c.Delimiter(),
		}
		if own := c.Namespaces().Personal; len(own) > 0 {
			sess.delimiter = own[0].Delimiter
		}
		return f(&Peeker{
			c:   c,
			acc: sess,
			id: func(name string, st *imapclient.StatusData) mailbox.ID {
				return boxID(sv.o.Name, l.Account, st.MailboxID, name, st.UIDValidity)
			},
		})
	})
}

// PeekOpen is like Peek for an open account, on one of its connections. It may call f again.
func (s *Store) PeekOpen(ctx context.Context, account mailbox.AccountID, f func(*Peeker) error) error {
	sess := s.session(ctx, account)
	if sess == nil {
		return unavailable(connpool.ErrClosed)
	}
	err := sess.Run(ctx, connpool.Need{}, func(c *imapclient.Conn) error {
		return f(&Peeker{
			c:   c,
			acc: sess,
			id: func(name string, st *imapclient.StatusData) mailbox.ID {
				s.learn(sess, name, st) // for Watch
				return sess.boxID(name, st)
			},
		})
	})
	return Fault("read new mail", err, false)
}

// Broken reports whether the connection has ended.
func (p *Peeker) Broken() bool { return p.c.Err() != nil }

// HasNotify reports whether one connection can watch all mailboxes of the account (RFC 5465).
func (p *Peeker) HasNotify() bool { return p.acc.can(imap.CapNotify) }

// List returns the names and special uses of all mailboxes that can be selected.
func (p *Peeker) List(ctx context.Context) ([]mailstore.Info, error) {
	const op = "list mailboxes"
	var list imapclient.List
	if p.acc.can(imap.CapListExtended) && p.acc.can(imap.CapSpecialUse) {
		list.Return = []string{"SPECIAL-USE"}
	}
	err := p.c.ListAll(ctx, &list, nil)
	if err != nil {
		return nil, Fault(op, err, false)
	}
	if list.Truncated {
		return nil, &mailbox.Error{Kind: mailbox.Limit, Op: op, Text: "there are too many mailboxes"}
	}
	for i := range list.Entries {
		e := &list.Entries[i]
		e.Name = imapclient.FillLevels(e.Name, cmp.Or(p.acc.delimiter, mailbox.Delimiter))
	}
	p.acc.noteSpellings(list.Entries)
	var infos []mailstore.Info
	for _, e := range list.Entries {
		name, usable := p.acc.validLocalName(e.Name)
		if usable && e.Selectable() {
			infos = append(infos, mailstore.Info{Account: p.acc.id, Name: name, SpecialUse: specialUses(e.Attrs)})
		}
	}
	return infos, nil
}

// A PeekedStatus is the status of one mailbox, or the reason why there is none.
type PeekedStatus struct {
	mailstore.Info // after an error it has only the name
	// NoUIDNext means that the server has not told UIDNEXT. Counts.UIDNext is then the UID after
	// that of the last message, so it falls when this message is expunged.
	NoUIDNext bool
	Err       error
}

// Status returns the IDs, the UIDVALIDITY and the counts of a mailbox.
func (p *Peeker) Status(ctx context.Context, name string) (mailstore.Info, error) {
	status := p.Statuses(ctx, []string{name})[0]
	return status.Info, status.Err
}

// Statuses is Status for several mailboxes, in few round trips. The result has the order of names.
func (p *Peeker) Statuses(ctx context.Context, names []string) []PeekedStatus {
	var all []PeekedStatus
	for batch := range slices.Chunk(names, statusBatch) {
		statuses := make([]imapclient.Status, len(batch))
		var commands []imapclient.Command
		for i, name := range batch {
			statuses[i] = imapclient.Status{Mailbox: p.acc.serverName(name), Items: p.acc.statusItems() | p.acc.countedItems()}
			commands = append(commands, unselect(p.c, statuses[i].Mailbox)...)
			commands = append(commands, &statuses[i])
		}
		broken := imapclient.IgnoreRefusal(p.c.Do(ctx, commands...))
		for i, name := range batch {
			var status PeekedStatus
			err := cmp.Or(broken, statuses[i].Err)
			if err == nil {
				status, err = p.completeStatus(ctx, &statuses[i])
			}
			status.Name = name
			status.Err = boxFault("find mailbox", name, err)
			all = append(all, status)
		}
	}
	return all
}

// SettleValidity returns a status whose UIDVALIDITY lasts. Until a mailbox was selected for writing,
// Courier keeps no UIDs for it, and answers with the current time. So on this server SettleValidity
// selects the mailbox, which takes \Recent from its messages. Call it only for an unknown UIDVALIDITY.
func (p *Peeker) SettleValidity(ctx context.Context, status PeekedStatus) PeekedStatus {
	if status.Err != nil || !courier.IsGreeting(p.c.Greeting()) {
		return status
	}
	name := p.acc.serverName(status.Name)
	_ = p.c.Do(ctx, &imapclient.Select{Mailbox: name}, &imapclient.Select{Mailbox: name, ReadOnly: true}) // STATUS reports lasting errors
	return p.Statuses(ctx, []string{status.Name})[0]
}

// completeStatus finds the values that the server has left out of its answer to STATUS. So a
// server that does not report UIDNEXT costs an EXAMINE for each mailbox and poll.
func (p *Peeker) completeStatus(ctx context.Context, st *imapclient.Status) (PeekedStatus, error) {
	d := &st.Data
	if d.UIDValidity == 0 || d.UIDNext == 0 {
		err := statusByExamine(ctx, p.c, st)
		if err != nil {
			return PeekedStatus{}, err
		}
	}
	status := PeekedStatus{NoUIDNext: d.UIDNext == 0,
		Counts: mailbox.Counts{Messages: d.Messages, Unseen: d.Unseen, Size: d.Size, UIDNext: d.UIDNext}}
	if status.NoUIDNext {
		last, err := p.lastUID(ctx)
		if err != nil {
			return PeekedStatus{}, err
		}
		status.Counts.UIDNext = last + 1
	}
	status.ID = p.id(st.Mailbox, d)
	status.Account = p.acc.id
	status.UIDValidity = d.UIDValidity
	return status, nil
}

// lastUID returns the highest UID in the selected mailbox, or 0 if it is empty.
func (p *Peeker) lastUID(ctx context.Context) (imap.UID, error) {
	const star = 0
	var last imap.UID
	m := p.c.Fetch(ctx, imapclient.Fetch{UIDs: imap.UIDSet{{Start: star, Stop: star}}, Items: "UID FLAGS"})
	for m.Next() {
		last = max(last, m.Row().UID)
	}
	err := m.Close()
	if err == nil || p.Broken() {
		return last, err
	}
	// Some servers refuse "*" in an empty mailbox.
	all := imapclient.Search{Key: imapwire.SearchAnd{}}
	err = p.c.Do(ctx, &all)
	if len(all.UIDs) > 0 {
		last = all.UIDs[len(all.UIDs)-1].Stop
	}
	return last, err
}

// Open selects a mailbox for Fetch, sets its special uses, and returns those of uids that exist. It
// leaves out messages from days before since, with a margin: IMAP compares only days, in any zone.
func (p *Peeker) Open(ctx context.Context, box *mailstore.Info, uids imap.UIDSet, since time.Time) (imap.UIDSet, error) {
	if since.IsZero() {
		return p.open(ctx, box, uids, imapclient.Search{})
	}
	day := since.UTC().AddDate(0, 0, -1).Truncate(24 * time.Hour)
	return p.open(ctx, box, uids, imapclient.Search{Key: imapwire.SearchDate{Of: imapwire.DateInternal, When: imapwire.Since, Date: day}})
}

// OpenUnseen is like Open, and returns only messages without \Seen.
func (p *Peeker) OpenUnseen(ctx context.Context, box *mailstore.Info, uids imap.UIDSet) (imap.UIDSet, error) {
	return p.open(ctx, box, uids, imapclient.Search{Key: imapwire.SearchNot{Key: imapwire.SearchFlag(imap.FlagSeen)}})
}

// OpenFirst is like Open, and returns only the lowest UID, or 0 if none of uids exists.
func (p *Peeker) OpenFirst(ctx context.Context, box *mailstore.Info, uids imap.UIDSet) (imap.UID, error) {
	found, err := p.open(ctx, box, uids, imapclient.Search{Lowest: true})
	if err != nil || len(found) == 0 {
		return 0, err
	}
	return found[0].Start, nil
}

// open selects a mailbox and searches among uids. The search needs no key of its own.
func (p *Peeker) open(ctx context.Context, box *mailstore.Info, uids imap.UIDSet, search imapclient.Search) (imap.UIDSet, error) {
	sel := imapclient.Select{Mailbox: p.acc.serverName(box.Name), ReadOnly: p.acc.mayExamine()}
	keys := imapwire.SearchAnd{imapwire.SearchSet{Set: uids}}
	if search.Key != nil {
		keys = append(keys, search.Key)
	}
	search.Key = keys
	list := imapclient.List{Patterns: []string{sel.Mailbox}}
	err := p.c.Do(ctx, &sel, &search, &list)
	if err == nil && sel.UIDValidity != box.UIDValidity {
		err = ErrUIDValidity
	}
	for _, e := range list.Entries {
		if e.Name == sel.Mailbox {
			box.SpecialUse = specialUses(e.Attrs)
		}
	}
	return uidset.Intersect(search.UIDs, uids), boxFault("select mailbox", box.Name, err)
}

// A Peeked is a message that a Peeker has read.
type Peeked struct {
	UID             imap.UID
	Flags           mailbox.Flags
	Received, Saved time.Time // Saved is zero without SAVEDATE (RFC 8514)
	Size            int64
	Summary         *message.Summary // nil if the content was not read
	Digest          uint32           // of the content
	Text            string           // empty unless Peeker.TextLimit is set
	TextTruncated   bool
}

// MaxPeeked is the number of octets that a Peeker reads of a message.
const MaxPeeked = 32 << 20

// Fetch returns messages of the open mailbox, by UID. With content, it also parses their first
// MaxPeeked octets. Messages that are gone are left out. After an error, the result has the earlier
// messages.
func (p *Peeker) Fetch(ctx context.Context, uids imap.UIDSet, content bool) (map[imap.UID]*Peeked, error) {
	items := "UID FLAGS INTERNALDATE"
	if content && p.acc.can(imap.CapSaveDate) {
		items += " SAVEDATE"
	}
	if content {
		items += fmt.Sprintf(" RFC822.SIZE BODY.PEEK[]<0.%d>", MaxPeeked)
	}
	found := map[imap.UID]*Peeked{}
	current, position := new(Peeked), uint64(0)
	m := p.c.Fetch(ctx, imapclient.Fetch{UIDs: uids, Items: items})
	for m.Next() {
		if m.Position() != position { // a server may divide a message among several responses
			current, position = new(Peeked), m.Position()
		}
		for i := m.Item(); i != nil; i = m.Item() {
			current.add(i, p.TextLimit)
		}
		requested := current.UID != 0 && uids.Contains(current.UID)
		onlyFlags := current.Received.IsZero() // an update must not replace the answer
		if requested && (found[current.UID] == nil || !onlyFlags) {
			found[current.UID] = current
		}
	}
	return found, Fault("read new mail", m.Close(), false)
}

func (m *Peeked) add(i *imapclient.Item, textLimit int) {
	switch {
	case i.Name == "UID":
		m.UID = imap.UID(i.Number)
	case i.Name == "FLAGS":
		m.Flags = i.Flags
	case i.Name == "INTERNALDATE":
		m.Received = i.Time
	case i.Name == "SAVEDATE":
		m.Saved, _ = time.Parse(`"_2-Jan-2006 15:04:05 -0700"`, string(i.Raw)) // may be NIL
	case i.Name == "RFC822.SIZE":
		m.Size = i.Number
	case i.Body != nil:
		m.parse(i.Body, textLimit)
	}
}

// parse describes the content of a message. It keeps the content in memory only to find the text.
func (m *Peeked) parse(body io.Reader, textLimit int) {
	parser, digest := message.NewParser(message.Limits{}), crc32.NewIEEE()
	var content bytes.Buffer
	writers := io.MultiWriter(parser, digest)
	if textLimit > 0 {
		writers = io.MultiWriter(writers, &content)
	}
	size, err := io.Copy(writers, io.LimitReader(body, MaxPeeked))
	if err != nil {
		return // Messages.Close reports it
	}
	parsed := parser.Finish()
	m.Summary, m.Digest = new(parsed.Summary()), digest.Sum32()
	if textLimit > 0 {
		m.Text, m.TextTruncated = parsed.PlainText(bytes.NewReader(content.Bytes()), textLimit)
		if !m.TextTruncated && size == MaxPeeked { // the text may go on in the unread rest
			m.TextTruncated = endsInText(&parsed.Root)
		}
	}
}

// endsInText reports whether the last part of a message is a text that is no attachment.
func endsInText(part *message.Part) bool {
	for len(part.Children) > 0 {
		part = part.Children[len(part.Children)-1]
	}
	return part.Type == "text" && part.Disposition != "attachment"
}
