package upstream

import (
	"context"
	"math"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

const (
	copyOp = "copy"
	moveOp = "move"
)

// Copy implements mailstore.Messages. A long set of UIDs needs several commands. If the server
// refuses one of them, Copy removes the copies made so far. If that is impossible, because the
// server lacks UIDPLUS, the user lacks the right, or the connection has ended, the error has the kind Unknown.
func (s *Store) Copy(ctx context.Context, from, to mailbox.ID, uids imap.UIDSet) (mailstore.Copied, error) {
	result := s.transferAll(ctx, copyOp, from, []mailstore.CopyRequest{{UIDs: uids, To: to}})[0]
	return result.Value, result.Err
}

// Move implements mailstore.Messages. It uses MOVE. If the server has only UIDPLUS, it uses COPY,
// STORE and UID EXPUNGE (RFC 6851 §3.3). After an error of kind Unknown, some messages may have
// moved. Without MOVE, some may also be in both mailboxes.
func (s *Store) Move(ctx context.Context, from, to mailbox.ID, uids imap.UIDSet) (mailstore.Copied, error) {
	result := s.transferAll(ctx, moveOp, from, []mailstore.CopyRequest{{UIDs: uids, To: to}})[0]
	return result.Value, result.Err
}

// transferred is the result of a copy or move so far.
type transferred struct {
	done         bool                   // at least one command has succeeded
	moved        bool                   // messages may be gone from the source
	moveRefused  bool                   // a refused MOVE may have moved messages without saying which (RFC 6851 §3.3)
	keepCopies   bool                   // do not remove the copies: some are not known, or may be the only ones left of a message
	undone       bool                   // all copies were removed again
	unsure       bool                   // a COPYUID cannot be true
	before       *imapclient.StatusData // of the destination
	uidValidity  uint32
	source, dest imap.UIDSet // UIDs of messages and copies, as far as known
	gone         imap.UIDSet // messages that the server has reported as expunged
	backlog      *backlog    // of the source, on the connection of the commands; may be nil
	reported     bool        // the copies, to the watcher of the destination
}

// anyUID is the argument of Store.change for a transfer: the copies must have the flags that clients know.
const anyUID = math.MaxUint32

// canUndo reports whether there are copies in dest, and removing them loses no message.
func (t *transferred) canUndo(dest *box) bool {
	return t.done && !t.moved && !t.keepCopies && (t.uidValidity == dest.uidValidity || dest.onlyName)
}

// A transferJob is one request to copy or move messages.
type transferJob struct {
	op       string // copyOp or moveOp
	from, to *box
	uids     imap.UIDSet

	transferred
	err error
}

func (s *Store) newTransferJob(ctx context.Context, op string, from mailbox.ID, r mailstore.CopyRequest) (*transferJob, error) {
	b, dest, err := s.ends(ctx, op, from, r.To)
	if err != nil {
		return nil, err
	}
	t := &transferJob{op: op, from: b, to: dest, uids: r.UIDs}
	t.before = dest.status.Load()
	return t, nil
}

// isEmulated reports whether the server lacks the command for the job.
func (t *transferJob) isEmulated() bool { return t.op == moveOp && !t.from.session.can(imap.CapMove) }

// isOneCommand reports whether the job can be sent in one write with others.
func (t *transferJob) isOneCommand() bool { return !t.isEmulated() && fitsCommand(t.uids, maxSet) }

func (t *transferJob) command() imapclient.Copy {
	return imapclient.Copy{UIDs: t.uids, Mailbox: t.to.name, Move: t.op == moveOp}
}

// undoAfter removes the copies of a transfer that has failed with err, if that is possible.
func (t *transferred) undoAfter(ctx context.Context, c *imapclient.Conn, dest *box, err error) {
	if err != nil && c.Err() == nil && t.canUndo(dest) {
		t.undone = undo(ctx, c, dest, t) == nil
	}
}

// finishTransfer publishes the effects of a transfer, and returns its result. It adds the mailboxes with
// unknown effects to doubtful.
func (s *Store) finishTransfer(ctx context.Context, t *transferJob, doubtful doubtfulWrites) (mailstore.Copied, error) {
	b, dest := t.from, t.to
	uids := t.uids
	err := t.err
	if isTryCreate(err) && !t.done {
		s.gone(dest, mailbox.EventDeleted)
	}
	if t.done {
		s.identify(ctx, dest, t.uidValidity)
	}
	if t.undone {
		s.resyncAfterWrite(ctx, dest, t.dest) // sessions may have seen the copies
	}
	failedHalfWay := err != nil && t.done && !t.undone
	if outcomeUnknown(err) || t.moveRefused || failedHalfWay {
		doubtful.add(b, uids)
		doubtful.add(dest, nil)
	}
	if err != nil && (!t.done || t.undone) {
		return mailstore.Copied{}, err
	}
	out := mailstore.Copied{UIDValidity: dest.uidValidity}
	switch {
	case t.uidValidity != 0 && s.hasValidity(ctx, dest, t.uidValidity) && !t.unsure:
		out.UIDValidity = t.uidValidity
		out.Source = t.source
		out.Dest = t.dest
	case t.uidValidity != 0 || !b.session.can(imap.CapUIDPlus):
		// COPYUID is wrong or not supported, so it is unknown which messages were copied.
		out.Source = uids
		t.source, t.dest = nil, nil
	}
	s.announceAdded(dest, t.dest, t.reported)
	gone := t.gone
	if b.session.can(imap.CapMove) {
		gone = uidset.Merge(append(gone, t.source...))
	}
	switch {
	case !t.moved:
	case len(gone) == 0: // the server does not say which messages it has moved
		out.Expunge = s.resyncAfterWrite(ctx, b, uids)
	default:
		out.Expunge = b.expunged(gone)
		s.resyncSoonAfter(t.backlog, b, uids)
	}
	return out, partlyDone(t.op, t.done, err)
}

func isTryCreate(err error) bool { return imapclient.CodeOf(err) == imap.ResponseCodeTryCreate }

// ends returns two mailboxes of one account.
func (s *Store) ends(ctx context.Context, op string, from, to mailbox.ID) (src, dst *box, err error) {
	src, err = s.box(ctx, from, op)
	if err != nil {
		return nil, nil, err
	}
	dst, err = s.box(ctx, to, op)
	if err != nil {
		return nil, nil, err
	}
	if src.session != dst.session {
		return nil, nil, &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: "the mailboxes belong to two accounts"}
	}
	return src, dst, nil
}

