package sqlite

import (
	"encoding/binary"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/mailbox"
)

// After each kind of change, Lookup returns the same as List, which always reads the database.
func TestLookupAfterChanges(t *testing.T) {
	t.Parallel()
	s, ctx := open(t, Options{RemovedRetention: time.Hour}), t.Context()
	user, inbox := account(t, s, "ada")
	id := func(name string) mailbox.ID {
		t.Helper()
		b, err := s.Lookup(ctx, user, name)
		if err != nil {
			t.Fatal(err)
		}
		return b.ID
	}
	all := imap.UIDSet{{Start: 1, Stop: maxUID}}
	flag := func(flags mailbox.SystemFlags) error {
		_, err := s.UpdateFlags(ctx, inbox, all, mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.Flags{System: flags}})
		return err
	}
	compare := func(after string) {
		t.Helper()
		list, err := s.List(ctx, user)
		if err != nil {
			t.Fatal(err)
		}
		for _, want := range list {
			for range 2 { // the second result was kept
				got, err := s.Lookup(ctx, user, want.Name)
				if want.ID.IsZero() {
					if mailbox.KindOf(err) != mailbox.NonExistent {
						t.Errorf("after %s: %s: %v, want no such mailbox", after, want.Name, err)
					}
				} else if fmt.Sprint(got) != fmt.Sprint(want) || err != nil {
					t.Errorf("after %s:\n%+v, %v, want\n%+v", after, got, err, want)
				}
			}
		}
	}
	for _, step := range []struct {
		name string
		do   func() error
	}{
		{"CREATE", func() error { _, err := s.Create(ctx, user, "a", nil); return err }},
		{"APPEND", func() error { add(t, s, inbox, mail(1, 500)); add(t, s, inbox, mail(2, 500)); return nil }},
		{"claiming recent messages", func() error { _, err := s.ClaimRecent(ctx, inbox, 2); return err }},
		{"STORE", func() error { return flag(mailbox.Seen) }},
		{"COPY", func() error { _, err := s.Copy(ctx, inbox, id("a"), all); return err }},
		{"MOVE", func() error { _, err := s.Move(ctx, inbox, id("a"), imap.UIDSet{{Start: 1, Stop: 1}}); return err }},
		{"STORE of \\Deleted", func() error { return flag(mailbox.Deleted) }},
		{"EXPUNGE", func() error { _, err := s.Expunge(ctx, inbox, all); return err }},
		{"RENAME", func() error { return s.Rename(ctx, user, "a", "b") }},
		{"SUBSCRIBE", func() error { return s.Subscribe(ctx, user, "b", true) }},
		{"a new special use", func() error { return s.SetSpecialUse(ctx, id("b"), []imap.MailboxAttr{imap.MailboxAttrSent}) }},
		{"a private \\Seen", func() error { return s.SetPrivateSeen(ctx, id("b"), true) }},
		{"RENAME of INBOX", func() error { add(t, s, inbox, mail(3, 500)); return s.Rename(ctx, user, mailbox.Inbox, "c") }},
		{"DELETE", func() error { return s.Delete(ctx, user, "b") }},
		{"CREATE of a former name", func() error { _, err := s.Create(ctx, user, "b", nil); return err }},
		{"adopting UIDs", func() error { return s.AdoptUIDs(ctx, id("b"), 7, 5) }},
		{"adopting a UIDNEXT", func() error { return s.AdoptUIDs(ctx, id("b"), 7, 9) }},
	} {
		compare("the step before " + step.name)
		if err := step.do(); err != nil {
			t.Fatalf("%s: %v", step.name, err)
		}
		compare(step.name)
	}
	if err := s.RemoveUser(ctx, named.Account(ctx, s, "ada"), nil); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Lookup(ctx, user, mailbox.Inbox); mailbox.KindOf(err) != mailbox.NonExistent {
		t.Errorf("the mailbox of a removed user: %v", err)
	}
	if _, err := s.RestoreUser(ctx, user, "ada"); err != nil {
		t.Fatal(err)
	}
	compare("restoring the user")
}

