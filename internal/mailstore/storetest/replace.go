package storetest

import (
	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// replace calls Replace with a new message.
func (f *fixture) replace(from mailbox.ID, uid imap.UID, to mailbox.ID, size int, flags ...imap.Flag) (mailstore.Replaced, error) {
	f.Helper()
	d := f.receive(f.mail(size))
	defer d.Discard()
	r, err := f.store.Replace(f.ctx, from, uid, to, mailstore.Incoming{Draft: d, Flags: mailbox.NewFlags(flags...)})
	if err == nil {
		r.Expunge = f.effect(from, r.Expunge)
	}
	return r, err
}

func testReplace(f *fixture) {
	a, inbox := f.inbox()
	f.need(mailstore.Replacing)
	sent := f.create(a, "Sent")
	f.fill(inbox, 3)
	if f.gives(OwnQuotas) { // room for no other message
		f.must(f.store.SetQuota(f.ctx, a, &mailbox.QuotaLimits{Storage: 300 + int64(len("Work")), Messages: 3}))
	}
	n := f.told.count()
	r, err := f.replace(inbox, 2, inbox, 100, imap.FlagDraft)
	f.must(err)
	f.equal("replaced", []any{r.UIDValidity, r.New(), r.Expunge.Expunged}, []any{f.lookup(a, mailbox.Inbox).UIDValidity, "4", "2"})
	f.events(n, "changed +1 -0", "changed +0 -1")
	f.equal("uids", f.snapshot(inbox).UIDs, "1,3:4")
	f.equal("flags", f.rows(inbox, mailstore.FieldFlags)[2].Flags, mailbox.NewFlags(imap.FlagDraft))

	r, err = f.replace(inbox, 4, sent.ID, 100, "Work")
	f.must(err)
	f.equal("replaced", []any{r.UIDValidity, r.New(), r.Expunge.Expunged}, []any{sent.UIDValidity, "1", "4"})
	f.usage(a, mailbox.QuotaUsage{Storage: 300 + int64(len("Work")), Messages: 3})
	f.maintain()
	f.equal("body", len(f.body(sent.ID, 1)), 100)
	_, err = f.open(inbox, 4)
	f.kind(err, mailbox.Expunged)

	// After an error, nothing has changed.
	before, was := *f.snapshot(inbox), *f.snapshot(sent.ID)
	_, stranger := f.inbox()
	n = f.told.count()
	_, err = f.replace(inbox, 4, sent.ID, 100)
	f.kind(err, mailbox.Expunged)
	if f.gives(OwnQuotas) {
		_, err = f.replace(inbox, 1, sent.ID, 101)
		f.kind(err, mailbox.OverQuota)
	}
	_, err = f.replace(inbox, 1, mailbox.NewID(), 100)
	f.kind(err, mailbox.NonExistent)
	_, err = f.replace(mailbox.NewID(), 1, inbox, 100)
	f.kind(err, mailbox.NonExistent)
	_, err = f.replace(inbox, 1, stranger, 100)
	f.kind(err, f.foreignMailboxError())
	f.events(n)
	f.unchanged("source", inbox, before)
	f.unchanged("destination", sent.ID, was)
}

// testReplaceWarnings replaces a message again and again, as clients do with a draft. A warning
// must not be repeated although the usage stays above its threshold.
func testReplaceWarnings(f *fixture) {
	_, inbox := f.inbox()
	f.addMail(inbox, f.mail(850))
	n := f.told.count()
	for uid := range imap.UID(3) {
		_, err := f.replace(inbox, uid+1, inbox, 860)
		f.must(err)
	}
	for _, kind := range f.told.kinds(n) {
		if kind != "changed +1 -0" && kind != "changed +0 -1" {
			f.Errorf("unexpected event %q", kind)
		}
	}
}
