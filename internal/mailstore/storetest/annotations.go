package storetest

import (
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// testAnnotations: METADATA, RFC 5464.
func testAnnotations(f *fixture) {
	a := f.account()
	user := a // the owner sets the private annotations
	box := f.create(a, "Work")
	note := func(id mailbox.ID, user mailbox.AccountID, name, value string) mailbox.Annotation {
		return mailbox.Annotation{Mailbox: id, User: user, Name: name, Value: []byte(value)}
	}
	annotations := func() []mailbox.Annotation {
		list, err := f.store.Annotations(f.ctx, a)
		f.must(err)
		slices.SortFunc(list, func(a, b mailbox.Annotation) int {
			return strings.Compare(a.Mailbox.String()+a.Name, b.Mailbox.String()+b.Name)
		})
		return list
	}
	all := []mailbox.Annotation{
		note(mailbox.ID{}, user, "/private/comment", "mine"),
		note(box.ID, mailbox.AccountID{}, "/shared/comment", "a\x00b"),
		note(box.ID, mailbox.AccountID{}, "/shared/empty", ""),
	}
	f.must(f.store.Annotate(f.ctx, a, all))
	f.equal("annotations", annotations(), all)
	f.must(f.store.Rename(f.ctx, a, "Work", "Done"))
	f.equal("annotations after a rename", annotations(), all)

	gone := note(box.ID, mailbox.AccountID{}, "/shared/empty", "")
	gone.Value = nil
	f.must(f.store.Annotate(f.ctx, a, []mailbox.Annotation{gone}))
	f.equal("annotations after a removal", annotations(), all[:2])
	ofMissingMailbox := note(mailbox.NewID(), user, "/private/comment", "x")
	f.kind(f.store.Annotate(f.ctx, a, []mailbox.Annotation{all[0], ofMissingMailbox}), mailbox.NonExistent)
	tooLarge := note(box.ID, user, "/private/comment", strings.Repeat("x", 2<<20))
	f.kind(f.store.Annotate(f.ctx, a, []mailbox.Annotation{tooLarge}), mailbox.Limit)
	f.equal("annotations after refused changes", annotations(), all[:2])
	f.kind(f.store.Annotate(f.ctx, mailbox.NewAccountID(), all[:1]), mailbox.NonExistent)
	_, err := f.store.Annotations(f.ctx, mailbox.NewAccountID())
	f.kind(err, mailbox.NonExistent)

	// RFC 5464 §4.1: INBOX keeps its annotations, and the new mailbox gets copies.
	f.must(f.store.Annotate(f.ctx, a, []mailbox.Annotation{note(f.lookup(a, mailbox.Inbox).ID, user, "/private/comment", "inbox")}))
	f.must(f.store.Rename(f.ctx, a, mailbox.Inbox, "Old"))
	for _, name := range []string{mailbox.Inbox, "Old"} {
		id := f.lookup(a, name).ID
		if !slices.ContainsFunc(annotations(), func(x mailbox.Annotation) bool { return x.Mailbox == id && string(x.Value) == "inbox" }) {
			f.Errorf("%s has no annotation after INBOX was renamed", name)
		}
	}

	// The copies count too, so that an account cannot exceed its limit by repeated renames.
	large := note(f.lookup(a, mailbox.Inbox).ID, user, "/private/large", strings.Repeat("x", 600<<10))
	f.must(f.store.Annotate(f.ctx, a, []mailbox.Annotation{large}))
	before := len(annotations())
	f.kind(f.store.Rename(f.ctx, a, mailbox.Inbox, "Large"), mailbox.Limit)
	f.equal("number of annotations after a refused rename", len(annotations()), before)
	_, err = f.store.Lookup(f.ctx, a, "Large")
	f.kind(err, mailbox.NonExistent)

	f.must(f.store.SetSpecialUse(f.ctx, box.ID, []imap.MailboxAttr{"\\sent"}))
	f.equal("special use", f.lookup(a, "Done").SpecialUse, []imap.MailboxAttr{imap.MailboxAttrSent})
	f.kind(f.store.SetSpecialUse(f.ctx, f.lookup(a, "Old").ID, []imap.MailboxAttr{imap.MailboxAttrSent}), mailbox.Cannot)
	f.kind(f.store.SetSpecialUse(f.ctx, mailbox.NewID(), nil), mailbox.NonExistent)
	f.must(f.store.SetSpecialUse(f.ctx, box.ID, nil))
	f.equal("no special use", len(f.lookup(a, "Done").SpecialUse), 0)
}
