package storetest

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// transfer calls Copy or Move, which must succeed.
func (f *fixture) transfer(method func(context.Context, mailbox.ID, mailbox.ID, imap.UIDSet) (mailstore.Copied, error),
	from, to mailbox.ID, uids imap.UIDSet) mailstore.Copied {
	f.Helper()
	out, err := method(f.ctx, from, to, uids)
	f.must(err)
	out.Expunge, out.Change = f.effect(from, out.Expunge), f.effect(to, out.Change)
	return out
}

func testCopy(f *fixture) {
	a, inbox := f.inbox()
	for range 3 {
		f.add(inbox, imap.FlagSeen, "Work")
	}
	f.add(inbox, imap.FlagDeleted)
	f.expunge(inbox, span(2, 2))
	dst := f.create(a, "dst")
	f.fill(dst.ID, 2)
	n, before := f.told.count(), f.snapshot(inbox)
	out := f.transfer(f.store.Copy, inbox, dst.ID, span(1, 100))
	f.equal("copied", []any{out.UIDValidity, out.Source, out.Dest, out.Expunge == nil}, []any{dst.UIDValidity, "1,3:4", "3:5", true})
	f.events(n, "changed +3 -0")
	f.unchanged("source", inbox, *before)
	fields := mailstore.FieldFlags | mailstore.FieldReceived | mailstore.FieldSize
	from, to := f.rows(inbox, fields), f.rows(dst.ID, fields)[2:]
	for i := range from {
		f.equal("flags", to[i].Flags, from[i].Flags)
		f.equal("received", to[i].Received, from[i].Received)
		f.equal("body", string(f.body(dst.ID, to[i].UID)), string(f.body(inbox, from[i].UID)))
	}
	f.usage(a, mailbox.QuotaUsage{Storage: 800 + 2*int64(len("Work")), Messages: 8})
	// A copy within one mailbox makes new messages too.
	out = f.transfer(f.store.Copy, dst.ID, dst.ID, span(1, 1))
	f.equal("copied", []any{out.Source, out.Dest}, []any{"1", "6"})
	// Copies survive their originals.
	f.expunge(inbox, span(1, 100))
	f.expunge(dst.ID, span(3, 3))
	f.maintain()
	f.equal("body", len(f.body(dst.ID, 4)), 100)

	n = f.told.count()
	out = f.transfer(f.store.Copy, inbox, dst.ID, span(50, 60))
	f.equal("nothing copied", []any{out.Change == nil, out.Source, out.Dest}, []any{true, "", ""})
	f.events(n)
	if f.gives(OwnLimits) {
		_, err := f.store.Copy(f.ctx, dst.ID, inbox, span(1, 100))
		f.kind(err, mailbox.Limit) // five messages, the limit is four
	}
	_, err := f.store.Copy(f.ctx, dst.ID, mailbox.NewID(), span(1, 1))
	f.kind(err, mailbox.NonExistent)
	_, stranger := f.inbox()
	n = f.told.count()
	_, err = f.store.Copy(f.ctx, dst.ID, stranger, span(1, 1))
	f.kind(err, f.foreignMailboxError())
	if !f.gives(OwnQuotas) {
		return
	}
	limits := mailbox.QuotaLimits{Storage: -1, Messages: 6}
	f.must(f.store.SetQuota(f.ctx, a, &limits))
	_, err = f.store.Copy(f.ctx, dst.ID, inbox, span(1, 4))
	f.kind(err, mailbox.OverQuota)
	f.events(n, "quota")
}

func testMove(f *fixture) {
	a, inbox := f.inbox()
	for range 5 {
		f.add(inbox, imap.FlagSeen, "Work")
	}
	dst := f.create(a, "dst")
	if f.gives(OwnQuotas) { // a move needs no additional quota
		f.must(f.store.SetQuota(f.ctx, a, &mailbox.QuotaLimits{Storage: 500, Messages: 5}))
	}
	n := f.told.count()
	out := f.transfer(f.store.Move, inbox, dst.ID, imap.UIDSet{{Start: 2, Stop: 3}, {Start: 5, Stop: 9}})
	f.equal("moved", []any{out.UIDValidity, out.Source, out.Dest, out.Expunge.Expunged}, []any{dst.UIDValidity, "2:3,5", "1:3", "2:3,5"})
	f.events(n, "changed +3 -0", "changed +0 -3")
	f.usage(a, mailbox.QuotaUsage{Storage: 500 + 2*int64(len("Work")), Messages: 5})
	f.equal("flags", f.rows(dst.ID, mailstore.FieldFlags)[0].Flags, mailbox.NewFlags(imap.FlagSeen, "Work"))
	f.maintain()
	f.equal("body", len(f.body(dst.ID, 3)), 100)
	_, err := f.open(inbox, 5)
	f.kind(err, mailbox.Expunged)
	// The messages move back, and get new UIDs.
	out = f.transfer(f.store.Move, dst.ID, inbox, span(1, 3))
	f.equal("moved", out.Dest, "6:8")
	f.equal("body", len(f.body(inbox, 8)), 100)
	out = f.transfer(f.store.Move, dst.ID, inbox, span(1, 3))
	f.equal("nothing moved", []any{out.Change == nil, out.Expunge == nil}, []any{true, true})
}

func testMoveWithin(f *fixture) {
	a, inbox := f.inbox()
	f.fill(inbox, 3)
	out := f.transfer(f.store.Move, inbox, inbox, span(1, 2))
	f.equal("moved", []any{out.Source, out.Dest}, []any{"1:2", "4:5"})
	f.equal("uids", f.snapshot(inbox).UIDs, "3:5")
	f.equal("body", len(f.body(inbox, 4)), 100)
	f.usage(a, mailbox.QuotaUsage{Storage: 300, Messages: 3})
}
