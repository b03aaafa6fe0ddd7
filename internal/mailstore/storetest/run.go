// Package storetest is the suite that every store passes. It tests the contract of package
// mailstore.
package storetest

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// Options are the settings that a test needs. A zero value selects the store's default.
type Options struct {
	Publish          mailstore.Publish
	DefaultQuota     func() mailbox.QuotaLimits
	QuotaPolicy      func() mailbox.QuotaPolicy
	DefaultMailboxes []mailstore.NewMailbox
	MaxMailboxes     int
	MaxKeywords      int
	MaxCopy          int
	FeedRetention    time.Duration
	GroupRetention   time.Duration
	ExpungeRetention time.Duration
	RemovedRetention time.Duration
	DeletedRetention time.Duration
}

// Run runs the suite. open opens a new, empty store and registers its closing with t.Cleanup. skip
// names the tests of features that the store lacks.
func Run(t *testing.T, open func(t *testing.T, o Options) mailstore.Store, skip ...string) {
	reasons := make(map[string]string)
	for _, name := range skip {
		reasons[name] = "the store lacks this feature"
	}
	run(t, reasons, true, open)
}

// Simple has the names of the tests that package memory skips.
func Simple() []string {
	return []string{"write all users or none", "keep deleted messages", "keep a deleted mailbox", "keep no drafts",
		"order of deleted mailboxes", "retention of deleted messages", "limit of deleted messages", "meter"}
}

// RunWithout runs the suite for a store that does not fulfil the whole contract. skip maps the
// names of tests to the reasons for skipping them. It may also have guarantees such as OwnQuotas:
// then tests leave out only the checks of these guarantees.
//
// If accounts have a mailstore.Backend, the tests follow their Traits. They watch each mailbox, read
// messages through the Backend, and take the effect of a write from the published Changes, which may
// come late and combine several writes. For other stores, published events are not replayed.
func RunWithout(t *testing.T, skip map[string]string, open func(t *testing.T, o Options) mailstore.Store) {
	run(t, skip, false, open)
}

// always returns a function for an option that never changes.
func always[T any](value T) func() T { return func() T { return value } }

