package storetest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

func defaultMailboxes() []mailstore.NewMailbox {
	return []mailstore.NewMailbox{
		{Name: "Trash", SpecialUse: []imap.MailboxAttr{imap.MailboxAttrTrash}},
		{Name: "Sent", SpecialUse: []imap.MailboxAttr{imap.MailboxAttrSent}},
		{Name: "Notes"},
	}
}

// testDefaultUse: a mailbox that is created with the name of a default one gets its special use, if that is
// free. A rename gives none, since another rename could not take it away.
func testDefaultUse(f *fixture) {
	if !f.gives(OwnMailboxes) {
		f.Skip(f.without[OwnMailboxes])
	}
	a, _ := f.inbox()
	has := func(name string, want ...imap.MailboxAttr) {
		f.Helper()
		f.equal("special use of "+name, f.lookup(a, name).SpecialUse, want)
	}
	f.equal("special use in the result", f.create(a, "Trash").SpecialUse, []imap.MailboxAttr{imap.MailboxAttrTrash})
	has("Trash", imap.MailboxAttrTrash)
	for _, name := range []string{"Notes", "Old/Sent"} {
		f.create(a, name)
		has(name)
	}

	f.must(f.store.Rename(f.ctx, a, "Trash", "Bin"))
	f.create(a, "Trash")
	has("Bin", imap.MailboxAttrTrash)
	has("Trash")

	f.must(f.store.Rename(f.ctx, a, "Bin", "Sent"))
	has("Sent", imap.MailboxAttrTrash)
	f.must(f.store.Delete(f.ctx, a, "Sent"))
	f.must(f.store.Rename(f.ctx, a, "Old/Sent", "Sent"))
	has("Sent")

	f.must(f.store.Delete(f.ctx, a, "Trash"))
	f.create(a, "Trash", imap.MailboxAttrJunk)
	has("Trash", imap.MailboxAttrJunk)

	for _, name := range []string{"shared", "shared@example.org"} {
		keeper, err := f.store.AddUser(f.ctx, mailbox.User{Name: name}, nil)
		f.must(err)
		f.equal("special uses of a public mailbox", len(f.create(keeper.Account, "Trash").SpecialUse), 0)
	}
}

// testUnusedKeywords: keywords that no message has make room for new ones, in all kinds of changes.
// The limit is 3.
func testUnusedKeywords(f *fixture) {
	if !f.gives(OwnLimits) {
		f.Skip(f.without[OwnLimits])
	}
	a, inbox := f.inbox()
	other := f.create(a, "other").ID
	has := func(when string, want ...string) {
		f.Helper()
		f.equal("keywords after "+when, f.snapshot(inbox).Keywords, want)
		was, is, err := f.store.RecountQuota(f.ctx, a, false)
		f.must(err)
		f.equal("recount after "+when, is, was)
	}
	f.add(inbox, "kept")
	f.add(inbox, "expunged", "Again")
	f.expunge(inbox, span(2, 2))
	has("EXPUNGE", "kept", "Again", "expunged")
	f.add(inbox, "again", "appended")
	has("APPEND", "kept", "Again", "appended")

	f.flag(inbox, span(3, 3), imap.StoreFlagsDel, "again")
	f.flag(inbox, span(1, 1), imap.StoreFlagsAdd, "s")
	has("STORE", "kept", "appended", "s")

	f.add(other, "copied")
	f.add(other, "moved")
	_, err := f.store.Copy(f.ctx, other, inbox, span(1, 1))
	f.kind(err, mailbox.Limit)
	f.expunge(inbox, span(3, 3))
	_, err = f.store.Move(f.ctx, other, inbox, span(1, 2))
	f.kind(err, mailbox.Limit)
	has("refused changes", "kept", "appended", "s")
	_, err = f.store.Copy(f.ctx, other, inbox, span(1, 1))
	f.must(err)
	has("COPY", "kept", "s", "copied")

	f.flag(inbox, span(1, 1), imap.StoreFlagsDel, "kept")
	_, err = f.store.Move(f.ctx, other, inbox, span(2, 2))
	f.must(err)
	has("MOVE", "s", "copied", "moved")
}

// testListName checks ListName, ListBelow and ListLevel.
func testListName(f *fixture) {
	if !f.gives(OwnMailboxes) {
		f.Skip("the store lists only whole accounts")
	}
	a, _ := f.inbox()
	for _, name := range []string{"a", "a.", "a0", "a/x", "a/y", "a/z", "b/deep/er", "c"} {
		f.create(a, name)
	}
	for _, name := range []string{"a", "a/y", "a/z", "c/gone", "d"} {
		f.must(f.store.Subscribe(f.ctx, a, name, true))
	}
	for name, want := range map[string]string{
		"a":   "a: mailbox subscribed, below: mailbox subscribed",
		"a/x": "a/x: mailbox, below:",
		"b":   "b:, below: mailbox",
		"c":   "c: mailbox, below: subscribed",
		"d":   "d: subscribed, below:",
		"e":   "e:, below:",
	} {
		list, err := f.store.ListName(f.ctx, a, name)
		f.must(err)
		if len(list) > 3 {
			f.Errorf("%d entries for %s", len(list), name)
		}
		kinds := func(below bool) (text string) {
			in := slices.DeleteFunc(slices.Clone(list), func(b mailstore.Info) bool { return (b.Name != name) != below })
			if slices.ContainsFunc(in, func(b mailstore.Info) bool { return !b.ID.IsZero() }) {
				text += " mailbox"
			}
			if slices.ContainsFunc(in, func(b mailstore.Info) bool { return b.Subscribed }) {
				text += " subscribed"
			}
			return text
		}
		f.equal("entries", fmt.Sprintf("%s:%s, below:%s", name, kinds(false), kinds(true)), want)
	}
	all, err := f.store.List(f.ctx, a)
	f.must(err)
	for _, parent := range []string{"a", "a/x", "b", "b/deep", "c", "e"} {
		below, err := f.store.ListBelow(f.ctx, a, parent)
		f.must(err)
		isElsewhere := func(b mailstore.Info) bool { return !strings.HasPrefix(b.Name, parent+"/") }
		f.equal("below "+parent, fmt.Sprint(below), fmt.Sprint(slices.DeleteFunc(slices.Clone(all), isElsewhere)))
	}
	f.create(a, "\u00e4/\u00f6/x")
	f.create(a, "\u00e4/\u00f60")
	for parent, want := range map[string][]string{
		"":       {"INBOX", "a", "a.", "a/x", "a/y", "a0", "b/deep/er", "c", "c/gone", "d", "\u00e4/\u00f6/x"},
		"a":      {"a/x", "a/y", "a/z"},
		"b":      {"b/deep/er"},
		"e":      nil,
		"\u00e4": {"\u00e4/\u00f6/x", "\u00e4/\u00f60"},
	} {
		level, err := f.store.ListLevel(f.ctx, a, parent)
		f.must(err)
		for _, name := range want {
			if !slices.ContainsFunc(level, func(b mailstore.Info) bool { return b.Name == name }) {
				f.Errorf("the level below %q lacks %s", parent, name)
			}
		}
	}
}
