package imapserver

import (
	"slices"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// If \Seen is private in a mailbox (mailstore.PrivateSeen), each guest has a \Seen that nobody else
// sees. The store and the tracker show guests the right flags if they know the guest's account.

// visitor returns the account that the store needs as the guest of a mailbox: the user's if the
// mailbox belongs to another user, and otherwise zero.
func (c *conn) visitor(isGuest bool) mailbox.AccountID {
	if isGuest {
		return c.user.Account
	}
	return mailbox.AccountID{}
}

// hidesModSeqs reports whether clients get no mod-sequences of a mailbox. Where \Seen is private, they
// would tell others that somebody reads.
func hidesModSeqs(box *mailstore.Info) bool { return box.NoModSeqs || box.PrivateSeen }

// hasPrivateSeen reports whether the user has a private \Seen in a mailbox.
func (ac access) hasPrivateSeen(box *mailstore.Info) bool { return box.PrivateSeen && ac.foreign(box) }

// countUnseen replaces the number of unseen messages in info, which is the owner's, if the user has
// a private \Seen.
func (c *conn) countUnseen(info *mailstore.Info) error {
	if !c.access().hasPrivateSeen(info) {
		return nil
	}
	n, err := c.srv.opts.Store.Unseen(c.ctx(), info.ID, c.user.Account)
	if mailbox.KindOf(err) == mailbox.NonExistent { // deleted a moment ago
		return nil
	}
	info.Counts.Unseen = n
	return err
}

// readOnlyCode reports whether the user may change nothing in a mailbox that others see. Then the
// answer to SELECT has the code READ-ONLY, although the user may change a private \Seen (RFC 4314
// §5.2).
func (c *conn) readOnlyCode(box *mailstore.Info) bool {
	return c.access().hasPrivateSeen(box) && c.access().rightsOn(box)&(changes&^mailbox.RightSeen) == 0
}

// withoutSeen removes \Seen from messages that the user adds to a mailbox, if the user has a
// private \Seen there: other users have not read these messages. It returns the indexes of the
// messages that had \Seen, for markAdded.
func (c *conn) withoutSeen(to *mailstore.Info, list []mailstore.Incoming) (had []int) {
	if !c.access().hasPrivateSeen(to) {
		return nil
	}
	for i := range list {
		if f := &list[i].Flags; f.System&mailbox.Seen != 0 {
			f.System &^= mailbox.Seen
			had = append(had, i)
		}
	}
	return had
}

// markAdded sets the private \Seen on messages that the user has just added to a mailbox.
// seenIndexes, the result of withoutSeen, selects them from all added UIDs. Errors are only logged,
// because the messages are already stored.
func (c *conn) markAdded(to *mailstore.Info, added imap.UIDSet, seenIndexes []int) {
	if len(seenIndexes) == 0 {
		return
	}
	all := uidset.List(added)
	var seen imap.UIDSet
	for _, i := range seenIndexes {
		if i < len(all) {
			uidset.Add(&seen, all[i])
		}
	}
	markSeen := mailstore.FlagUpdate{
		Op:    imap.StoreFlagsAdd,
		Flags: mailbox.Flags{System: mailbox.Seen},
		Guest: c.user.Account,
	}
	for chunk := range uidset.Chunks(seen, mailstore.ChunkSize) {
		if _, err := c.srv.opts.Store.UpdateFlags(c.ctx(), to.ID, chunk, markSeen); err != nil {
			c.logFailure(zerolog.WarnLevel, "", err, "cannot set \\Seen on new messages")
			return
		}
	}
}

// sees reports whether f changes flags that the user with this account sees.
func sees(user mailbox.AccountID, f *mailbox.FlagChange) bool {
	return f.User.IsZero() || f.User == user
}

// concerns reports whether a Change has any effect for a user. The private \Seen of other users has
// none.
func concerns(c *mailbox.Change, user mailbox.AccountID) bool {
	if c.Truncated || len(c.Added)+len(c.Expunged) > 0 {
		return true
	}
	return len(c.Flags) == 0 || slices.ContainsFunc(c.Flags, func(f mailbox.FlagChange) bool { return sees(user, &f) })
}
