package upstream

import (
	"context"
	"slices"
	"sync"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailbox/uidset"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// maxSet bounds the length of the UID set in one command, in octets: servers accept lines of 8,192
// octets (RFC 7162 §4). Other long arguments take a part of it.
const maxSet = 8000

// fitsCommand reports whether the text of a set has at most size octets.
func fitsCommand(uids imap.UIDSet, size int) bool {
	for piece := range conn.Pieces(uids, size) {
		return len(piece) == len(uids)
	}
	return true
}

// Page implements mailstore.Messages, but returns only flags. Clients get all other items through
// the account's mailstore.Relay.
func (s *Store) Page(
	ctx context.Context,
	id mailbox.ID,
	uids imap.UIDSet,
	fields mailstore.Fields,
	limit int,
	p *mailstore.Page,
) error {
	const op = "read messages"
	b, err := s.box(ctx, id, op)
	if err != nil {
		return err
	}
	if fields&^mailstore.FieldFlags != 0 {
		return &mailbox.Error{
			Kind: mailbox.Cannot,
			Op:   op,
			Text: "messages can only be read from their server, by FETCH",
		}
	}
	return b.source.page(ctx, uids, limit, p)
}

// Body implements mailstore.Messages. It always fails, since clients read messages through the
// account's mailstore.Relay.
func (s *Store) Body(context.Context, mailbox.ID, imap.UID) (mailstore.Body, error) {
	const text = "messages can only be read from their server, by FETCH"
	return nil, &mailbox.Error{Kind: mailbox.Cannot, Op: "read message", Text: text}
}

// Append implements mailstore.Messages. It accepts several messages only if the server has
// MULTIAPPEND (RFC 3502).
func (s *Store) Append(ctx context.Context, id mailbox.ID, messages []mailstore.Incoming) (mailstore.Appended, error) {
	const op = "append"
	b, err := s.box(ctx, id, op)
	if err != nil {
		return mailstore.Appended{}, err
	}
	if len(messages) == 0 || len(messages) > 1 && !b.session.can(imap.CapMultiAppend) {
		return mailstore.Appended{}, &mailbox.Error{
			Kind: mailbox.Cannot,
			Op:   op,
			Text: "the server accepts only one message at a time",
		}
	}
	flags := mailbox.Flags{}
	for _, m := range messages {
		if err := b.checkAppend(m); err != nil {
			return mailstore.Appended{}, err
		}
		flags = flags.Union(m.Flags)
	}
	cmd, before := appendCommand(b, messages, true), b.status.Load()
	w := s.newSideWrite(ctx, b.session)
	w.target = b.name
	leaveExamined := func(l *connpool.Lease) (mayBeDead bool, err error) {
		// Courier refuses APPEND to a mailbox selected by EXAMINE. Dovecot is known to accept it.
		sel := l.Selected()
		switch {
		case !sel.ReadOnly || sel.Name != b.name || l.IsDovecot():
			return l.Used, nil
		case l.Caps().Has(imap.CapUnselect): // SELECT would take \Recent from the client's own SELECT
			return false, conn.IgnoreRefusal(l.Do(ctx, &conn.Unselect{}))
		}
		return s.selectBox(ctx, b, l.Conn, selectWritable)
	}
	reported := false // to the mailbox's watcher
	run := func(c *conn.Conn) error {
		isFollowed := b.backlogOn(c).isPending()
		exists := c.Exists()
		w.do(ctx, c, cmd)
		if refusesKeywords(cmd.Err, flags) {
			cmd = appendCommand(b, messages, false)
			w.do(ctx, c, cmd)
		}
		reported = isFollowed && b.expectAppended(c, exists, cmd.UIDs)
		return cmd.Err
	}
	err = b.session.write(ctx, writeRequest{op: op, need: w.need(), repetition: atMostOnce, prepare: leaveExamined, run: run})
	if mailbox.KindOf(err) == mailbox.NonExistent {
		s.gone(b, mailbox.EventDeleted)
	}
	if outcomeUnknown(err) {
		s.resyncAfterWrite(ctx, b, nil)
	}
	if err != nil {
		return mailstore.Appended{}, err
	}
	out := s.appended(ctx, b, before, cmd)
	s.announceAdded(b, out.UIDs, reported)
	return out, nil
}

// appended returns the result of an APPEND to a mailbox with this earlier status. It has no
// UIDs if the server's APPENDUID is missing or wrong.
func (s *Store) appended(ctx context.Context, b *box, before *conn.StatusData, cmd *conn.Append) mailstore.Appended {
	s.identify(ctx, b, cmd.UIDValidity)
	if len(cmd.UIDs) > 0 && s.hasValidity(ctx, b, cmd.UIDValidity) && areNew(cmd.UIDs, cmd.UIDValidity, before) &&
		int(uidset.Count(cmd.UIDs)) == len(cmd.Messages) {
		return mailstore.Appended{UIDValidity: cmd.UIDValidity, UIDs: cmd.UIDs}
	}
	return mailstore.Appended{UIDValidity: b.uidValidity, UIDs: imap.UIDSet{}}
}

// hasValidity reports whether the UIDVALIDITY in COPYUID or APPENDUID is that of the mailbox with
// the name of b. If it is not the known one, the mailbox was replaced, or the server has sent a wrong
// number. Lookup shows which, and ends the sessions of a replaced mailbox.
func (s *Store) hasValidity(ctx context.Context, b *box, uidValidity uint32) bool {
	if uidValidity == b.uidValidity {
		return true
	}
	info, err := s.Lookup(mailbox.WithCredential(ctx, b.session.Credential), b.Account, swapDelimiters(b.name, b.session.delimiter))
	return err == nil && info.UIDValidity == uidValidity
}

// areNew reports whether uids can belong to different new messages of a mailbox with this earlier
// status. A mailbox with another UIDVALIDITY has begun its UIDs anew.
func areNew(uids imap.UIDSet, uidValidity uint32, before *conn.StatusData) bool {
	merged := uidset.Merge(slices.Clone(uids))
	if uidset.Count(merged) != uidset.Count(uids) {
		return false // a UID occurs twice
	}
	return len(uids) == 0 || uidValidity != before.UIDValidity || merged[0].Start >= before.UIDNext
}

// checkAppend returns an error if the message cannot be appended to the mailbox.
func (b *box) checkAppend(m mailstore.Incoming) error {
	fail := func(text string) error { return &mailbox.Error{Kind: mailbox.Cannot, Op: "append", Text: text} }
	switch d, ok := m.Draft.(*draft); {
	case !ok:
		return fail("the message was received by another store")
	case d.discarded.Load():
		return fail("the message was discarded")
	case d.nul && !b.session.can(imap.CapBinary):
		return fail("the server of this mailbox does not accept messages with NUL octets")
	case m.UID != 0:
		return fail("the server of this mailbox assigns UIDs itself")
	}
	return nil
}

// appendCommand returns the APPEND of messages that passed checkAppend, with or without their
// keywords.
func appendCommand(b *box, messages []mailstore.Incoming, keywords bool) *conn.Append {
	cmd := &conn.Append{Mailbox: b.name}
	for _, m := range messages {
		d, flags := m.Draft.(*draft), m.Flags
		if !keywords {
			flags.Keywords = ""
		}
		cmd.Messages = append(cmd.Messages, conn.Message{
			Flags:    flags.List(),
			Received: m.Received,
			Size:     d.Size(),
			Body:     d.Reader(),
			Binary:   d.nul || m.Binary && b.session.can(imap.CapBinary),
		})
	}
	return cmd
}

// Replace implements mailstore.Replacer, for servers with REPLACE. If the message uid does not
// exist, the kind of the error depends on the server's response.
func (s *Store) Replace(
	ctx context.Context, from mailbox.ID, uid imap.UID, to mailbox.ID, m mailstore.Incoming,
) (mailstore.Replaced, error) {
	const op = "replace"
	src, dst, err := s.ends(ctx, op, from, to)
	if err != nil {
		return mailstore.Replaced{}, err
	}
	if err := dst.checkAppend(m); err != nil {
		return mailstore.Replaced{}, err
	}
	command := func(keywords bool) *conn.Replace {
		return &conn.Replace{Append: *appendCommand(dst, []mailstore.Incoming{m}, keywords), Old: uid}
	}
	cmd, before := command(true), dst.status.Load()
	var log *backlog
	err = s.change(ctx, src, op, uid, func(c *conn.Conn) error {
		log = src.backlogOn(c)
		err := c.Do(ctx, cmd)
		if refusesKeywords(err, m.Flags) {
			cmd = command(false)
			err = c.Do(ctx, cmd)
		}
		return err
	})
	if err != nil && !outcomeUnknown(err) {
		return mailstore.Replaced{}, err
	}
	out := mailstore.Replaced{Appended: s.appended(ctx, dst, before, &cmd.Append)}
	if err == nil && src != dst {
		out.Expunge = src.expunged(imap.UIDSetNum(uid))
		s.resyncSoonAfter(log, src, imap.UIDSetNum(uid))
		s.resyncSoon(dst, out.UIDs)
		return out, nil
	}
	var resyncs sync.WaitGroup
	if src != dst {
		resyncs.Go(func() { out.Expunge = s.resyncAfterWrite(ctx, src, imap.UIDSetNum(uid)) })
	}
	resyncs.Go(func() { out.Change = s.resyncAfterWrite(ctx, dst, out.UIDs) })
	resyncs.Wait()
	if src == dst {
		out.Expunge = out.Change
	}
	if err != nil {
		return mailstore.Replaced{}, err
	}
	return out, nil
}