// moveByCopy moves messages at a server without MOVE.
func moveByCopy(ctx context.Context, c *imapclient.Conn, uids imap.UIDSet, dest *box, out *transferred) error {
	if !dest.session.can(imap.CapUIDPlus) {
		return &mailbox.Error{Kind: mailbox.Cannot, Op: "move", Text: "the server of this mailbox cannot move messages"}
	}
	// Find the existing messages first: messages that arrive after the COPY must not be removed.
	there, marked, err := present(ctx, c, uids)
	if err != nil || len(there) == 0 {
		return err
	}
	// The user may be unable to remove the copies too, so it is better to make none.
	if hasSeparateRights(dest.session.capabilities()) && lacksRightToRemove(ctx, c) {
		return errMayNotRemove
	}
	if err := sendInPieces(ctx, c, there, imapclient.Copy{Mailbox: dest.name}, out); err != nil {
		return err
	}
	left := uidset.Subtract(there, uidset.Merge(slices.Clone(out.source)))
	if len(left) > 0 && !out.keepCopies {
		// Either they were expunged meanwhile, or the server has left them out. Then they must stay.
		left, _, err = present(ctx, c, left)
		if err != nil {
			return err
		}
		if len(left) > 0 {
			return &mailbox.Error{Kind: mailbox.Unavailable, Op: "move", Text: "the server has not copied all messages"}
		}
	}
	err = storeDeleted(ctx, c, there, imap.StoreFlagsAdd)
	if err == nil {
		err = expungeAll(ctx, c, there, marked, out)
	}
	if err != nil && !out.moved && c.Err() == nil {
		restored := unmark(ctx, c, there, marked)
		out.keepCopies = out.keepCopies || !restored
	}
	return err
}

var errMayNotRemove = &mailbox.Error{Kind: mailbox.NoPerm, Op: "move", Text: "you may not remove messages from this mailbox"}

// lacksRightToRemove reports whether the server says that the user lacks the right t or e in the selected
// mailbox (RFC 6851 §4.2).
func lacksRightToRemove(ctx context.Context, c *imapclient.Conn) bool {
	var response shortText
	cmd := imapclient.Raw{
		Command:   "MYRIGHTS",
		Arguments: []imapwire.Value{{Form: imapwire.Name, Text: c.Selected().Name}},
		To:        &response,
		Local:     func(string) string { return mailbox.Inbox }, // a name of one word
	}
	if err := c.Do(ctx, &cmd); err != nil {
		return false
	}
	words := strings.Fields(string(response))
	if len(words) != 4 || words[1] != "MYRIGHTS" {
		return false
	}
	return !strings.Contains(words[3], "t") || !strings.Contains(words[3], "e")
}

// hasSeparateRights reports whether a server shows the rights t and e (RFC 4314 §2.1.1). The older right d
// says too little: Courier also withholds it from users who only may not delete the mailbox.
func hasSeparateRights(caps imap.CapSet) bool {
	for name := range caps {
		if strings.HasPrefix(string(name), "RIGHTS=") {
			return true
		}
	}
	return false
}

// A shortText keeps the first 256 bytes that are written to it.
type shortText []byte

func (t *shortText) Write(p []byte) (int, error) {
	room := 256 - len(*t)
	*t = append(*t, p[:min(len(p), room)]...)
	return len(p), nil
}

