package storetest

import (
	"fmt"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// kept returns the mailboxes with kept messages, and their names with the number of messages.
func (f *fixture) kept(a mailbox.AccountID) (list []mailstore.Info, names []string) {
	f.Helper()
	list, err := f.store.KeptMailboxes(f.ctx, a)
	f.must(err)
	for _, k := range list {
		names = append(names, fmt.Sprint(k.Name, " ", k.Counts.Messages))
	}
	return list, names
}

func (f *fixture) keptUsage(a mailbox.AccountID) mailbox.QuotaUsage {
	f.Helper()
	u, err := mailstore.KeptUsage(f.ctx, f.store, a)
	f.must(err)
	return u
}

// check fails if the store finds faults in itself.
func (f *fixture) check() {
	f.Helper()
	f.must(f.store.Check(f.ctx, mailstore.CheckOptions{Deep: true}, func(found mailstore.Finding) {
		f.Errorf("the check finds a fault: %s", found.What)
	}))
}

// keptRows reads all kept messages of a mailbox.
func (f *fixture) keptRows(kept mailbox.ID, fields mailstore.Fields) []mailstore.Row {
	f.Helper()
	var p mailstore.Page
	f.must(f.store.KeptPage(f.ctx, kept, span(1, maxUID), fields, 1<<20, &p))
	return p.Rows
}

// testKeep: expunged messages are restored with their data, and their space counts only then.
func testKeep(f *fixture) {
	f.ctx = mailstore.WithActor(f.ctx, "ada from 192.0.2.7")
	a, inbox := f.inbox()
	received := time.Unix(1_700_000_000, 0).In(time.FixedZone("", 3600))
	text := f.mail(100)
	d := f.receive(text)
	defer d.Discard()
	_, err := f.store.Append(f.ctx, inbox, []mailstore.Incoming{
		{Draft: d, Flags: mailbox.NewFlags(imap.FlagFlagged, "Work"), Received: received},
	})
	f.must(err)
	f.addMail(inbox, f.mail(200_000)) // in a blob
	f.add(inbox)
	f.equal("none kept", len(f.keptNames(a)), 0)
	const fields = mailstore.FieldFlags | mailstore.FieldReceived | mailstore.FieldSize | mailstore.FieldIDs | mailstore.FieldEnvelope
	before := f.rows(inbox, fields)
	f.expunge(inbox, span(1, 2))
	f.maintain()
	_, err = f.store.Body(f.ctx, inbox, 1)
	f.kind(err, mailbox.Expunged)

	list, names := f.kept(a)
	f.equal("kept", names, []string{"INBOX 2"})
	kept := list[0].ID
	f.equal("quota", []any{f.quota(a).Usage.Messages, f.keptUsage(a)}, []any{1, mailbox.QuotaUsage{Storage: 200_100, Messages: 2}})
	rows := f.keptRows(kept, fields|mailstore.FieldSaved|mailstore.FieldDeletedBy)
	for i, r := range rows {
		if age := time.Since(r.Saved); age < -time.Minute || age > 10*time.Minute {
			f.Errorf("message %d was deleted %v ago", r.UID, age)
		}
		f.equal("kept message", []any{r.DeletedBy, r.UID, r.Flags, r.Received, r.Size, r.EmailID, r.ThreadID, r.Envelope},
			[]any{"ada from 192.0.2.7", before[i].UID, before[i].Flags, before[i].Received, before[i].Size,
				before[i].EmailID, before[i].ThreadID, before[i].Envelope})
	}
	body, err := f.store.KeptBody(f.ctx, kept, 2)
	f.must(err)
	f.equal("size of a kept body", body.Size(), 200_000)
	body.Close()

	// After an error, nothing has changed.
	f.must(f.store.SetQuota(f.ctx, a, &mailbox.QuotaLimits{Storage: 200_000, Messages: 10}))
	_, err = f.store.RestoreKept(f.ctx, kept, inbox, span(1, 2))
	f.kind(err, mailbox.OverQuota)
	_, stranger := f.inbox()
	_, err = f.store.RestoreKept(f.ctx, kept, stranger, span(1, 2))
	f.kind(err, mailbox.Cannot)
	_, err = f.store.RestoreKept(f.ctx, inbox, inbox, span(1, 2))
	f.kind(err, mailbox.NonExistent)
	_, err = f.store.RestoreKept(f.ctx, kept, mailbox.NewID(), span(1, 2))
	f.kind(err, mailbox.NonExistent)
	f.equal("still kept", f.keptNames(a), []string{"INBOX 2"})

	n := f.told.count()
	c, err := f.store.RestoreKept(f.ctx, kept, inbox, span(1, 1))
	f.must(err)
	f.equal("restored", []any{c.Source, c.Dest, c.Change.Added}, []any{"1", "4", "4"})
	f.equal("events", f.told.kinds(n), []string{"changed +1 -0"})
	r := f.rows(inbox, fields)[1]
	f.equal("restored message", []any{r.Flags, r.Received, r.Size, r.EmailID, r.ThreadID, r.Envelope},
		[]any{before[0].Flags, before[0].Received, before[0].Size, before[0].EmailID, before[0].ThreadID, before[0].Envelope})
	f.equal("restored body", f.body(inbox, 4), text)
	c, err = f.store.RestoreKept(f.ctx, kept, inbox, span(1, 1))
	f.must(err)
	f.equal("restored again", []any{len(c.Source), c.Change}, []any{0, (*mailbox.Change)(nil)})

	deleted, err := f.store.DeleteKept(f.ctx, kept, span(1, maxUID))
	f.must(err)
	f.equal("deleted for good", deleted, 1)
	f.equal("none left", len(f.keptNames(a)), 0)
	f.equal("usage of none", f.keptUsage(a), mailbox.QuotaUsage{})
	f.maintain()
	f.check()
}

func (f *fixture) keptNames(a mailbox.AccountID) []string {
	f.Helper()
	_, names := f.kept(a)
	return names
}

// testKeepMailbox: the messages of a deleted mailbox are kept, and end with the account.
func testKeepMailbox(f *fixture) {
	a := f.account()
	old := f.create(a, "Older").ID
	f.fill(old, 4)
	f.expunge(old, span(2, 2))
	f.flag(old, span(3, 3), imap.StoreFlagsAdd, imap.FlagDeleted, "Work")
	f.must(f.store.Rename(f.ctx, a, "Older", "Old"))
	f.equal("kept", f.keptNames(a), []string{"Old 1"})
	f.must(f.store.Delete(mailstore.WithActor(f.ctx, "bob"), a, "Old"))
	f.must(f.store.Delete(f.ctx, a, f.create(a, "Empty").Name))
	f.maintain()
	f.check()
	list, _ := f.kept(a)
	box := f.create(a, "Old").ID
	restored := 0
	deletedBy := map[string]int{}
	f.equal("the mailbox was deleted after an expunge", []bool{list[0].Deleted.IsZero(), list[1].Deleted.IsZero()}, []bool{true, false})
	for _, k := range list {
		f.equal("name", k.Name, "Old")
		for _, r := range f.keptRows(k.ID, mailstore.FieldSaved|mailstore.FieldDeletedBy) {
			deletedBy[r.DeletedBy]++
			if age := time.Since(r.Saved); age < -time.Minute || age > 10*time.Minute {
				f.Errorf("message %d was deleted %v ago", r.UID, age)
			}
		}
		c, err := f.store.RestoreKept(f.ctx, k.ID, box, span(1, maxUID))
		f.must(err)
		restored += len(f.numbers(c.Dest))
	}
	f.equal("deleted by", deletedBy, map[string]int{"": 1, "bob": 3})
	f.equal("restored", []any{len(list), restored}, []any{2, 4})
	f.equal("counts", f.snapshot(box).Counts, mailbox.Counts{Messages: 4, Unseen: 4, Size: 400, UIDNext: 5})
	f.equal("none left", len(f.keptNames(a)), 0)

	f.expunge(box, span(1, 1))
	f.must(f.store.Delete(f.ctx, a, "Old"))
	users, err := f.store.UserList(f.ctx)
	f.must(err)
	f.must(f.store.RemoveUser(f.ctx, users[0].Account, nil))
	_, err = f.store.KeptMailboxes(f.ctx, a)
	f.kind(err, mailbox.NonExistent)
	f.maintain()
	f.check()
}

func (f *fixture) numbers(set imap.UIDSet) []imap.UID {
	list, _ := set.Nums()
	return list
}

// testKeptOrder: deleted mailboxes show in which order they and their successors were created.
func testKeptOrder(f *fixture) {
	a := f.account()
	for _, name := range []string{"Tax", "Tax/2025"} {
		f.add(f.create(a, name).ID)
		f.must(f.store.Delete(f.ctx, a, name))
	}
	f.create(a, "Tax")
	list, _ := f.kept(a)
	parent, child := list[0], list[1]
	f.equal("ascending", []bool{parent.Number < child.Number, child.Number < parent.Successor}, []bool{true, true})
	f.equal("no successor", child.Successor, int64(0))
}

// testKeepDrafts: earlier versions of drafts are not kept, and neither are moved messages.
func testKeepDrafts(f *fixture) {
	a, inbox := f.inbox()
	drafts := f.create(a, "Drafts", imap.MailboxAttrDrafts).ID
	f.add(inbox, imap.FlagDraft)
	f.add(drafts)
	f.expunge(drafts, span(1, 1))
	f.expunge(inbox, span(1, 1))
	f.fill(inbox, 3)
	_, err := f.replace(inbox, 2, inbox, 100)
	f.must(err)
	_, err = f.store.Move(f.ctx, inbox, drafts, span(3, 3))
	f.must(err)
	f.equal("none kept", len(f.keptNames(a)), 0)
	f.add(inbox, imap.FlagDraft)
	f.expunge(inbox, span(1, maxUID)) // with a draft in between
	f.equal("kept", f.keptNames(a), []string{"INBOX 2"})
	f.maintain()
	f.check()
}

// testDeletedRetention: kept messages are deleted in the end.
func testDeletedRetention(f *fixture) {
	a, inbox := f.inbox()
	old := f.create(a, "Old").ID
	f.fill(inbox, 3)
	f.fill(old, 2)
	f.expunge(inbox, span(1, 2))
	f.expunge(old, span(1, 1))
	f.must(f.store.Delete(f.ctx, a, "Old"))
	f.maintain()
	f.equal("none kept", len(f.keptNames(a)), 0)
	f.check()
}

// testKeptLimit: an account has at most as many bytes of kept messages as of other messages.
func testKeptLimit(f *fixture) {
	a, inbox := f.inbox()
	old := f.create(a, "Old").ID
	f.fill(old, 4)
	f.must(f.store.Delete(f.ctx, a, "Old"))
	for range 3 {
		f.fill(inbox, 3)
		f.expunge(inbox, span(1, maxUID))
	}
	f.maintain() // of 13 deleted messages; the store's own maintenance may have run already
	f.equal("kept", f.keptUsage(a), mailbox.QuotaUsage{Storage: 1000, Messages: 10})
	f.check()
}
