package storetest

import (
	"bytes"
	"context"
	"crypto/rand"
	"slices"
	"strings"
	"sync"

	"github.com/emersion/go-imap/v2"
	"pgregory.net/rapid"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

func testPage(f *fixture) {
	_, inbox := f.inbox()
	f.fill(inbox, 10)
	f.expunge(inbox, span(4, 5))
	var p mailstore.Page
	page := func(uids imap.UIDSet, limit int, more bool, want ...imap.UID) {
		f.Helper()
		f.readPage(inbox, uids, mailstore.FieldEnvelope|mailstore.FieldFlags, limit, &p)
		var got []imap.UID
		for _, r := range p.Rows {
			got = append(got, r.UID)
			if len(r.Envelope) == 0 {
				f.Errorf("%d has no envelope", r.UID)
			}
		}
		if !slices.Equal(got, want) || p.More != more {
			f.Errorf("page of %v: messages %v and More %v, want %v and %v", uids, got, p.More, want, more)
		}
		if len(uids) > 0 || f.traits.Backend == nil { // no server is asked for nothing
			f.equal("modseq", p.ModSeq, f.snapshot(inbox).ModSeq)
		}
	}
	all := []imap.UID{1, 2, 3, 6, 7, 8, 9, 10}
	page(span(1, maxUID), 100, false, all...)
	page(span(1, maxUID), 8, false, all...)
	page(span(1, maxUID), 7, true, all[:7]...)
	page(imap.UIDSetNum(2, 4, 6, 8), 2, true, 2, 6)
	page(imap.UIDSetNum(2, 6, 11), 2, false, 2, 6)
	page(span(4, 5), 10, false)
	page(nil, 10, false)
	page(imap.UIDSet{{Start: 1, Stop: 1}, {Start: 3, Stop: 7}, {Start: 10, Stop: 20}}, 5, false, 1, 3, 6, 7, 10)
	// Fields that were not requested are empty, although the memory is reused.
	f.readPage(inbox, span(1, 3), mailstore.FieldBody|mailstore.FieldStructure, 5, &p)
	for _, r := range p.Rows {
		if body := f.body(inbox, r.UID); len(r.Body) > 0 && !bytes.Equal(r.Body, body) {
			f.Errorf("%d has the body %q, want %q", r.UID, r.Body, body)
		}
	}
	f.readPage(inbox, span(1, 1), 0, 5, &p)
	if r := p.Rows[0]; len(r.Envelope)+len(r.Structure)+len(r.Preview)+len(r.Body) > 0 || r.Size != 0 || r.UID != 1 || r.ModSeq == 0 {
		f.Errorf("row for which no fields were requested: %+v", r)
	}
}

// testPageHeaders: a store gives each row its own header, whatever the size of the message, or no row.
func testPageHeaders(f *fixture) {
	_, inbox := f.inbox()
	var want []string
	for i, lines := range []int{1, 20_000, 500, 20_000, 100} {
		header := "Subject: " + strings.Repeat("long ", i) + "\r\n\r\n"
		f.addMail(inbox, []byte(header+strings.Repeat("A line.\r\n", lines)))
		want = append(want, header)
	}
	long := "X-Report:"
	for range 900 { // it cannot be compressed
		long += " " + rand.Text() + "\r\n"
	}
	for _, header := range []string{long + "\r\n", "To: a\r\n\r\n", "To: b\r\n" + long + "\r\n"} {
		f.addMail(inbox, []byte(header+"A line.\r\n"))
		want = append(want, header)
	}
	var got []string
	for _, r := range f.rows(inbox, mailstore.FieldHeader|mailstore.FieldStructure) {
		if len(r.Header) > 0 {
			got = append(got, string(r.Header))
		}
	}
	if got != nil {
		f.equal("headers", got, want)
	}
}

// testPageSize checks that a page ends at about PageSize bytes: the structure of one message can
// take megabytes.
func testPageSize(f *fixture) {
	_, inbox := f.inbox()
	const size, n = 200 << 10, 12 // more than two pages
	mail := "Subject: " + strings.Repeat("long ", size/5) + "\r\n\r\nHello\r\n"
	for range n {
		f.addMail(inbox, []byte(mail))
	}
	for _, uids := range []imap.UIDSet{span(1, n), imap.UIDSetNum(1, 2, 3, 5, 6, 7, 9, 10, 11)} {
		var got imap.UIDSet
		for from := imap.UID(1); ; {
			var p mailstore.Page
			f.readPage(inbox, uidset.Intersect(uids, span(from, n)), mailstore.FieldEnvelope, 100, &p)
			bytes := 0
			for _, r := range p.Rows {
				bytes += len(r.Envelope)
				got.AddNum(r.UID)
			}
			if len(p.Rows) == 0 || bytes < size*len(p.Rows) || bytes >= mailstore.PageSize+2*size {
				f.Fatalf("%d rows of %d bytes", len(p.Rows), bytes)
			}
			if !p.More {
				break
			}
			from = p.Rows[len(p.Rows)-1].UID + 1
		}
		if !slices.Equal(got, uids) {
			f.Errorf("pages of %v have %v", uids, got)
		}
	}
}

// testPageSnapshot reads pages while flags change: each page must show the mailbox at the page's
// ModSeq.
func testPageSnapshot(f *fixture) {
	_, inbox := f.inbox()
	f.fill(inbox, 50)
	ctx, stop := context.WithCancel(f.ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		defer stop()
		op := imap.StoreFlagsAdd
		for range 100 { // all messages always have equal flags
			update := mailstore.FlagUpdate{Op: op, Flags: mailbox.NewFlags(imap.FlagSeen)}
			if _, err := f.store.UpdateFlags(f.ctx, inbox, span(1, 50), update); err != nil {
				f.Error(err)
				return
			}
			op = imap.StoreFlagsAdd + imap.StoreFlagsDel - op
		}
	})
	var p mailstore.Page
	for ctx.Err() == nil {
		if err := f.store.Page(f.ctx, inbox, span(1, maxUID), mailstore.FieldFlags, 100, &p); err != nil {
			f.Error(err)
			break
		}
		for _, r := range p.Rows {
			if r.Flags != p.Rows[0].Flags || r.ModSeq > p.ModSeq || r.ModSeq != p.Rows[0].ModSeq && p.ModSeq > 51 {
				f.Errorf("page at ModSeq %d: message %d has the flags %v since ModSeq %d, the first message has %v since ModSeq %d",
					p.ModSeq, r.UID, r.Flags, r.ModSeq, p.Rows[0].Flags, p.Rows[0].ModSeq)
				stop()
			}
		}
	}
	wg.Wait()
}

