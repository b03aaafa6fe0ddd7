package storetest

import (
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// testKeywordQuota: the names of keywords count towards the storage quota, once for each mailbox
// that stores them.
func testKeywordQuota(f *fixture) {
	a, inbox := f.inbox()
	usage := func(when string, storage, messages int64) {
		f.Helper()
		f.equal("usage after "+when, f.quota(a).Usage, mailbox.QuotaUsage{Storage: storage, Messages: messages})
		was, is, err := f.store.RecountQuota(f.ctx, a, false)
		f.must(err)
		f.equal("recount after "+when, is, was)
	}
	ten := func(c string) imap.Flag { return imap.Flag(strings.Repeat(c, 10)) }
	f.add(inbox, ten("a"))
	f.add(inbox, ten("A"), imap.FlagSeen)
	usage("two appends with one keyword", 210, 2)
	f.flag(inbox, span(1, 2), imap.StoreFlagsAdd, ten("b"))
	usage("STORE of another keyword", 220, 2)
	f.flag(inbox, span(3, 9), imap.StoreFlagsAdd, ten("c"))
	usage("STORE of a new keyword without a message", 220, 2)
	f.flag(inbox, span(1, 2), imap.StoreFlagsDel, ten("b"), ten("c"))
	usage("the removal of a keyword, whose name the mailbox keeps", 220, 2)

	other := f.create(a, "other").ID
	_, err := f.store.Copy(f.ctx, inbox, other, span(1, 2))
	f.must(err)
	usage("COPY to another mailbox", 430, 4)
	_, err = f.store.Copy(f.ctx, inbox, other, span(1, 1))
	f.must(err)
	usage("COPY of a known keyword", 530, 5)
	f.must(f.store.Delete(f.ctx, a, "other"))
	usage("DELETE", 220, 2)

	// Now there is room for another message, but not for another keyword.
	f.must(f.store.SetQuota(f.ctx, a, &mailbox.QuotaLimits{Storage: 329, Messages: -1}))
	d := f.receive(f.mail(100))
	defer d.Discard()
	_, err = f.store.Append(f.ctx, inbox, []mailstore.Incoming{{Draft: d, Flags: mailbox.NewFlags(ten("c"))}})
	f.kind(err, mailbox.OverQuota)
	usage("a refused APPEND", 220, 2)
	f.add(inbox, ten("b"))
	usage("APPEND with a known keyword", 320, 3)
	f.equal("keywords", f.snapshot(inbox).Keywords, []imap.Flag{ten("a"), ten("b")})
	f.kind(f.store.Rename(f.ctx, a, mailbox.Inbox, "old"), mailbox.OverQuota)
	f.kind(f.store.Rename(f.ctx, a, mailbox.Inbox, mailbox.Inbox), mailbox.AlreadyExists)
	usage("refused changes", 320, 3)

	// A user without room can remove keywords, move mail to the trash and expunge it.
	f.flag(inbox, span(1, 1), imap.StoreFlagsSet, ten("b"))
	f.flag(inbox, span(3, 3), imap.StoreFlagsDel, ten("b"))
	trash := f.create(a, "trash").ID
	_, err = f.store.Move(f.ctx, inbox, trash, span(1, 1))
	f.must(err)
	usage("MOVE beyond the limit", 330, 3)
	f.expunge(trash, span(1, 1))
	usage("EXPUNGE", 230, 2)

	f.must(f.store.SetQuota(f.ctx, a, nil))
	f.must(f.store.Rename(f.ctx, a, mailbox.Inbox, "old"))
	usage("RENAME of INBOX", 250, 2)
	f.must(f.store.Delete(f.ctx, a, "old"))
	usage("DELETE of the renamed mailbox", 30, 0)
	f.must(f.store.Delete(f.ctx, a, "trash"))
	usage("DELETE of an empty mailbox", 20, 0)

	// A user without room can tag mail, but gets no room for more mail by that.
	f.add(inbox)
	f.must(f.store.SetQuota(f.ctx, a, &mailbox.QuotaLimits{Storage: 120, Messages: -1}))
	f.flag(inbox, span(1, 9), imap.StoreFlagsAdd, ten("c"), imap.FlagFlagged)
	usage("STORE at the limit", 130, 1)
	f.flag(inbox, span(1, 9), imap.StoreFlagsSet, ten("d"))
	usage("STORE beyond the limit", 140, 1)
	_, err = f.store.Append(f.ctx, inbox, []mailstore.Incoming{{Draft: d}})
	f.kind(err, mailbox.OverQuota)
}
