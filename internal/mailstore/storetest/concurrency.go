package storetest

import (
	"bytes"
	"context"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

func newReader(b []byte) io.Reader { return bytes.NewReader(b) }

// testWriters makes all kinds of changes to the same mailboxes from many goroutines. As in every
// test, verify compares the result with the published events.
func testWriters(f *fixture) {
	a, inbox := f.inbox()
	boxes := []mailbox.ID{inbox, f.create(a, "x").ID, f.create(a, "y").ID}
	var wg sync.WaitGroup
	for w := range 12 {
		wg.Go(func() {
			for i := range 30 {
				box, other := boxes[(w+i)%3], boxes[(w+i+1)%3]
				uids := span(imap.UID(i+1), imap.UID(i+3))
				var err error
				switch (w + i) % 6 {
				case 0, 1, 2:
					var d mailstore.Draft
					if d, err = f.store.Receive(f.ctx, newReader(f.mail(150)), 1000); err == nil {
						_, err = f.store.Append(f.ctx, box, []mailstore.Incoming{{Draft: d, Flags: mailbox.NewFlags(imap.FlagDeleted)}})
						d.Discard()
					}
				case 3:
					_, err = f.store.UpdateFlags(f.ctx, box, uids, adding(imap.FlagSeen))
				case 4:
					_, err = f.store.Expunge(f.ctx, box, uids)
				case 5:
					_, err = f.store.Move(f.ctx, box, other, uids)
				}
				if err != nil && !f.overtaken(err) {
					f.Error(err)
				}
			}
		})
	}
	wg.Wait()
	f.recount(a)
}

// overtaken reports whether another server has refused to copy messages because another client has
// just removed some of them (RFC 2180 §4.4).
func (f *fixture) overtaken(err error) bool {
	return f.traits.Backend != nil && mailbox.KindOf(err) == mailbox.Expunged
}

// testCancelled ends contexts before and during calls. A refused append must have stored nothing.
// If the outcome of an append is unknown, its message may be there or not.
func testCancelled(f *fixture) {
	_, inbox := f.inbox()
	ctx, cancel := context.WithCancel(f.ctx)
	cancel()
	d := f.receive(f.mail(100))
	defer d.Discard()
	_, err := f.store.Append(ctx, inbox, []mailstore.Incoming{{Draft: d}})
	if k := mailbox.KindOf(err); k != mailbox.Unavailable && k != mailbox.Unknown {
		f.Errorf("append with an ended context: %v", err)
	}
	if _, err = f.store.Snapshot(ctx, inbox); err != nil || f.can(mailstore.ModSeqs) { // otherwise it is in memory
		f.kind(err, mailbox.Unavailable)
	}
	_, err = f.store.Receive(ctx, newReader(f.mail(100)), 1000)
	f.kind(err, mailbox.Unavailable)

	var wg sync.WaitGroup
	var mu sync.Mutex
	sure, perhaps := 0, 0
	for i := range 64 {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(f.ctx, time.Duration(i)*50*time.Microsecond)
			defer cancel()
			_, err := f.store.Append(ctx, inbox, []mailstore.Incoming{{Draft: d}})
			mu.Lock()
			defer mu.Unlock()
			switch mailbox.KindOf(err) {
			case mailbox.Unknown:
				perhaps++
			case mailbox.Unavailable:
			default:
				if err != nil {
					f.Error(err)
				}
				sure++
			}
		})
	}
	wg.Wait()
	if perhaps > 0 {
		// Another server may store an abandoned message at any later time, so its mailbox has no final
		// state to compare.
		defer f.unwatch(inbox)
	}
	f.add(inbox) // in the built-in store, this waits for all earlier appends
	if n := int(f.snapshot(inbox).Counts.Messages); n < sure+1 || n > sure+perhaps+2 {
		f.Errorf("%d messages are stored; %d appends were acknowledged, and the outcome of %d is unknown", n, sure, perhaps)
	}
}

func testClosed(f *fixture) {
	_, inbox := f.inbox()
	d := f.receive(f.mail(100))
	var wg sync.WaitGroup
	for range 16 {
		wg.Go(func() {
			for {
				if _, err := f.store.Append(f.ctx, inbox, []mailstore.Incoming{{Draft: d}}); err != nil {
					if f.traits.Backend == nil || mailbox.KindOf(err) != mailbox.Unknown { // the server's answer may be lost
						f.kind(err, mailbox.Unavailable)
					}
					return
				}
			}
		})
	}
	f.must(f.store.Ready(f.ctx))
	f.must(f.store.Close())
	wg.Wait()
	f.done = true
	f.kind(f.store.Ready(f.ctx), mailbox.Unavailable)
	_, err := f.store.Snapshot(f.ctx, inbox)
	f.kind(err, mailbox.Unavailable)
	_, err = f.store.Expunge(f.ctx, inbox, span(1, 1))
	f.kind(err, mailbox.Unavailable)
	f.must(f.store.Close())
}

