package upstream

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/changeform"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// Expunge implements mailstore.Messages. The result covers all changes that the server has
// acknowledged before, unless the server fails meanwhile.
//
// A server without UIDPLUS can only remove all messages with \Deleted together. So Expunge removes
// this flag for a moment from the messages that must stay.
func (s *Store) Expunge(ctx context.Context, id mailbox.ID, uids imap.UIDSet) (*mailbox.Change, error) {
	const op = "expunge"
	b, err := s.box(ctx, id, op)
	if err != nil || len(uids) == 0 {
		return nil, err
	}
	var (
		done         bool // some messages may be gone
		marked, gone imap.UIDSet
		known        mailbox.ModSeq // not 0: the only change after it is this expunge
		log          *backlog       // of the connection; nil if the watcher does not get its responses
	)
	err = s.change(ctx, b, op, 0, func(c *imapclient.Conn) (err error) {
		if !b.session.can(imap.CapUIDPlus) {
			done, marked, err = s.expungeWithoutUIDPlus(ctx, b, c, uids)
			return err
		}
		// If Line is 0, the mailbox's watcher numbers the changes, and must check each removed
		// message unless it gets the responses of c. uids may cover the whole mailbox, so find out
		// which messages will be removed.
		if followed := b.backlogOn(c); followed.isPending() {
			log = followed
		}
		if !b.serverNumbersChanges() && log == nil {
			deleted, err := searchDeleted(ctx, c)
			if err != nil {
				return err
			}
			marked = uidset.Intersect(deleted, uids)
		}
		before := c.ModSeq()
		gone, err = uidExpunge(ctx, c, uids, &done)
		switch {
		case err != nil || before == 0 || !b.serverNumbersChanges():
		case isOnlyChange(before, c.ModSeq(), gone, c.IsCyrus()):
			known = before
		default:
			// The connection has learnt of other changes only now, and servers go by the flags that it
			// knew. A failure does not undo the first EXPUNGE.
			more, _ := uidExpunge(ctx, c, uids, &done)
			gone = uidset.Merge(append(gone, more...))
		}
		return err
	})
	if err != nil && !done && !outcomeUnknown(err) {
		return nil, err
	}
	switch {
	case err == nil && known == 0 && log != nil:
		change := b.resyncFor(ctx, resyncRequest{inBacklog: log.isPending()})
		s.tellOthers(b, expungedBy(change))
		return cmp.Or(change, b.expunged(gone)), nil
	case err != nil || !b.serverNumbersChanges():
	case known == 0:
		s.resyncSoon(b, nil)
		return b.unknownChanges(gone), nil
	case len(gone) == 0:
		return b.progressChange(progress{b.Line, known}), nil
	default:
		s.resyncSoonAfter(log, b, nil)
		change := b.expunged(gone)
		change.Prev = known
		return change, nil
	}
	change := s.resyncAfterWrite(ctx, b, marked)
	if change == nil {
		change = b.expunged(gone)
	}
	return change, partlyDone(op, done, err)
}

// expungedBy returns the messages that a Change, which may be nil, has removed.
func expungedBy(c *mailbox.Change) imap.UIDSet {
	if c == nil {
		return nil
	}
	return c.Expunged
}

// ExpungeOnClose removes the messages with \Deleted for a client's CLOSE. The server decides whether the user may
// do so: otherwise CLOSE succeeds, and removes nothing (RFC 4314 §4).
func (r remote) ExpungeOnClose(ctx context.Context, id mailbox.ID) (*mailbox.Change, error) {
	const op = "close mailbox"
	s := r.store
	ctx = r.context(ctx)
	b, err := s.box(ctx, id, op)
	if err != nil {
		return nil, err
	}
	// CLOSE does not name the removed messages, and would take the mailbox from the watcher.
	if r.Clients() > 1 || s.hasConsumers() {
		change, err := s.Expunge(ctx, id, imap.UIDSet{{Start: 1, Stop: math.MaxUint32}})
		if _, refused := errors.AsType[*imapclient.StatusError](err); !refused || outcomeUnknown(err) {
			return change, err
		}
	}
	const wholeMailbox = 0
	err = s.change(ctx, b, op, wholeMailbox, func(c *imapclient.Conn) error { return c.Do(ctx, &imapclient.Unselect{Expunge: true}) })
	if err == nil || outcomeUnknown(err) {
		s.resyncSoon(b, nil)
	}
	return nil, err
}

// isOnlyChange reports whether the removal of gone, which may be empty, explains the step between two
// values of imapclient.Conn.ModSeq. Cyrus may give each message a mod-sequence of its own.
func isOnlyChange(before, after mailbox.ModSeq, gone imap.UIDSet, isCyrus bool) bool {
	if len(gone) == 0 {
		return after == before
	}
	return after == before+1 || isCyrus && after == before+mailbox.ModSeq(uidset.Count(gone))
}