// Lookup never returns an older state than an earlier read, even before the change is published.
func TestLookupWhileChanging(t *testing.T) {
	t.Parallel()
	s, ctx := open(t, Options{}), t.Context()
	user, inbox := account(t, s, "ada")
	add(t, s, inbox, mail(1, 500))
	var stop atomic.Bool
	ended := make(chan error, 1)
	go func() {
		defer stop.Store(true)
		for i := range 300 {
			op := []imap.StoreFlagsOp{imap.StoreFlagsAdd, imap.StoreFlagsDel}[i%2]
			if _, err := s.UpdateFlags(ctx, inbox, imap.UIDSet{{Start: 1, Stop: 1}}, mailstore.FlagUpdate{Op: op, Flags: mailbox.Flags{System: mailbox.Seen}}); err != nil {
				ended <- err
				return
			}
		}
		ended <- nil
	}()
	var p mailstore.Page
	for last := false; !last; {
		last = stop.Load()
		if err := s.Page(ctx, inbox, imap.UIDSet{{Start: 1, Stop: 1}}, mailstore.FieldFlags, 1, &p); err != nil {
			t.Error(err)
			break
		}
		if b, err := s.Lookup(ctx, user, mailbox.Inbox); err != nil || b.ModSeq < p.ModSeq {
			t.Errorf("ModSeq %d, %v; an earlier read has returned %d", b.ModSeq, err, p.ModSeq)
			break
		}
	}
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// fakeInfo returns a mailbox of account n.
func fakeInfo(n int) mailstore.Info {
	info := mailstore.Info{Name: "a", ModSeq: 5}
	binary.BigEndian.PutUint32(info.Account[:], uint32(n))
	binary.BigEndian.PutUint32(info.ID[:], uint32(n))
	return info
}

func TestLookupsMemory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newLookups(100 * lookupBytes)
		for n := range 1000 {
			info := fakeInfo(n)
			_, version, _ := l.find(info.Account, info.Name)
			l.keep(info, version)
			if _, _, ok := l.find(info.Account, info.Name); !ok {
				t.Fatalf("result %d was not kept", n)
			}
		}
		size := func() int {
			l.mu.Lock()
			defer l.mu.Unlock()
			return len(l.young) + len(l.old)
		}
		if n := size(); n < 50 || n > 100 {
			t.Errorf("%d results are kept, want 50 to 100", n)
		}
		time.Sleep(3 * lookupsLife)
		if n := size(); n > 0 {
			t.Errorf("%d unused results are kept", n)
		}
	})
}

// A result that was read before a change is not kept, whether the change is published or has
// failed.
func TestLookupsOutdated(t *testing.T) {
	t.Parallel()
	l, info := newLookups(1<<20), fakeInfo(1)
	kept := func() bool { _, _, ok := l.find(info.Account, info.Name); return ok }
	change := func(to mailbox.ModSeq) *mailbox.Change {
		return &mailbox.Change{Account: info.Account, Mailbox: info.ID, Prev: to - 1, ModSeq: to, Counts: mailbox.Counts{Messages: uint32(to)}}
	}
	_, version, _ := l.find(info.Account, info.Name)
	commit := func(c *mailbox.Change) {
		l.begin(c.Account)
		started := l.started()
		l.published([]mailbox.Event{mailbox.ChangeEvent(c)})
		l.end(started)
	}
	l.begin(info.Account) // this change fails
	l.keep(info, version)
	if kept() {
		t.Error("kept a result while the mailbox was changing")
	}
	commit(change(6))
	l.keep(info, version)
	if kept() {
		t.Error("kept a result from before a change")
	}
	_, version, _ = l.find(info.Account, info.Name)
	info.ModSeq = 6
	l.keep(info, version)
	if !kept() {
		t.Error("a failed change still prevents keeping results")
	}
	commit(change(7))
	if got, _, ok := l.find(info.Account, info.Name); !ok || got.ModSeq != 7 || got.Counts.Messages != 7 {
		t.Errorf("after a change: %+v, %v", got, ok)
	}
	started := l.started()
	l.begin(info.Account)
	l.end(started)
	if kept() {
		t.Error("returned a kept result, although a later commit is changing the mailbox")
	}
	l.end(l.started())
	l.clear()
	if kept() {
		t.Error("kept a result after clear")
	}
}