// testMissing calls every method with mailboxes and accounts that do not exist. The errors are of
// kind NonExistent, and no event is published. On another server, an unknown account is one whose
// login has ended, which is a temporary error.
func testMissing(f *fixture) {
	f.account()
	before := f.told.count()
	box, a := mailbox.NewID(), mailbox.NewAccountID()
	takeAccount := []string{"List", "Lookup", "Create", "Delete", "Rename", "Subscribe", "Quota"}
	d := f.receive(f.mail(100))
	defer d.Discard()
	for name, call := range map[string]func() error{
		"List":         func() error { _, err := f.store.List(f.ctx, a); return err },
		"Lookup":       func() error { _, err := f.store.Lookup(f.ctx, a, "INBOX"); return err },
		"Create":       func() error { _, err := f.store.Create(f.ctx, a, "x", nil); return err },
		"Delete":       func() error { return f.store.Delete(f.ctx, a, "x") },
		"Rename":       func() error { return f.store.Rename(f.ctx, a, "x", "y") },
		"Subscribe":    func() error { return f.store.Subscribe(f.ctx, a, "x", true) },
		"Snapshot":     func() error { _, err := f.store.Snapshot(f.ctx, box); return err },
		"ChangesSince": func() error { _, _, err := f.store.ChangesSince(f.ctx, box, 1); return err },
		"ClaimRecent":  func() error { _, err := f.store.ClaimRecent(f.ctx, box, 5); return err },
		"Append": func() error {
			_, err := f.store.Append(f.ctx, box, []mailstore.Incoming{{Draft: d}})
			return err
		},
		"UpdateFlags": func() error {
			_, err := f.store.UpdateFlags(f.ctx, box, span(1, 2), mailstore.FlagUpdate{})
			return err
		},
		"Expunge":      func() error { _, err := f.store.Expunge(f.ctx, box, span(1, 2)); return err },
		"Copy":         func() error { _, err := f.store.Copy(f.ctx, box, box, span(1, 2)); return err },
		"Move":         func() error { _, err := f.store.Move(f.ctx, box, box, span(1, 2)); return err },
		"Page":         func() error { return f.store.Page(f.ctx, box, span(1, 2), 0, 10, new(mailstore.Page)) },
		"Quota":        func() error { _, err := f.store.Quota(f.ctx, a); return err },
		"SetQuota":     func() error { return f.store.SetQuota(f.ctx, a, nil) },
		"RecountQuota": func() error { _, _, err := f.store.RecountQuota(f.ctx, a, false); return err },
	} {
		want := mailbox.NonExistent
		if f.traits.OnUpstream() && slices.Contains(takeAccount, name) {
			want = mailbox.Unavailable
		}
		if err := call(); mailbox.KindOf(err) != want {
			f.Errorf("%s with a missing mailbox or account: %v", name, err)
		}
	}
	f.events(before)
}

// testLarge adds, changes, copies, moves and removes messages of a mailbox with 20,000 messages. The
// results, the changes and the usage must be right.
func testLarge(f *fixture) {
	const n = 20_000
	at := func(percent int) imap.UID { return imap.UID(n / 100 * percent) }
	a, inbox := f.inbox()
	f.need(mailstore.MultiAppend)
	d := f.receive(f.mail(100))
	defer d.Discard()
	list := make([]mailstore.Incoming, n/10)
	for i := range list {
		list[i].Draft = d
	}
	for range 10 {
		_, err := f.store.Append(f.ctx, inbox, list)
		f.must(err)
	}
	s := f.snapshot(inbox)
	f.equal("uids", s.UIDs, span(1, at(100)))
	f.equal("counts", s.Counts, mailbox.Counts{Messages: uint32(n), Unseen: uint32(n), Size: int64(n) * 100, UIDNext: at(100) + 1})
	since := s.ModSeq
	f.flag(inbox, span(at(50)+1, at(51)), imap.StoreFlagsAdd, imap.FlagSeen)
	f.expunge(inbox, span(at(70)+1, at(71)))
	other := f.create(a, "other").ID
	out, err := f.store.Copy(f.ctx, inbox, other, span(1, at(20)))
	f.must(err)
	f.equal("copied", out.Dest, span(1, at(20)))
	out, err = f.store.Move(f.ctx, inbox, other, span(at(90)+1, at(100)))
	f.must(err)
	f.equal("moved", out.Dest, span(at(20)+1, at(30)))
	c, ok, err := f.store.ChangesSince(f.ctx, inbox, since)
	f.must(err)
	gone := imap.UIDSet{{Start: at(70) + 1, Stop: at(71)}, {Start: at(90) + 1, Stop: at(100)}}
	if !ok || c.Expunged.String() != gone.String() || size(c.Flags[0].UIDs) != n/100 {
		f.Errorf("changes: %v %v", ok, c)
	}
	var p mailstore.Page
	f.readPage(inbox, span(at(90)-100, maxUID), mailstore.FieldSize, 500, &p)
	f.equal("last page", []any{len(p.Rows), p.More}, []any{101, false})
	left, copies := int64(n/100*89), int64(n/100*30)
	f.usage(a, mailbox.QuotaUsage{Storage: (left + copies) * 100, Messages: left + copies})
	f.must(f.store.Delete(f.ctx, a, "other"))
	f.usage(a, mailbox.QuotaUsage{Storage: left * 100, Messages: left})
}
