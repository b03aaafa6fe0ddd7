package upstream

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// maxSet bounds the length of the UID set in one command, in octets: servers accept lines of 8,192
// octets (RFC 7162 §4). Other long arguments take a part of it.
const maxSet = 8000

// maxSets bounds the UID sets of all commands in one write, in octets. Nothing is read meanwhile, so the
// commands must fit into the buffers of the sockets while the server waits to send a long answer.
const maxSets = 4 * maxSet

// fitsCommand reports whether the text of a set has at most size octets.
func fitsCommand(uids imap.UIDSet, size int) bool {
	for piece := range imapclient.Pieces(uids, size) {
		return len(piece) == len(uids)
	}
	return true
}

// Page implements mailstore.Messages, but returns only flags. Clients get all other items through
// the account's mailstore.Backend.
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

// appended returns the result of an APPEND to a mailbox with this earlier status. It has no
// UIDs if the server's APPENDUID is missing or wrong.
func (s *Store) appended(ctx context.Context, b *box, before *imapclient.StatusData, cmd *imapclient.Append) mailstore.Appended {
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
	info, err := s.Lookup(mailbox.WithCredential(ctx, b.session.Credential), b.Account, toLocalName(b.name, b.session.delimiter))
	return err == nil && info.UIDValidity == uidValidity
}

// areNew reports whether uids can belong to different new messages of a mailbox with this earlier
// status. A mailbox with another UIDVALIDITY has begun its UIDs anew.
func areNew(uids imap.UIDSet, uidValidity uint32, before *imapclient.StatusData) bool {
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
func appendCommand(b *box, messages []mailstore.Incoming, keywords bool) *imapclient.Append {
	cmd := &imapclient.Append{Mailbox: b.name}
	for _, m := range messages {
		d, flags := m.Draft.(*draft), m.Flags
		if !keywords {
			flags.Keywords = ""
		}
		cmd.Messages = append(cmd.Messages, imapclient.Message{
			Flags:    flags.List(),
			Received: m.Received,
			Size:     d.Size(),
			Body:     d.Reader(),
			Binary:   d.nul || m.Binary && b.session.can(imap.CapBinary),
			NonSync:  m.NonSync,
		})
	}
	return cmd
}

// errLacksReplace occurs while a session has connections to both an old and a restarted server.
var errLacksReplace = errors.New("this connection to the backend lacks REPLACE")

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
	command := func(keywords bool) *imapclient.Replace {
		return &imapclient.Replace{Append: *appendCommand(dst, []mailstore.Incoming{m}, keywords), Old: uid}
	}
	cmd, before := command(true), dst.status.Load()
	var log *backlog
	err = s.change(ctx, src, op, uid, func(c *imapclient.Conn) error {
		if !c.Caps().Has(imap.CapReplace) { // it would run the lines of the message as commands
			return unavailable(errLacksReplace)
		}
		log = src.backlogOn(c)
		err := c.Do(ctx, cmd)
		if refusesKeywords(err, m.Flags) {
			cmd = command(false)
			err = c.Do(ctx, cmd)
		}
		check := refusalCheck{conn: c}
		return check.explain(ctx, err)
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