// expungeAll removes messages, and checks that they are gone: a server may answer OK to a STORE or EXPUNGE
// that it ignores for lack of rights. If only some are gone, the others keep \Deleted only if they are in marked.
func expungeAll(ctx context.Context, c *imapclient.Conn, uids, marked imap.UIDSet, out *transferred) error {
	const attempts = 3 // Courier skips a message whose flags another client has just changed
	left := uids
	for range attempts {
		before := c.Exists()
		gone, err := uidExpunge(ctx, c, left, &out.moved)
		out.gone = uidset.Merge(append(out.gone, gone...))
		if err != nil || c.Exists()+uidset.Count(left) == before {
			return err
		}
		left, _, err = present(ctx, c, left)
		if err != nil || len(left) == 0 {
			return err
		}
	}
	out.moved = uidset.Count(left) < uidset.Count(uids)
	if out.moved { // otherwise the caller undoes the whole move
		unmark(ctx, c, left, marked)
	}
	return errMayNotRemove
}

// present returns the messages in uids that exist in the selected mailbox. The result marked has
// the existing messages with \Deleted.
func present(ctx context.Context, c *imapclient.Conn, uids imap.UIDSet) (there, marked imap.UIDSet, err error) {
	for set := range imapclient.Pieces(uids, maxSet) {
		all := imapclient.Search{Key: imapwire.SearchSet{Set: set}}
		deleted := imapclient.Search{Key: imapwire.SearchAnd{imapwire.SearchSet{Set: set}, imapwire.SearchFlag(imap.FlagDeleted)}}
		if err := c.Do(ctx, &all, &deleted); err != nil {
			return nil, nil, err
		}
		if all.Truncated || deleted.Truncated {
			return nil, nil, &mailbox.Error{Kind: mailbox.Limit, Op: "move", Text: "too many messages at once"}
		}
		there.AddSet(all.UIDs)
		marked.AddSet(deleted.UIDs)
	}
	return uidset.Intersect(there, uids), marked, nil // callers expunge these, whatever the server has found
}

// unmark removes \Deleted from messages that could not be moved, except from those in marked, which
// had the flag before. It reports whether all messages exist and have their old flags. Another
// client's EXPUNGE may already have removed messages with the flag. unmark ignores an error of
// STORE, since a server that has refused to add the flag also refuses to remove it.
func unmark(ctx context.Context, c *imapclient.Conn, uids, marked imap.UIDSet) bool {
	_ = storeDeleted(ctx, c, uidset.Subtract(uids, marked), imap.StoreFlagsDel)
	there, still, err := present(ctx, c, uids)
	return err == nil && len(uidset.Subtract(uids, there)) == 0 && len(uidset.Subtract(still, marked)) == 0
}

// sendInPieces sends a command like template for each piece of uids that fits into a line.
func sendInPieces(ctx context.Context, c *imapclient.Conn, uids imap.UIDSet, template imapclient.Copy, out *transferred) error {
	for set := range imapclient.Pieces(uids, maxSet) {
		cmd := template
		cmd.UIDs = set
		err := c.Do(ctx, &cmd)
		out.record(&cmd)
		if err != nil {
			return err
		}
	}
	return nil
}

// record adds the result of a command. Even a refused one may have handled some messages (RFC 9738).
func (t *transferred) record(cmd *imapclient.Copy) {
	if cmd.Err != nil && cmd.UIDValidity == 0 {
		t.moveRefused = cmd.Move && !isTryCreate(cmd.Err)
		return
	}
	t.done = true
	t.moved = cmd.Move
	t.gone = append(t.gone, cmd.Gone.Gone...)
	wrong := !plausibleCopyUID(cmd, cmd.UIDs, t.before)
	t.unsure = t.unsure || wrong
	t.keepCopies = t.keepCopies || cmd.UIDValidity == 0 || wrong
	if cmd.UIDValidity != 0 { // otherwise there was nothing to copy
		t.uidValidity = cmd.UIDValidity
		t.source = append(t.source, cmd.Source...)
		t.dest = append(t.dest, cmd.Dest...)
	}
}

// plausibleCopyUID reports whether the COPYUID in the answer to cmd pairs requested messages with
// new UIDs. before is an earlier status of the destination.
func plausibleCopyUID(cmd *imapclient.Copy, requested imap.UIDSet, before *imapclient.StatusData) bool {
	if uidset.Count(cmd.Source) != uidset.Count(cmd.Dest) || !areNew(cmd.Dest, cmd.UIDValidity, before) {
		return false
	}
	copied := uidset.Merge(slices.Clone(cmd.Source))
	return len(uidset.Subtract(copied, requested)) == 0
}

// undo removes the copies. A failed COPY must leave its destination unchanged (RFC 9051 §6.4.7),
// and after a failed MOVE no message may be in both mailboxes (RFC 6851 §3.3).
func undo(ctx context.Context, c *imapclient.Conn, dest *box, t *transferred) error {
	sel := imapclient.Select{Mailbox: dest.name}
	if err := c.Do(ctx, &sel); err != nil {
		return err
	}
	if sel.UIDValidity != t.uidValidity {
		return ErrUIDValidity
	}
	copies := uidset.Merge(slices.Clone(t.dest))
	if err := storeDeleted(ctx, c, copies, imap.StoreFlagsAdd); err != nil {
		return err
	}
	return expungeAll(ctx, c, copies, copies, new(transferred))
}