// expunged returns a Change with messages that are gone for good, so that clients can be told at once.
// Its mod-sequence is not known yet. It is nil if there are no such messages.
func (b *box) expunged(uids imap.UIDSet) *mailbox.Change {
	if len(uids) == 0 {
		return nil
	}
	return changeform.EarlyExpunge(b.ID, b.Account, b.Line, uids)
}

// unknownChanges returns a Change that makes the writer's tracker ask a server with QRESYNC itself.
// The mailbox's watcher would first have to get a connection. gone may be empty.
func (b *box) unknownChanges(gone imap.UIDSet) *mailbox.Change {
	return changeform.UnknownChanges(b.ID, b.Account, b.Line, gone)
}

// uidExpunge removes the messages in uids that have \Deleted. It sets *done to true after the first
// successful command: then some messages may be gone. With QRESYNC it returns the messages that are
// gone, including those that others have removed.
func uidExpunge(ctx context.Context, c *imapclient.Conn, uids imap.UIDSet, done *bool) (gone imap.UIDSet, err error) {
	for set := range imapclient.Pieces(uids, maxSet) {
		cmd := imapclient.Expunge{UIDs: set}
		if uidset.Count(set) == math.MaxUint32 {
			cmd.UIDs = nil // plain EXPUNGE
		}
		if err := c.Do(ctx, &cmd); err != nil {
			return gone, err
		}
		*done, gone = true, append(gone, cmd.Gone.Gone...)
	}
	return uidset.Merge(gone), nil
}

// restoreTime limits the time to restore \Deleted, which happens even if the caller's context has
// ended.
const restoreTime = 30 * time.Second

// searchDeleted returns the messages that have \Deleted.
func searchDeleted(ctx context.Context, c *imapclient.Conn) (imap.UIDSet, error) {
	deleted := imapclient.Search{Key: imapwire.SearchFlag(imap.FlagDeleted)}
	if err := c.Do(ctx, &deleted); err != nil {
		return nil, err
	}
	if deleted.Truncated {
		return nil, &mailbox.Error{Kind: mailbox.Limit, Op: "expunge", Text: "too many messages have the flag \\Deleted"}
	}
	return deleted.UIDs, nil
}

// expungeWithoutUIDPlus removes the messages in uids that have \Deleted. The result marked has
// their UIDs, and done reports whether EXPUNGE has succeeded. All other messages with \Deleted lose
// the flag before EXPUNGE, and get it back afterwards. If the flag cannot be restored, these other
// messages stay in the mailbox without it.
func (s *Store) expungeWithoutUIDPlus(
	ctx context.Context, b *box, c *imapclient.Conn, uids imap.UIDSet,
) (done bool, marked imap.UIDSet, err error) {
	deleted, err := searchDeleted(ctx, c)
	if err != nil {
		return false, nil, err
	}
	marked = uidset.Intersect(deleted, uids)
	if len(marked) == 0 {
		return false, nil, nil
	}
	others := uidset.Subtract(deleted, uids)
	if len(others) > 0 {
		defer func() { err = cmp.Or(err, s.restoreDeleted(ctx, b, c, others)) }()
		if err := storeDeleted(ctx, c, others, imap.StoreFlagsDel); err != nil {
			return false, nil, err
		}
	}
	err = c.Do(ctx, &imapclient.Expunge{})
	return err == nil, marked, err
}

// restoreDeleted sets \Deleted on messages again. It uses c or, if c has ended, another connection.
func (s *Store) restoreDeleted(ctx context.Context, b *box, c *imapclient.Conn, uids imap.UIDSet) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), restoreTime)
	defer cancel()
	if c.Err() == nil {
		return storeDeleted(ctx, c, uids, imap.StoreFlagsAdd)
	}
	err := b.session.Run(ctx, b.want(false).need(), func(c *imapclient.Conn) error {
		if _, err := s.selectBox(ctx, b, c, selectWritable); err != nil {
			return err
		}
		return storeDeleted(ctx, c, uids, imap.StoreFlagsAdd)
	})
	if err != nil {
		s.o.Log.Warn().Err(err).Str("user", b.session.Name()).Str("mailbox", b.name).Stringer("uids", uids).
			Msg("messages have lost \\Deleted: the flag could not be restored after EXPUNGE")
	}
	return err
}

// storeDeleted adds or removes \Deleted.
func storeDeleted(ctx context.Context, c *imapclient.Conn, uids imap.UIDSet, op imap.StoreFlagsOp) error {
	for set := range imapclient.Pieces(uids, maxSet) {
		if err := c.Do(ctx, &imapclient.Store{UIDs: set, Op: op, Flags: []imap.Flag{imap.FlagDeleted}, Silent: true}); err != nil {
			return err
		}
	}
	return nil
}
