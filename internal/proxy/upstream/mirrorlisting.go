package upstream

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/mirror"
	"github.com/starling-mail/starling/mailbox"
)

// A messageListing is a list of all UIDs and flags, which begins with a SELECT. The first questions are
// sent with this command, so their responses may arrive before the caller has seen its answer.
type messageListing struct {
	firstAnswer *imapclient.Select // of the first SELECT that has succeeded: only it counts the recent messages

	// The remaining fields belong to the latest SELECT.
	conn       *imapclient.Conn
	command    *imapclient.Select
	status     *imapclient.Status // precedes the command if that will lack UIDNEXT; else nil
	answer     imapclient.Select  // the command's answer, with its gaps filled
	messages   *mirror.List       // nil until the mailbox is open
	fetched    time.Time          // when the flags of all messages were last fetched
	renumbered bool               // messages have come or gone since the SELECT
	reported   []imapclient.Row   // new flags since the SELECT
}

// restart empties the listing, and returns the commands that open its mailbox.
func (l *messageListing) restart(b *box, c *imapclient.Conn, mode selectMode) []imapclient.Command {
	*l = messageListing{
		firstAnswer: l.firstAnswer,
		conn:        c,
		command:     &imapclient.Select{Mailbox: b.name, ReadOnly: bool(mode), CondStore: c.Caps().Has(imap.CapCondStore)},
		fetched:     time.Now(),
	}
	if !b.session.server.omitsUIDNext.Load() {
		return []imapclient.Command{l.command}
	}
	// UIDNEXT must be older than the listing. Otherwise a message that arrives in between would count as known.
	l.status = &imapclient.Status{Mailbox: b.name, Items: imapclient.StatusUIDNext}
	return []imapclient.Command{l.status, l.command}
}

// isOpen reports whether the SELECT has succeeded. Only then are answer and messages set.
func (l *messageListing) isOpen() bool {
	if l.messages != nil {
		return true
	}
	if l.conn.Selecting() || l.command.UIDValidity == 0 || l.command.Err != nil {
		return false
	}
	l.firstAnswer = cmp.Or(l.firstAnswer, l.command)
	l.answer = *l.command
	s := &l.answer
	if s.UIDNext == 0 && l.status != nil {
		s.UIDNext = l.status.Data.UIDNext
	}
	if s.NoExists {
		s.Exists = 1 // so that the listing finds out
	}
	if s.NoModSeq || !s.CondStore { // Yahoo sends HIGHESTMODSEQ, but refuses CHANGEDSINCE
		s.HighestModSeq = 0
	}
	l.messages = mirror.NewList(s.Exists, s.UIDNext)
	return true
}

// Known implements rowTarget.
func (l *messageListing) Known() (n, exists uint32, last imap.UID) {
	if !l.isOpen() {
		return 0, 0, 0
	}
	return l.messages.Known()
}

// AddRow implements rowTarget.
func (l *messageListing) AddRow(r *imapclient.Row) error {
	if !l.isOpen() {
		return mirror.ErrContradiction
	}
	return l.messages.AddRow(r)
}

// update applies an unsolicited response to a listing that is open.
func (l *messageListing) update(u *imapclient.Update) error {
	switch u.Kind {
	case imapclient.Exists, imapclient.Expunged, imapclient.Vanished:
		l.renumbered = true
	case imapclient.Fetched:
		if len(l.reported) < maxReportedRows {
			l.reported = append(l.reported, u.Row)
		}
	}
	return l.messages.Update(u, func(imap.UID) {})
}

// list selects the mailbox and reads its messages into the mirror. If trusted is set, no response
// has contradicted the mirror. Then list asks only for the changes since an earlier listing, if
// that is possible. If a client has selected the mailbox for changes on c, it stays so.
func (f *mirrorSyncer) list(ctx context.Context, c *imapclient.Conn, trusted bool) error {
	var base *mirror.Baseline
	if trusted {
		base = f.findBaseline()
	}
	readOnly := f.box.session.mayExamine() && !isWritable(c, f.box.name)
	l, err := f.read(ctx, c, selectMode(readOnly), base)
	if err != nil {
		return err
	}
	return f.finishListing(l)
}

// read returns a new listing, which is incomplete after an error. base may be nil.
func (f *mirrorSyncer) read(ctx context.Context, c *imapclient.Conn, mode selectMode, base *mirror.Baseline) (*messageListing, error) {
	l := new(messageListing)
	f.building = l
	defer func() { f.building = nil }()
	for range listTries {
		err := f.open(ctx, c, mode, base)
		if err == nil {
			err = f.catchUp(ctx, c, l.messages)
		}
		if !errors.Is(err, mirror.ErrContradiction) {
			return l, err
		}
		f.desynced = true
		base = nil
	}
	return l, &mailbox.Error{Kind: mailbox.Unavailable, Op: "list messages", Err: mirror.ErrContradiction}
}

// open selects the mailbox. In the same write it asks for all messages, or for the differences from base.
func (f *mirrorSyncer) open(ctx context.Context, c *imapclient.Conn, mode selectMode, base *mirror.Baseline) (err error) {
	l := f.building
	opening := l.restart(f.box, c, mode)
	wasDesynced := f.desynced
	f.desynced = false
	var questions *comparison
	if base != nil {
		questions = f.newComparison(base)
		err = c.SearchAll(ctx, questions.searches(), opening...)
	} else {
		err = f.fetch(ctx, c, l, imapclient.Fetch{UIDs: imap.UIDSet{{Start: 1}}}, opening)
	}
	if c.Caps().Has(imap.CapCondStore) && mayRefuseExtension(l.command.Err) && c.Err() == nil {
		questions = nil
		err = c.Do(ctx, l.restart(f.box, c, mode)...) // a last command is repeated without its extension
	}
	if !l.isOpen() {
		f.desynced = wasDesynced
		return cmp.Or(l.command.Err, err)
	}
	if c.Err() != nil {
		return cmp.Or(err, c.Err())
	}

	lacksUIDNext := l.command.UIDNext == 0
	if lacksUIDNext && l.status == nil {
		f.box.session.server.omitsUIDNext.Store(true)
		return f.open(ctx, c, mode, base)
	}
	switch {
	case l.answer.UIDValidity != f.box.uidValidity && !f.box.onlyName:
		return ErrUIDValidity
	case f.desynced:
		return mirror.ErrContradiction
	case questions != nil && err == nil:
		return f.compare(ctx, c, questions)
	case questions != nil, l.answer.Exists == 0, l.status != nil && l.status.Err != nil:
		return imapclient.IgnoreRefusal(err) // catchUp fetches all messages, if there are any
	}
	return err
}

// mayRefuseExtension reports whether the reason for err may be an extension in the command.
func mayRefuseExtension(err error) bool {
	e, refused := errors.AsType[*imapclient.StatusError](err)
	return unexplained(err) || refused && !imapclient.Transient(e) && statusKind(e) != mailbox.NonExistent
}

// finishListing moves a complete listing into the mirror.
func (f *mirrorSyncer) finishListing(l *messageListing) error {
	if err := f.m.Replace(l.messages); err != nil {
		return err
	}
	f.box.findRecentIn(l.messages)
	f.listedModSeq = l.answer.HighestModSeq
	f.owner = f.box.session.cacheOwner()
	f.byNumber = false
	f.fetchedAll = l.fetched
	f.defined = mailbox.NewFlags(l.answer.Flags...)
	if f.isLarge() {
		f.cache.putBaseline(f.box.cacheKey(), f.baseline())
	}
	return nil
}
