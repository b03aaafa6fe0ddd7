package upstream

import (
	"context"
	"errors"
	"hash/crc32"
	"io"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver/wire"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailbox/uidset"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
	"github.com/starling-mail/starling/mailstore/upstream/pool"
	"github.com/starling-mail/starling/message"
)

// A Peeker reads an account on one connection, and changes nothing there.
type Peeker struct {
	c   *conn.Conn
	acc *openAccount
	id  func(name string, st *conn.StatusData) mailbox.ID
}

// Peek logs in, calls f, and logs out. It does not open the account, so no connection remains. The
// errors of the login are those of LogIn.
func (s *Store) Peek(ctx context.Context, l RoutedLogin, f func(*Peeker) error) error {
	return s.atServer(ctx, &l, func(ctx context.Context, sv *server, af *affinity) error {
		c, err := sv.poolOf(af).Connect(ctx, l.Account, l.Login)
		if err != nil {
			return refusal(err)
		}
		defer c.Logout(ctx)
		lasting, err := lastingIDs(ctx, c)
		if err != nil {
			return Fault("login", err, false)
		}
		acc := &openAccount{id: AccountID(sv.o.Name, l.Account), caps: c.Caps(), namesOnly: !lasting, delimiter: c.Delimiter()}
		if own := c.Namespaces().Personal; len(own) > 0 {
			acc.delimiter = own[0].Delimiter
		}
		return f(&Peeker{c, acc, func(name string, st *conn.StatusData) mailbox.ID {
			return boxID(sv.o.Name, l.Account, st.MailboxID, name, st.UIDValidity)
		}})
	})
}

// PeekOpen is like Peek for an open account, on one of its connections. It may call f again.
func (s *Store) PeekOpen(ctx context.Context, account mailbox.AccountID, f func(*Peeker) error) error {
	acc := s.account(account)
	if acc == nil {
		return unavailable(pool.ErrClosed)
	}
	return Fault("read new mail", acc.Run(ctx, pool.Want{}, true, func(c *conn.Conn) error {
		return f(&Peeker{c, acc, func(name string, st *conn.StatusData) mailbox.ID {
			s.learn(acc, name, st) // for Watch
			return acc.boxID(name, st)
		}})
	}), false)
}

// Broken reports whether the connection has ended.
func (p *Peeker) Broken() bool { return p.c.Err() != nil }

// Status returns the IDs, the UIDVALIDITY and the counts of a mailbox.
func (p *Peeker) Status(ctx context.Context, name string) (mailstore.Info, error) {
	st := conn.Status{Mailbox: p.acc.serverName(name), Items: p.acc.statusItems()}
	d := &st.Data
	err := p.c.Do(ctx, append(unselect(p.c, st.Mailbox), &st)...)
	if err == nil && (d.UIDValidity == 0 || d.UIDNext == 0) {
		err = statusByExamine(ctx, p.c, &st)
	}
	if err == nil && d.UIDNext == 0 {
		err = errors.New("the server does not tell UIDNEXT")
	}
	if err != nil {
		return mailstore.Info{}, boxFault("find mailbox", name, err)
	}
	return mailstore.Info{ID: p.id(st.Mailbox, d), Account: p.acc.id, Name: name, UIDValidity: d.UIDValidity,
		Counts: mailbox.Counts{Messages: d.Messages, Unseen: d.Unseen, Size: d.Size, UIDNext: d.UIDNext}}, nil
}

// Open selects a mailbox for Fetch, sets its special uses, and returns those of uids that exist. It
// leaves out messages from days before since, with a margin: IMAP compares only days, in any zone.
func (p *Peeker) Open(ctx context.Context, box *mailstore.Info, uids imap.UIDSet, since time.Time) (imap.UIDSet, error) {
	sel, key := conn.Select{Mailbox: p.acc.serverName(box.Name), ReadOnly: true}, wire.SearchAnd{wire.SearchSet{Set: uids}}
	if !since.IsZero() {
		key = append(key, wire.SearchDate{Of: wire.DateInternal, When: wire.Since, Date: since.UTC().AddDate(0, 0, -1).Truncate(24 * time.Hour)})
	}
	search, list := conn.Search{Key: key}, conn.List{Patterns: []string{sel.Mailbox}}
	err := p.c.Do(ctx, &sel, &search, &list)
	if err == nil && sel.UIDValidity != box.UIDValidity {
		err = ErrUIDValidity
	}
	if i := slices.IndexFunc(list.Entries, func(e conn.Entry) bool { return e.Name == sel.Mailbox }); i >= 0 {
		box.SpecialUse = specialUses(list.Entries[i].Attrs)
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
}

// Fetch returns messages of the open mailbox, by UID. With content, it also parses their first 32
// MiB. Messages that are gone are left out. After an error, the result has the earlier messages.
func (p *Peeker) Fetch(ctx context.Context, uids imap.UIDSet, content bool) (map[imap.UID]*Peeked, error) {
	items := "UID FLAGS INTERNALDATE"
	if content && p.acc.can(imap.CapSaveDate) {
		items += " SAVEDATE"
	}
	if content {
		items += " RFC822.SIZE BODY.PEEK[]<0.33554432>"
	}
	found, last, position := map[imap.UID]*Peeked{}, new(Peeked), uint64(0)
	m := p.c.Fetch(ctx, conn.Fetch{UIDs: uids, Items: items})
	for m.Next() {
		if m.Position() != position { // a server may divide a message among several responses
			last, position = new(Peeked), m.Position()
		}
		for i := m.Item(); i != nil; i = m.Item() {
			last.add(i)
		}
		if last.UID != 0 && uids.Contains(last.UID) && (found[last.UID] == nil || !last.Received.IsZero()) {
			found[last.UID] = last
		}
	}
	return found, Fault("read new mail", m.Close(), false)
}

func (m *Peeked) add(i *conn.Item) {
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
		parser, digest := message.NewParser(message.Limits{}), crc32.NewIEEE()
		if _, err := io.Copy(io.MultiWriter(parser, digest), i.Body); err == nil { // Close reports the error
			m.Summary, m.Digest = new(parser.Finish().Summary()), digest.Sum32()
		}
	}
}