func run(t *testing.T, without map[string]string, events bool, open func(t *testing.T, o Options) mailstore.Store) {
	for _, c := range []struct {
		name string
		opts Options
		test func(*fixture)
	}{
		{name: "create", test: testCreate},
		{name: "names", test: testNames},
		{name: "special use", test: testSpecialUse},
		{name: "special use", opts: Options{DefaultMailboxes: defaultMailboxes()}, test: testDefaultUse},
		{name: "names", test: testListName},
		{name: "mailbox limits", opts: Options{MaxMailboxes: 3}, test: testMailboxLimits},
		{name: "delete", test: testDelete},
		{name: "uidvalidity", test: testUIDValidity},
		{name: "subscriptions", test: testSubscriptions},
		{name: "rename", test: testRename},
		{name: "rename refused", test: testRenameRefused},
		{name: "rename inbox", test: testRenameInbox},
		{name: "adopt uids", test: testAdoptUIDs},
		{name: "raise modseq", test: testRaiseModSeq},
		{name: "annotations", test: testAnnotations},
		{name: "annotations", test: testChangeAnnotations},
		{name: "annotations", test: testFilterDigest},
		{name: "URL keys", test: testURLKeys},

		{name: "append", test: testAppend},
		{name: "append several", test: testAppendSeveral},
		{name: "append with uids", test: testAppendUIDs},
		{name: "append all or none", test: testAppendNone},
		{name: "draft in several mailboxes", test: testDraftTwice},
		{name: "receive", test: testReceive},
		{name: "ids", test: testIDs},
		{name: "flags", test: testFlags},
		{name: "unchanged since", test: testUnchangedSince},
		{name: "keywords", opts: Options{MaxKeywords: 3}, test: testKeywords},
		{name: "keywords", opts: Options{MaxKeywords: 3}, test: testUnusedKeywords},
		{name: "keywords", test: testKeywordSize}, // their length
		{name: "expunge", test: testExpunge},
		{name: "body", test: testBody},
		{name: "copy", opts: Options{MaxCopy: 4}, test: testCopy},
		{name: "move", test: testMove},
		{name: "move within a mailbox", test: testMoveWithin},
		{name: "replace", test: testReplace},
		{name: "replace without a warning", opts: Options{
			DefaultQuota: always(mailbox.QuotaLimits{Storage: 1000, Messages: 20}),
			QuotaPolicy:  always(mailbox.QuotaPolicy{Warnings: []int{80}}),
		}, test: testReplaceWarnings},

		{name: "page", test: testPage},
		{name: "page of headers", test: testPageHeaders},
		{name: "page of large rows", test: testPageSize},
		{name: "page is one snapshot", test: testPageSnapshot},
		{name: "snapshot", test: testSnapshot},
		{name: "recent", test: testRecent},
		{name: "changes since", test: testChangesSince},
		{name: "changes since, any history", test: testChangesRandom},
		{name: "expunge log retention", opts: Options{ExpungeRetention: time.Nanosecond}, test: testExpungeRetention},
		{name: "feed", test: testFeed},
		{name: "feed with writers", test: testFeedWriters},
		{name: "feed retention", opts: Options{FeedRetention: time.Nanosecond}, test: testFeedRetention},

		{name: "group lease", test: testGroupLease},
		{name: "group with many holders", test: testGroupHolders},
		{name: "group progress", test: testGroupProgress},
		{name: "group paused and removed", test: testGroupPause},
		{name: "dead letters", test: testDeadLetters},
		{name: "feed kept for a group", opts: Options{FeedRetention: time.Nanosecond}, test: testGroupKeepsEvents},
		{name: "group too far behind", opts: Options{
			FeedRetention:  time.Nanosecond,
			GroupRetention: time.Nanosecond,
		}, test: testGroupTooFarBehind},

		{name: "users", test: testUsers},
		{name: "update user", test: testUpdateUser},
		{name: "renew password", test: testRenewPassword},
		{name: "write users", test: testWriteUsers},
		{name: "write all users or none", test: testWriteNone},
		{name: "remove user", test: testRemoveUser},
		{name: "log out", test: testLogOut},
		{name: "if owner", test: testIfOwner},
		{name: "app passwords", test: testAppPasswords},
		{name: "user by account", test: testUserByAccount},
		{name: "user pages", test: testUserPages},
		{name: "search users", test: testSearchUsers},
		{name: "first name", test: testFirstName},
		{name: "removed users by name", opts: Options{RemovedRetention: time.Hour}, test: testRemovedNamed},
		{name: "rights for one user", test: testACLFor},
		{name: "user preconditions", test: testUserPreconditions},
		{name: "console logins", test: testConsoleLogins},
		{name: "last logins", opts: Options{RemovedRetention: time.Hour}, test: testLastLogins},
		{name: "rename user", test: testRenameUser},
		{name: "restore user", opts: Options{RemovedRetention: time.Hour}, test: testRestoreUser},
		{name: "retention of removed users", opts: Options{RemovedRetention: time.Nanosecond}, test: testRemovedRetention},
		{name: "quota", opts: Options{
			DefaultQuota: always(mailbox.QuotaLimits{Storage: 1000, Messages: 5}),
		}, test: testQuota},
		{name: "mailbox quota", opts: Options{
			DefaultQuota: always(mailbox.QuotaLimits{Storage: -1, Messages: -1, Mailboxes: 3}),
		}, test: testMailboxQuota},
		{name: "domain limits", opts: Options{
			DefaultQuota: always(mailbox.QuotaLimits{Storage: 1000, Messages: 5, Mailboxes: 3}),
		}, test: testDomainLimits},
		{name: "keep limit", test: testKeepLimit},
		{name: "shared quota", test: testSharedQuota},
		{name: "shared quota with writers", test: testSharedWriters},
		{name: "shared quota warnings", opts: Options{
			QuotaPolicy: always(mailbox.QuotaPolicy{Warnings: []int{80, 95}}),
		}, test: testSharedWarnings},
		{name: "room in the trash", opts: Options{
			DefaultQuota: always(mailbox.QuotaLimits{Storage: 1000, Messages: 5}),
			QuotaPolicy:  always(mailbox.QuotaPolicy{Trash: mailbox.QuotaUsage{Storage: 500, Messages: 2}}),
		}, test: testTrashRoom},
		{name: "grace for deliveries", opts: Options{
			DefaultQuota: always(mailbox.QuotaLimits{Storage: 1000, Messages: 5}),
			QuotaPolicy:  always(mailbox.QuotaPolicy{Grace: 100}),
		}, test: testGrace},
		{name: "quota warnings", opts: Options{
			DefaultQuota: always(mailbox.QuotaLimits{Storage: 1000, Messages: 20, Mailboxes: 5}),
			QuotaPolicy:  always(mailbox.QuotaPolicy{Warnings: []int{80, 95}}),
		}, test: testQuotaWarnings},
		{name: "quota", test: testKeywordQuota}, // of keywords
		{name: "quota with writers", test: testQuotaWriters},
		{name: "recount quota", test: testRecountQuota},

		{name: "keep deleted messages", opts: Options{DeletedRetention: time.Hour}, test: testKeep},
		{name: "keep a deleted mailbox", opts: Options{DeletedRetention: time.Hour}, test: testKeepMailbox},
		{name: "order of deleted mailboxes", opts: Options{DeletedRetention: time.Hour}, test: testKeptOrder},
		{name: "keep no drafts", opts: Options{DeletedRetention: time.Hour}, test: testKeepDrafts},
		{name: "retention of deleted messages", opts: Options{DeletedRetention: time.Nanosecond}, test: testDeletedRetention},
		{name: "limit of deleted messages", opts: Options{
			DeletedRetention: time.Hour,
			DefaultQuota:     always(mailbox.QuotaLimits{Storage: 1000, Messages: 20}),
		}, test: testKeptLimit},

		{name: "rights", opts: Options{RemovedRetention: time.Hour}, test: testACL},
		{name: "private seen", test: testPrivateSeen},

		{name: "writers", test: testWriters},
		{name: "refused writers", opts: Options{MaxKeywords: 3}, test: testRefusedWriters},
		{name: "cancelled", test: testCancelled},
		{name: "closed", test: testClosed},
		{name: "missing", test: testMissing},
		{name: "meter", test: testMeter},
		{name: "large mailbox", test: testLarge},
	} {
		t.Run(c.name, func(t *testing.T) {
			if why := without[c.name]; why != "" {
				t.Skip(why)
			}
			f := &fixture{T: t, ctx: t.Context(), without: without, watched: make(map[mailbox.ID]*watched)}
			f.told.line = make(map[mailbox.ID]uint64)
			c.opts.Publish = f.told.publish
			f.store = open(t, c.opts)
			c.test(f)
			f.verifyWatched()
			f.done = f.done || !events
			f.verify()
			f.verifyQuotas()
			f.verifyInventory()
		})
	}
}

