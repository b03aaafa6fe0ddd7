package storetest

import (
	"math"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

func testCreate(f *fixture) {
	a := f.account()
	i := f.create(a, "Work/2026")
	if i.ID.IsZero() || i.Account != a || i.Name != "Work/2026" || i.UIDValidity == 0 || i.ModSeq < 1 || i.Subscribed ||
		i.Counts != (mailbox.Counts{UIDNext: 1}) || i.RecentFrom != 1 {
		f.Errorf("created: %+v", i)
	}
	f.equal("found", f.lookup(a, "Work/2026"), i)
	_, err := f.store.Create(f.ctx, a, "Work/2026", nil)
	f.kind(err, mailbox.AlreadyExists)
	_, err = f.store.Create(f.ctx, a, mailbox.Inbox, nil)
	f.kind(err, mailbox.AlreadyExists)
	_, err = f.store.Lookup(f.ctx, a, "Work") // parents are not created
	f.kind(err, mailbox.NonExistent)
	other := f.account()
	_, err = f.store.Lookup(f.as(other), other, "Work/2026")
	f.kind(err, mailbox.NonExistent)
	f.equal("names", f.names(a), []string{"INBOX", "Work/2026"})
}

func testNames(f *fixture) {
	a := f.account()
	for _, name := range []string{
		"zebra", "Äpfel & Birnen", "日本語/受信", "a b", "work", "Work", "%", "100% *new*",
		`back\slash`, "INBOX/sub", "Work.dot", "_", "o'clock",
	} {
		_, err := f.store.Create(f.ctx, a, name, nil)
		f.must(err)
		f.equal("name", f.lookup(a, name).Name, name)
	}
	names := f.names(a)
	if !slices.IsSorted(names) || len(names) != 14 {
		f.Errorf("list: %q", names)
	}
}

func testSpecialUse(f *fixture) {
	a := f.account()
	f.need(mailstore.SpecialUse)
	i := f.create(a, "Gone", imap.MailboxAttrTrash, "\\junk")
	want := []imap.MailboxAttr{imap.MailboxAttrTrash, imap.MailboxAttrJunk}
	uses := func(when, name string) {
		f.Helper()
		list, err := f.store.List(f.ctx, a)
		f.must(err)
		f.equal("name "+when, list[0].Name, name)
		f.equal("uses "+when, slices.Sorted(slices.Values(list[0].SpecialUse)), slices.Sorted(slices.Values(want)))
		if f.traits.Backend == nil { // another server tells them only in LIST
			f.equal("uses "+when, f.lookup(a, name).SpecialUse, want)
			f.equal("uses of the new mailbox", i.SpecialUse, want)
		}
	}
	uses("found", "Gone")
	_, err := f.store.Create(f.ctx, a, "Gone2", []imap.MailboxAttr{"\\TRASH"})
	f.kind(err, mailbox.Cannot)
	_, err = f.store.Create(f.ctx, a, "Odd", []imap.MailboxAttr{"\\Odd"})
	f.kind(err, mailbox.Cannot)
	f.equal("names", f.names(a), []string{"Gone", "INBOX"})
	f.create(f.account(), "Gone", imap.MailboxAttrTrash) // another account may use the same special use
	f.must(f.store.Rename(f.ctx, a, "Gone", "Bin"))
	uses("after rename", "Bin")
	f.must(f.store.Delete(f.ctx, a, "Bin"))
	f.create(a, "Gone2", imap.MailboxAttrTrash) // the special use is free again
}

func testMailboxLimits(f *fixture) {
	a := f.account() // with INBOX, subscribed to
	f.create(a, "1")
	f.create(a, "2")
	_, err := f.store.Create(f.ctx, a, "3", nil)
	f.kind(err, mailbox.Limit)
	f.kind(f.store.Rename(f.ctx, a, mailbox.Inbox, "3"), mailbox.Limit)
	f.must(f.store.Subscribe(f.ctx, a, "x", true))
	f.must(f.store.Subscribe(f.ctx, a, "y", true))
	f.kind(f.store.Subscribe(f.ctx, a, "z", true), mailbox.Limit)
	f.must(f.store.Delete(f.ctx, a, "1"))
	f.create(a, "3")
}

func testDelete(f *fixture) {
	a := f.account()
	top, child := f.create(a, "a"), f.create(a, "a/b")
	f.fill(top.ID, 3)
	f.add(child.ID)
	f.must(f.store.Subscribe(f.ctx, a, "a", true))
	n := f.told.count()
	f.must(f.store.Delete(f.ctx, a, "a"))
	f.events(n, "deleted a")
	f.equal("names", f.names(a), []string{"INBOX", "(a)", "a/b"})
	f.equal("messages below", f.lookup(a, "a/b").Counts.Messages, 1)
	f.usage(a, mailbox.QuotaUsage{Storage: 100, Messages: 1})
	f.kind(f.store.Delete(f.ctx, a, "a"), mailbox.NonExistent)
	f.kind(f.store.Delete(f.ctx, a, mailbox.Inbox), mailbox.Cannot)
	_, err := f.store.Snapshot(f.ctx, top.ID)
	f.kind(err, mailbox.NonExistent)
	f.maintain()
	f.equal("body below", len(f.body(child.ID, 1)), 100)
}

func testUIDValidity(f *fixture) {
	a := f.account()
	seen := map[uint32]bool{f.lookup(a, mailbox.Inbox).UIDValidity: true}
	ids := make(map[mailbox.ID]bool)
	for range 20 {
		i := f.create(a, "again")
		if seen[i.UIDValidity] || ids[i.ID] {
			f.Fatalf("UIDVALIDITY %d or ID %s was there before", i.UIDValidity, i.ID)
		}
		seen[i.UIDValidity], ids[i.ID] = true, true
		f.equal("first uid", f.add(i.ID), 1)
		f.must(f.store.Delete(f.ctx, a, "again"))
	}
	// A renamed mailbox keeps its UIDVALIDITY; a new mailbox with the old name gets another.
	first := f.create(a, "x")
	f.must(f.store.Rename(f.ctx, a, "x", "y"))
	second := f.create(a, "x")
	y := f.lookup(a, "y")
	keepsID := y.ID == first.ID || !f.can(mailstore.ObjectIDs)
	if y.UIDValidity != first.UIDValidity || !keepsID || second.UIDValidity == first.UIDValidity {
		f.Errorf("x %+v, renamed %+v, new x %+v", first, y, second)
	}
}

func testSubscriptions(f *fixture) {
	a := f.account()
	f.create(a, "b")
	n := f.told.count()
	if !f.gives(OwnMailboxes) { // a server may refuse names without a mailbox (RFC 9051 §6.3.7)
		for _, on := range []bool{true, true, false, false} {
			f.must(f.store.Subscribe(f.ctx, a, "b", on))
			list, err := f.store.List(f.ctx, a)
			f.must(err)
			f.equal("subscription", []any{list[1].Name, list[1].Subscribed}, []any{"b", on})
		}
		f.equal("events", slices.Compact(f.told.kinds(n)), []string{"subscribed b", "unsubscribed b"})
		return
	}
	for range 2 {
		f.must(f.store.Subscribe(f.ctx, a, "nowhere", true))
		f.must(f.store.Subscribe(f.ctx, a, "b", true))
	}
	f.must(f.store.Subscribe(f.ctx, a, mailbox.Inbox, false))
	f.must(f.store.Subscribe(f.ctx, a, mailbox.Inbox, false))
	f.events(n, "subscribed nowhere", "subscribed b", "unsubscribed INBOX")
	f.equal("names", f.names(a), []string{"INBOX", "b", "(nowhere)"})
	list, err := f.store.List(f.ctx, a)
	f.must(err)
	for i, want := range []bool{false, true, true} {
		f.equal(list[i].Name, list[i].Subscribed, want)
	}
	f.equal("lookup", f.lookup(a, "b").Subscribed, true)
	f.equal("snapshot", f.snapshot(f.lookup(a, "b").ID).Subscribed, true)
	// RFC 9051 §6.3.5, §6.3.6: subscriptions belong to names, not to mailboxes.
	f.must(f.store.Rename(f.ctx, a, "b", "c"))
	f.equal("names", f.names(a), []string{"INBOX", "(b)", "c", "(nowhere)"})
	f.must(f.store.Subscribe(f.ctx, a, "b", false))
	f.must(f.store.Subscribe(f.ctx, a, "nowhere", false))
	f.equal("names", f.names(a), []string{"INBOX", "c"})
}

func testRename(f *fixture) {
	a := f.account()
	for _, name := range []string{"a", "a/b", "a/b/c", "a0", "a-b", "ab", "A/b"} {
		f.add(f.create(a, name).ID)
	}
	before := f.lookup(a, "a/b/c")
	n := f.told.count()
	f.must(f.store.Rename(f.ctx, a, "a", "z/y"))
	if f.can(mailstore.ObjectIDs) {
		f.events(n, "renamed a z/y", "renamed a/b z/y/b", "renamed a/b/c z/y/b/c")
	} else { // the mailboxes get new IDs
		f.equal("events", slices.Sorted(slices.Values(f.told.kinds(n))),
			[]string{"created z/y", "created z/y/b", "created z/y/b/c", "deleted a", "deleted a/b", "deleted a/b/c"})
	}
	f.equal("names", f.names(a), []string{"A/b", "INBOX", "a-b", "a0", "ab", "z/y", "z/y/b", "z/y/b/c"})
	after := f.lookup(a, "z/y/b/c")
	before.Name = after.Name
	if !f.can(mailstore.ObjectIDs) {
		before.ID = after.ID
	}
	if f.traits.Backend != nil {
		before.RecentFrom = after.RecentFrom // the watcher has selected the mailbox
	}
	f.equal("renamed", after, before)
	f.equal("message", len(f.body(after.ID, 1)), 100)
	if !f.gives(OwnMailboxes) {
		return
	}

	// A mailbox can get the name of its parent, if no mailbox has this name.
	f.must(f.store.Rename(f.ctx, a, "z/y", "z"))
	f.must(f.store.Rename(f.ctx, a, "z/b", "z/b/b"[:3]+"x"))
	f.equal("names", f.names(a), []string{"A/b", "INBOX", "a-b", "a0", "ab", "z", "z/bx", "z/bx/c"})
	f.create(a, "z/bx/bx")
	f.create(a, "z/bx/bx/bx")
	f.must(f.store.Delete(f.ctx, a, "z/bx"))
	f.must(f.store.Rename(f.ctx, a, "z/bx/bx", "z/bx"))
	f.equal("names", f.names(a), []string{"A/b", "INBOX", "a-b", "a0", "ab", "z", "z/bx", "z/bx/bx", "z/bx/c"})

	// x/y/z becomes x/z, and x/y/y/z gets the old name x/y/z.
	b := f.account()
	for _, name := range []string{"x/y", "x/y/y/z", "x/y/z"} {
		f.create(b, name)
	}
	f.must(f.store.Rename(f.as(b), b, "x/y", "x"))
	f.equal("names", f.names(b), []string{"INBOX", "x", "x/y/z", "x/z"})

	// No mailbox has the name A, but A/b exists. So renaming A renames only A/b.
	n = f.told.count()
	f.must(f.store.Rename(f.ctx, a, "A", "B"))
	f.events(n, "renamed A/b B/b")
	for _, to := range []string{"C", "a0", "A/b", mailbox.Inbox} {
		f.kind(f.store.Rename(f.ctx, a, "A", to), mailbox.NonExistent)
	}
}

func testRenameRefused(f *fixture) {
	a := f.account()
	for _, name := range []string{"a", "a/b", "c", "d/b"} {
		f.create(a, name)
	}
	before, n := f.names(a), f.told.count()
	f.kind(f.store.Rename(f.ctx, a, "no", "x"), mailbox.NonExistent)
	f.kind(f.store.Rename(f.ctx, a, "a", "c"), mailbox.AlreadyExists)
	f.kind(f.store.Rename(f.ctx, a, "a", mailbox.Inbox), mailbox.AlreadyExists)
	f.kind(f.store.Rename(f.ctx, a, "a", "d"), mailbox.AlreadyExists) // d/b exists, so no mailbox is renamed
	f.kind(f.store.Rename(f.ctx, a, "d", "c"), mailbox.AlreadyExists) // though d is no mailbox itself
	f.kind(f.store.Rename(f.ctx, a, "a", "a/x"), mailbox.Cannot)
	f.kind(f.store.Rename(f.ctx, a, "a", "a"), mailbox.AlreadyExists)
	long := make([]byte, mailbox.MaxNameLen)
	for i := range long {
		long[i] = 'x'
	}
	f.kind(f.store.Rename(f.ctx, a, "a", string(long)), mailbox.Cannot) // a/b would then be too long
	f.equal("names", f.names(a), before)
	f.events(n)
}

func testRenameInbox(f *fixture) {
	a, inbox := f.inbox()
	f.create(a, "INBOX/sub")
	f.add(inbox, imap.FlagSeen, "Work")
	f.fill(inbox, 4)
	f.expunge(inbox, span(3, 3))
	old, rows := f.snapshot(inbox), f.rows(inbox, mailstore.FieldFlags|mailstore.FieldSize|mailstore.FieldReceived)
	usage, n := f.quota(a).Usage, f.told.count()
	f.must(f.store.Rename(f.ctx, a, mailbox.Inbox, "Old"))
	moved := f.lookup(a, "Old")
	got := f.rows(moved.ID, mailstore.FieldFlags|mailstore.FieldSize|mailstore.FieldReceived)
	if len(got) != len(rows) {
		f.Fatalf("%d messages in the new mailbox, want %d", len(got), len(rows))
	}
	for i := range got {
		f.equal("flags", got[i].Flags, rows[i].Flags)
		f.equal("received", got[i].Received, rows[i].Received)
		f.equal("body", len(f.body(moved.ID, got[i].UID)), 100)
	}
	usage.Storage += int64(len("Work")) // INBOX keeps its keywords
	f.usage(a, usage)
	f.equal("keywords", f.snapshot(moved.ID).Keywords, []string{"Work"})
	f.equal("messages in INBOX", f.lookup(a, mailbox.Inbox).Counts.Messages, 0)
	if !f.gives(OwnMailboxes) { // Dovecot replaces INBOX, and renames the mailboxes below it
		return
	}
	f.events(n, "created Old", "changed +4 -0", "changed +0 -4")
	f.equal("names", f.names(a), []string{"INBOX", "INBOX/sub", "Old"})
	snap := f.snapshot(inbox)
	f.equal("INBOX", snap.Counts, mailbox.Counts{UIDNext: old.Counts.UIDNext})
	f.equal("INBOX UIDVALIDITY", snap.UIDValidity, old.UIDValidity)
	f.equal("next uid in INBOX", f.add(inbox), old.Counts.UIDNext)
	// Renaming an empty INBOX creates an empty mailbox.
	f.expunge(inbox, span(1, 100))
	f.must(f.store.Rename(f.ctx, a, mailbox.Inbox, "Older"))
	f.equal("Older", f.lookup(a, "Older").Counts.Messages, 0)
	f.kind(f.store.Rename(f.ctx, a, mailbox.Inbox, "Older"), mailbox.AlreadyExists)
}

func testAdoptUIDs(f *fixture) {
	a, inbox := f.inbox()
	n := f.told.count()
	f.must(f.store.AdoptUIDs(f.ctx, inbox, 12345, 100))
	f.must(f.store.AdoptUIDs(f.ctx, inbox, 12345, 50))
	f.events(n, "uidvalidity INBOX")
	f.equal("UIDVALIDITY", f.lookup(a, mailbox.Inbox).UIDValidity, 12345)
	f.equal("uid", f.add(inbox), 100)
	f.kind(f.store.AdoptUIDs(f.ctx, inbox, 54321, 1), mailbox.Cannot)
	f.must(f.store.AdoptUIDs(f.ctx, inbox, 12345, 200))
	f.equal("uid", f.add(inbox), 200)
	f.kind(f.store.AdoptUIDs(f.ctx, mailbox.NewID(), 1, 1), mailbox.NonExistent)
	if v := f.create(a, "new").UIDValidity; v == 12345 {
		f.Error("a new mailbox got the adopted UIDVALIDITY of another mailbox")
	}
	// Later mailboxes of the account need a higher UIDVALIDITY. So a mailbox cannot adopt the
	// highest value.
	high := f.create(a, "high")
	for _, v := range []uint32{0, math.MaxUint32} {
		f.kind(f.store.AdoptUIDs(f.ctx, high.ID, v, 7), mailbox.Cannot)
	}
	f.equal("UIDVALIDITY after a refused call", f.lookup(a, "high"), high)
	f.must(f.store.AdoptUIDs(f.ctx, high.ID, 4_000_000_000, 7))
	f.equal("UIDVALIDITY of a new mailbox", f.create(a, "higher").UIDValidity, uint32(4_000_000_001))
}

func testRaiseModSeq(f *fixture) {
	if !f.gives(OwnMailboxes) {
		f.Skip("another server numbers the changes")
	}
	f.done = true // the model knows no truncated Changes
	const least = mailbox.ModSeq(1 << 40)
	a, inbox := f.inbox()
	f.fill(inbox, 3)
	f.expunge(inbox, imap.UIDSetNum(2))
	f.must(f.store.RaiseModSeq(f.ctx, inbox, least))
	f.must(f.store.RaiseModSeq(f.ctx, inbox, least-1))
	f.equal("HIGHESTMODSEQ", f.lookup(a, mailbox.Inbox).ModSeq, least)
	f.equal("the beginning of the expunge log", f.snapshot(inbox).Floor, least)
	for _, row := range f.rows(inbox, mailstore.FieldFlags) {
		f.equal("ModSeq of a message", row.ModSeq, least)
	}
	f.add(inbox)
	f.equal("HIGHESTMODSEQ after a change", f.lookup(a, mailbox.Inbox).ModSeq, least+1)
	f.kind(f.store.RaiseModSeq(f.ctx, mailbox.NewID(), least), mailbox.NonExistent)
}
