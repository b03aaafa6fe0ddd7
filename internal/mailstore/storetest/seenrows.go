package storetest

import (
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// PrivateSeenRemoved checks that a store removes the private \Seen flags of guests together with
// their messages, guests and mailboxes. The function rows returns how many flags the store has. The
// store must be empty, and must delete removed users and messages immediately.
func PrivateSeenRemoved(t *testing.T, s mailstore.Store, rows func() int) {
	f := &fixture{T: t, ctx: t.Context(), store: s}
	owner, inbox := f.user("alice")
	bob, _ := f.user("bob")
	carol, _ := f.user("carol")
	work := f.create(owner, "Work").ID
	read := func(box mailbox.ID, guests ...mailbox.AccountID) {
		f.Helper()
		f.must(s.SetPrivateSeen(f.ctx, box, true))
		for _, guest := range guests {
			update := adding(imap.FlagSeen)
			update.Guest = guest
			_, err := s.UpdateFlags(f.ctx, box, span(1, maxUID-1), update)
			f.must(err)
		}
	}
	f.fill(work, 3)
	f.fill(inbox, 1)
	read(work, bob, carol)
	f.equal("flags of two guests for three messages", rows(), 6)
	f.expunge(work, span(1, 1))
	f.equal("after an expunge", rows(), 4)
	f.must(s.Rename(f.ctx, owner, "Work", "Play"))
	f.equal("after RENAME", rows(), 4)
	f.must(s.RemoveUser(f.ctx, f.accountNamed("carol"), nil))
	f.equal("after the removal of a guest", rows(), 2)
	f.must(s.SetPrivateSeen(f.ctx, work, false))
	f.equal("after the flags have become shared", rows(), 0)
	read(work, bob)
	f.must(s.Delete(f.ctx, owner, "Play"))
	f.must(maintain(f.ctx, s))
	f.equal("after DELETE", rows(), 0)
	read(inbox, bob)
	f.equal("in INBOX", rows(), 1)
	f.must(s.Rename(f.ctx, owner, mailbox.Inbox, "Old"))
	f.equal("after RENAME of INBOX", rows(), 0)
}