// adding returns the FlagUpdate that adds one flag.
func adding(flag imap.Flag) mailstore.FlagUpdate {
	return mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags(flag)}
}

// A fixture is the store of one test, with the events that it published.
type fixture struct {
	*testing.T
	ctx   context.Context
	store mailstore.Store
	told  told
	users atomic.Int32
	mails atomic.Int32
	done  bool // verify does nothing: the store is closed, or its events are not checked

	without map[string]string // see RunWithout
	traits  mailstore.Traits  // of the first account; all accounts of a store under test are alike
	watched map[mailbox.ID]*watched
	// credentials are those of the accounts on another server. ctx names the first one.
	credentials map[mailbox.AccountID]mailbox.Credential
}

// must fails the test on an error.
func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// kind checks the kind of an error.
func (f *fixture) kind(err error, want mailbox.Kind) {
	f.Helper()
	if err == nil {
		f.Errorf("no error, want one of kind %q", want)
	} else if got := mailbox.KindOf(err); got != want {
		f.Errorf("error of kind %q, want %q: %v", got, want, err)
	}
}

// account adds a user and returns the account.
func (f *fixture) account() mailbox.AccountID {
	f.Helper()
	u, err := f.store.AddUser(f.ctx, mailbox.User{Name: fmt.Sprint("user", f.users.Add(1))}, nil)
	f.must(err)
	if remote, ok := f.store.(Remote); ok {
		f.logIn(u.Account, remote.CredentialOf(u.Account))
	}
	return u.Account
}

// inbox adds a user and returns the account and its INBOX.
func (f *fixture) inbox() (mailbox.AccountID, mailbox.ID) {
	f.Helper()
	a := f.account()
	return a, f.lookup(a, mailbox.Inbox).ID
}

func (f *fixture) lookup(a mailbox.AccountID, name string) mailstore.Info {
	f.Helper()
	i, err := f.store.Lookup(f.as(a), a, name)
	f.must(err)
	f.watch(i)
	return i
}

func (f *fixture) create(a mailbox.AccountID, name string, use ...imap.MailboxAttr) mailstore.Info {
	f.Helper()
	i, err := f.store.Create(f.as(a), a, name, use)
	f.must(err)
	f.watch(i)
	return i
}

// names lists an account's mailboxes, and in parentheses subscribed names without a mailbox.
func (f *fixture) names(a mailbox.AccountID) (names []string) {
	f.Helper()
	list, err := f.store.List(f.as(a), a)
	f.must(err)
	for _, i := range list {
		if i.ID.IsZero() {
			names = append(names, "("+i.Name+")")
		} else {
			names = append(names, i.Name)
		}
	}
	return names
}

