package storetest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// testRefusedWriters makes changes from many goroutines. The store must refuse some of the changes.
// It may combine refused changes with others in one transaction, and must then undo the refused
// ones completely.
func testRefusedWriters(f *fixture) {
	a, inbox := f.inbox()
	boxes := []mailbox.ID{inbox, f.create(a, "x").ID}
	if f.gives(OwnQuotas) {
		f.must(f.store.SetQuota(f.ctx, a, &mailbox.QuotaLimits{Storage: 8000, Messages: 60}))
	}
	var all sync.WaitGroup
	for w := range 12 {
		r := rand.New(rand.NewPCG(1, uint64(w)))
		all.Go(func() {
			for i := range 40 {
				err := f.tryChange(r, boxes[r.IntN(2)], boxes[r.IntN(2)])
				if r.IntN(60) == 0 && f.gives(OwnMailboxes) {
					err = f.store.Rename(f.ctx, a, mailbox.Inbox, fmt.Sprint(w, "-", i))
				}
				refusals := []mailbox.Kind{mailbox.Cannot, mailbox.Limit, mailbox.OverQuota}
				if err != nil && !f.overtaken(err) && !slices.Contains(refusals, mailbox.KindOf(err)) {
					f.Error(err)
				}
			}
		})
	}
	all.Wait()
	f.recount(a)
}

// tryChange makes a random change of two mailboxes. The store may refuse the change, because of too
// many keywords or messages, or because a UID is already used.
func (f *fixture) tryChange(r *rand.Rand, box, other mailbox.ID) error {
	first := imap.UID(1 + r.IntN(100))
	uids := span(first, first+10)
	flags := mailbox.NewFlags([]imap.Flag{imap.FlagSeen, imap.FlagDeleted}[r.IntN(2)], imap.Flag(fmt.Sprint("k", r.IntN(5))))
	var err error
	switch r.IntN(8) {
	case 0:
		_, err = f.store.Expunge(f.ctx, box, uids)
	case 1:
		_, err = f.store.Copy(f.ctx, box, other, uids)
	case 2:
		_, err = f.store.Move(f.ctx, box, other, uids)
	case 3, 4:
		op := []imap.StoreFlagsOp{imap.StoreFlagsSet, imap.StoreFlagsAdd, imap.StoreFlagsDel}[r.IntN(3)]
		_, err = f.store.UpdateFlags(f.ctx, box, uids, mailstore.FlagUpdate{Op: op, Flags: flags})
	default:
		d := f.receive(f.mail(100 + r.IntN(100)))
		defer d.Discard()
		_, err = f.store.Append(f.ctx, box, []mailstore.Incoming{{Draft: d}, {Draft: d, Flags: flags, UID: imap.UID(r.IntN(2) * 50)}})
	}
	return err
}