func testSnapshot(f *fixture) {
	a, inbox := f.inbox()
	f.add(inbox, imap.FlagSeen)
	f.add(inbox, imap.FlagSeen, "k2")
	f.fill(inbox, 3)
	f.flag(inbox, span(5, 5), imap.StoreFlagsAdd, "k1")
	f.expunge(inbox, span(3, 3))
	s := f.snapshot(inbox)
	f.equal("uids", s.UIDs, "1:2,4:5")
	f.equal("keywords", s.Keywords, []string{"k2", "k1"})
	f.equal("first unseen", s.FirstUnseen, 4)
	if s.Line == 0 || s.Floor >= s.ModSeq {
		f.Errorf("line %d, floor %d, modseq %d", s.Line, s.Floor, s.ModSeq)
	}
	info := f.lookup(a, mailbox.Inbox)
	if !f.can(mailstore.ModSeqs) {
		info.ModSeq = s.ModSeq // the store's own numbers are only for trackers
	}
	if f.traits.OnUpstream() && f.traits.Backend.Capabilities().Has(imap.CapStatusSize) { // Lookup does not request the size
		var err error
		info.Counts.Size, err = f.traits.Backend.Size(f.ctx, inbox)
		f.must(err)
	}
	f.equal("info", s.Info, info)
	f.flag(inbox, span(1, 9), imap.StoreFlagsAdd, imap.FlagSeen)
	f.equal("first unseen", f.snapshot(inbox).FirstUnseen, 0)
}

func testRecent(f *fixture) {
	_, inbox := f.inbox()
	f.fill(inbox, 3)
	n, before := f.told.count(), f.snapshot(inbox)
	claim := func(upTo, want imap.UID) {
		f.Helper()
		got, err := f.store.ClaimRecent(f.ctx, inbox, upTo)
		f.must(err)
		f.equal("recent from", got, want)
	}
	f.equal("recent from", before.RecentFrom, 1)
	claim(1, 1)
	claim(4, 1)
	claim(4, 4)
	claim(2, 4)
	f.fill(inbox, 2)
	f.equal("recent from", f.snapshot(inbox).RecentFrom, 4)
	claim(6, 4)
	f.events(n, "changed +1 -0", "changed +1 -0") // claiming is no change
	// Of many concurrent callers, exactly one claims each message.
	f.fill(inbox, 1)
	var wg sync.WaitGroup
	won := make(chan imap.UID, 16)
	for range 16 {
		wg.Go(func() {
			if first, err := f.store.ClaimRecent(f.ctx, inbox, 7); err != nil {
				f.Error(err)
			} else if first < 7 {
				won <- first
			}
		})
	}
	wg.Wait()
	close(won)
	if len(won) != 1 {
		f.Errorf("%d callers claimed the same message, want 1", len(won))
	}
}