// mail returns a message of size bytes with a unique Message-ID.
func (f *fixture) mail(size int) []byte {
	b := fmt.Appendf(nil, "Message-ID: <%d@example.org>\r\nSubject: test\r\n\r\n", f.mails.Add(1))
	if len(b) > size {
		b = b[:size]
	}
	return append(b, bytes.Repeat([]byte{'x'}, size-len(b))...)
}

func (f *fixture) receive(mail []byte) mailstore.Draft {
	f.Helper()
	d, err := f.store.Receive(f.ctx, bytes.NewReader(mail), 1<<30)
	f.must(err)
	return d
}

// add appends one message of 100 bytes.
func (f *fixture) add(box mailbox.ID, flags ...imap.Flag) imap.UID {
	f.Helper()
	return f.addMail(box, f.mail(100), flags...)
}

func (f *fixture) addMail(box mailbox.ID, mail []byte, flags ...imap.Flag) imap.UID {
	f.Helper()
	d := f.receive(mail)
	defer d.Discard()
	a, err := f.store.Append(f.in(box), box, []mailstore.Incoming{{Draft: d, Flags: mailbox.NewFlags(flags...)}})
	f.must(err)
	f.effect(box, a.Change)
	nums, _ := a.New().Nums()
	if len(nums) != 1 {
		f.Fatalf("append of one message added %v", a.New())
	}
	return nums[0]
}

// fill appends n messages.
func (f *fixture) fill(box mailbox.ID, n int) {
	f.Helper()
	for range n {
		f.add(box)
	}
}

func (f *fixture) flag(box mailbox.ID, uids imap.UIDSet, op imap.StoreFlagsOp, flags ...imap.Flag) mailstore.Flagged {
	f.Helper()
	r, err := f.store.UpdateFlags(f.in(box), box, uids, mailstore.FlagUpdate{Op: op, Flags: mailbox.NewFlags(flags...)})
	f.must(err)
	r.Change = f.effect(box, r.Change)
	return r
}

// expunge marks messages as deleted and removes them.
func (f *fixture) expunge(box mailbox.ID, uids imap.UIDSet) *mailbox.Change {
	f.Helper()
	f.flag(box, uids, imap.StoreFlagsAdd, imap.FlagDeleted)
	c, err := f.store.Expunge(f.in(box), box, uids)
	f.must(err)
	return f.effect(box, c)
}

func (f *fixture) snapshot(box mailbox.ID) *mailstore.Snapshot {
	f.Helper()
	s, err := f.store.Snapshot(f.in(box), box)
	f.must(err)
	return s
}

// unchanged compares a mailbox with an earlier snapshot.
func (f *fixture) unchanged(what string, box mailbox.ID, before mailstore.Snapshot) {
	f.Helper()
	after := f.snapshot(box)
	if f.traits.Backend != nil {
		before.RecentFrom = after.RecentFrom // any connection may have selected the mailbox
	}
	f.equal(what, *after, before)
}

// rows reads all messages of a mailbox.
func (f *fixture) rows(box mailbox.ID, fields mailstore.Fields) []mailstore.Row {
	f.Helper()
	var p mailstore.Page
	f.readPage(box, span(1, maxUID), fields, 1<<20, &p)
	return p.Rows
}

func (f *fixture) body(box mailbox.ID, uid imap.UID) []byte {
	f.Helper()
	b, err := f.open(box, uid)
	f.must(err)
	defer b.Close()
	got, err := io.ReadAll(io.NewSectionReader(b, 0, b.Size()))
	f.must(err)
	return got
}

// quota returns an account's limits, and the usage of its mail without the number of mailboxes.
func (f *fixture) quota(a mailbox.AccountID) mailbox.Quota {
	f.Helper()
	q, err := f.store.Quota(f.ctx, a)
	f.must(err)
	q.Usage.Mailboxes = 0
	return q
}

const maxUID = imap.UID(1<<32 - 1)

func span(from, to imap.UID) imap.UIDSet { return imap.UIDSet{{Start: from, Stop: to}} }

// equal compares the printed forms of two values, so nil equals empty.
func (f *fixture) equal(what string, got, want any) {
	f.Helper()
	if g, w := fmt.Sprint(got), fmt.Sprint(want); g != w {
		f.Errorf("%s: %s, want %s", what, g, w)
	}
}

// A Maintainer is a store whose periodic maintenance a test can run. Each built-in store is one.
type Maintainer interface {
	// Maintain deletes data whose retention is over.
	Maintain(ctx context.Context) error
}

func maintain(ctx context.Context, s mailstore.Store) error { return s.(Maintainer).Maintain(ctx) }