func testChangesSince(f *fixture) {
	_, inbox := f.inbox()
	f.fill(inbox, 3)
	at := f.snapshot(inbox).ModSeq
	f.flag(inbox, span(2, 2), imap.StoreFlagsAdd, imap.FlagSeen)
	f.add(inbox, "k")                            // UID 4
	f.expunge(inbox, span(1, 1))                 // this message existed before
	f.expunge(inbox, span(f.add(inbox), maxUID)) // UID 5: added and expunged
	f.expunge(inbox, span(4, 4))                 // added and expunged

	c, ok, err := f.store.ChangesSince(f.ctx, inbox, at)
	f.must(err)
	s := f.snapshot(inbox)
	if !ok || c.Prev != at || c.ModSeq != s.ModSeq || c.Line != s.Line || c.Truncated || c.Counts != s.Counts {
		f.Fatalf("changes since %d: %+v", at, c)
	}
	if f.traits.Backend != nil { // QRESYNC does not tell new messages from changed ones
		c.Added = uidset.Subtract(c.Added, span(2, 2))
	}
	f.equal("added", c.Added, "")
	f.equal("expunged", c.Expunged, "1,4:5")
	f.equal("flags", c.Flags, []mailbox.FlagChange{{UIDs: span(2, 2), Flags: mailbox.NewFlags(imap.FlagSeen)}})

	c, ok, err = f.store.ChangesSince(f.ctx, inbox, s.ModSeq)
	f.must(err)
	if !ok || c.Prev != s.ModSeq || c.ModSeq != s.ModSeq || len(c.Added)+len(c.Flags)+len(c.Expunged) > 0 {
		f.Errorf("nothing since: %+v", c)
	}
	if c, ok, err := f.store.ChangesSince(f.ctx, inbox, s.ModSeq+1); ok || err != nil {
		f.Errorf("changes since a future ModSeq: %+v, %v", c, err)
	}
}

// testChangesRandom makes random changes. If the result of ChangesSince is applied to an earlier
// state of the mailbox, it must give the current state.
func testChangesRandom(f *fixture) {
	a, _ := f.inbox()
	round := 0
	rapid.Check(f.T, func(t *rapid.T) {
		round++
		name := string(rune('a' + round%26))
		for range round / 26 {
			name += "x"
		}
		box, other := f.create(a, name).ID, f.create(a, name+"-other").ID
		defer f.unwatch(box)
		f.unwatch(other)
		past := map[mailbox.ModSeq]map[imap.UID]mailbox.Flags{}
		note := func() mailbox.ModSeq {
			state := make(map[imap.UID]mailbox.Flags)
			var p mailstore.Page
			f.readPage(box, span(1, maxUID), mailstore.FieldFlags, 1000, &p)
			for _, r := range p.Rows {
				state[r.UID] = r.Flags
			}
			past[p.ModSeq] = state
			return p.ModSeq
		}
		note()
		for range rapid.IntRange(1, 12).Draw(t, "steps") {
			from := imap.UID(rapid.IntRange(1, 10).Draw(t, "from"))
			uids := span(from, from+imap.UID(rapid.IntRange(0, 3).Draw(t, "more")))
			switch rapid.SampledFrom([]string{"add", "add", "flag", "expunge", "move", "copy"}).Draw(t, "op") {
			case "add":
				f.add(box)
			case "flag":
				op := rapid.SampledFrom([]imap.StoreFlagsOp{imap.StoreFlagsAdd, imap.StoreFlagsDel}).Draw(t, "how")
				f.flag(box, uids, op, imap.FlagSeen)
			case "expunge":
				f.expunge(box, uids)
			case "move":
				f.transfer(f.store.Move, box, other, uids)
			case "copy":
				f.transfer(f.store.Copy, box, box, uids)
			}
			note()
		}
		now := note()
		for since, state := range past {
			c, ok, err := f.store.ChangesSince(f.ctx, box, since)
			if err != nil || !ok {
				t.Fatalf("since %d: %v %v", since, ok, err)
			}
			m := &model{flags: state}
			m.apply(c)
			if c.ModSeq != now || len(m.flags) != len(past[now]) {
				t.Fatalf("since %d: %d messages, want %d", since, len(m.flags), len(past[now]))
			}
			for uid, flags := range past[now] {
				if got, ok := m.flags[uid]; !ok || got != flags {
					t.Fatalf("since %d: %d has %v, want %v", since, uid, got, flags)
				}
			}
		}
	})
}

func testExpungeRetention(f *fixture) {
	_, inbox := f.inbox()
	f.fill(inbox, 4)
	at := f.snapshot(inbox).ModSeq
	f.expunge(inbox, span(1, 1))
	f.expunge(inbox, span(2, 2))
	// The expunge log has a resolution of one second, so it may keep a row until the next second,
	// and the two rows may go one after the other.
	last := f.snapshot(inbox).ModSeq
	f.eventually(func() bool {
		f.maintain()
		return f.snapshot(inbox).Floor >= last
	})
	s := f.snapshot(inbox)
	f.equal("floor", s.Floor, last)
	if c, ok, err := f.store.ChangesSince(f.ctx, inbox, at); ok || err != nil {
		f.Errorf("changes since a ModSeq below the floor: %+v, %v", c, err)
	}
	if _, ok, err := f.store.ChangesSince(f.ctx, inbox, s.Floor-1); ok || err != nil {
		f.Errorf("changes since the ModSeq just below the floor: %v, %v", ok, err)
	}
	f.flag(inbox, span(3, 3), imap.StoreFlagsAdd, imap.FlagSeen)
	c, ok, err := f.store.ChangesSince(f.ctx, inbox, s.Floor)
	f.must(err)
	if !ok || c.Flags[0].UIDs.String() != "3" {
		f.Errorf("changes since the floor: %v, %+v", ok, c)
	}
}
