package search

import (
	"context"
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"
	"pgregory.net/rapid"

	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/message/messagetest"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/search/block"
	"github.com/starling-mail/starling/mailbox"
)

// TestSearch: the index never leaves out a match, whichever messages were expunged, added and
// indexed.
func TestSearch(t *testing.T) {
	p := newTestMailbox(t)
	mails := messagetest.Mails(1, 150)
	for _, o := range messagetest.Oddities() {
		if len(o.Mail) < 100_000 {
			mails = append(mails, o.Mail)
		}
	}
	ix := NewIndexer(Options{Store: p.Store})
	defer ix.Close()
	s := NewSearcher(p.Store, nil, zerolog.Nop())
	for i, m := range mails {
		p.add(m)
		if i%50 == 49 {
			p.must(ix.run(p.ctx, ix.update(p.box)))
			p.expunge(imap.UID(i/2), imap.UID(i))
		}
	}
	status := p.verify()
	if status.Indexed < 100 || status.Waiting == 0 || status.Blocks > 4 {
		t.Errorf("status %+v", status)
	}
	excluded := 0
	rapid.Check(t, func(t *rapid.T) {
		key := keys(mails).Draw(t, "key")
		live := p.live()
		found, err := s.Search(p.ctx, p.box, live, key)
		if err != nil {
			t.Fatal(err)
		}
		want := p.matches(key)
		if missing := uidset.Subtract(want, found); len(missing) > 0 {
			t.Fatalf("%+v: %v are missing", key, missing)
		}
		excluded += int(uidset.Count(live) - uidset.Count(found))
	})
	if excluded == 0 {
		t.Error("the index excludes no messages")
	}
}

// TestManyIndexers: several processes index a mailbox at the same time, while mail comes and goes
// and the index is rebuilt. In the end it is complete.
func TestManyIndexers(t *testing.T) {
	p := newTestMailbox(t)
	mails := messagetest.Mails(3, 40)
	p.add(mails...)
	var writers, indexers sync.WaitGroup
	stop := make(chan struct{})
	for i := range 3 {
		indexers.Go(func() {
			m := p.maintainer()
			for {
				work := m.Complete
				if i == 0 {
					work = m.Rebuild
				}
				if err := work(p.ctx, p.box); err != nil && mailbox.KindOf(err) != mailbox.InUse {
					t.Error(err)
				}
				select {
				case <-stop:
					return
				default:
				}
			}
		})
	}
	for i := range 3 {
		writers.Go(func() {
			r := rand.New(rand.NewPCG(uint64(i), 0))
			for range 150 {
				p.add(mails[r.IntN(len(mails))])
				if r.IntN(3) == 0 {
					p.expunge(imap.UID(1 + r.IntN(400)))
				}
			}
		})
	}
	writers.Wait()
	close(stop)
	indexers.Wait()
	p.must(p.maintainer().Complete(p.ctx, p.box))
	if s := p.verify(); s.Waiting != 0 || s.Any != 0 || s.Indexed < int(uidset.Count(p.live())) {
		t.Errorf("%d messages: %+v", uidset.Count(p.live()), s)
	}
}

// TestThin: when a block is full, earlier blocks are replaced if most of their messages were
// expunged.
func TestThin(t *testing.T) {
	if testing.Short() {
		t.Skip("computes for long under the race detector, in one goroutine")
	}
	p := newTestMailbox(t)
	m := p.maintainer()
	fill := func() {
		p.add(longMails(50)...)
		p.must(m.Complete(p.ctx, p.box))
	}
	fill()
	first, err := p.Index(p.ctx, p.box)
	p.must(err)
	if len(first.Blocks) < 2 {
		t.Fatalf("%d blocks, want at least 2", len(first.Blocks))
	}
	for uid := range imap.UID(45) {
		p.expunge(uid + 1)
	}
	fill()
	now, err := p.Index(p.ctx, p.box)
	p.must(err)
	if slices.ContainsFunc(now.Blocks, func(b mailstore.IndexBlock) bool { return b.ID == first.Blocks[0].ID }) {
		t.Error("the block of the removed messages is still there")
	}
	if s := p.verify(); s.Indexed < 55 || s.Indexed > 65 {
		t.Errorf("%d messages in the index, want 55 and a few", s.Indexed)
	}
}

// TestHandle: new messages are indexed only in whole batches. A rebuild indexes all messages.
func TestHandle(t *testing.T) {
	p := newTestMailbox(t)
	ix := NewIndexer(Options{Store: p.Store})
	defer ix.Close()
	for i, m := range messagetest.Mails(4, 200) {
		p.events = nil
		p.add(m)
		p.must(ix.Group().Handle(p.ctx, durable.Delivery{Events: p.events, Attempt: 1}))
		if s, err := p.maintainer().Status(p.ctx, p.box); err != nil || s.Waiting != (i+1)%batch {
			t.Fatalf("after %d messages: %+v, %v", i+1, s, err)
		}
	}
	p.must(reset(p.ctx, p.Store, p.box))
	p.must(ix.Group().Rebuild(p.ctx, ""))
	if s := p.verify(); s.Waiting != 0 {
		t.Errorf("after a rebuild: %+v", s)
	}
}

// TestWaiting: expunged messages do not count as messages that are not indexed yet.
func TestWaiting(t *testing.T) {
	p := newTestMailbox(t)
	p.add(messagetest.Mails(5, 10)...)
	p.expunge(2, 3, 10)
	if s, err := p.maintainer().Status(p.ctx, p.box); err != nil || s.Waiting != 7 {
		t.Errorf("before indexing: %+v, %v", s, err)
	}
	p.must(p.maintainer().Complete(p.ctx, p.box))
	p.add(messagetest.Mails(6, 3)...)
	p.expunge(12)
	if s, err := p.maintainer().Status(p.ctx, p.box); err != nil || s.Waiting != 2 {
		t.Errorf("after indexing: %+v, %v", s, err)
	}
}

// TestRebuildInterrupted: if a rebuild ends early, the index is still complete, with new and old
// blocks. A whole rebuild replaces all blocks, and adds the messages that are in none.
func TestRebuildInterrupted(t *testing.T) {
	if testing.Short() {
		t.Skip("computes for long under the race detector, in one goroutine")
	}
	p := newTestMailbox(t)
	p.add(longMails(60)...)
	p.must(p.maintainer().Complete(p.ctx, p.box))
	before, err := p.Index(p.ctx, p.box)
	p.must(err)
	kept := func() (n int) {
		x, err := p.Index(p.ctx, p.box)
		p.must(err)
		for _, b := range before.Blocks {
			if slices.ContainsFunc(x.Blocks, func(now mailstore.IndexBlock) bool { return now.ID == b.ID }) {
				n++
			}
		}
		return n
	}
	ctx, interrupt := context.WithCancel(p.ctx)
	if err := NewMaintainer(Options{Store: p.Store}, func(int) { interrupt() }).Rebuild(ctx, p.box); err == nil {
		t.Fatal("the rebuild was not interrupted")
	}
	if s, err := p.maintainer().Status(p.ctx, p.box); err != nil || s.Indexed != 60 || s.Waiting != 0 || kept() == 0 || kept() == len(before.Blocks) {
		t.Errorf("after the interruption: %+v, %d of %d old blocks", s, kept(), len(before.Blocks))
	}
	x, err := p.Index(p.ctx, p.box)
	p.must(err)
	p.must(p.ChangeIndex(p.ctx, p.box, mailstore.IndexChange{Version: x.Version, Done: x.Done, Remove: []int64{x.Blocks[0].ID}}))
	p.must(p.maintainer().Rebuild(p.ctx, p.box))
	if s, err := p.maintainer().Status(p.ctx, p.box); err != nil || s.Indexed != 60 || s.Waiting != 0 || kept() > 0 {
		t.Errorf("after the whole rebuild: %+v, %d old blocks", s, kept())
	}
}

// longMails returns n mails, of which 50 fill more than a block.
func longMails(n int) []string {
	r := rand.New(rand.NewPCG(1, 1))
	mails := make([]string, n)
	for i := range mails {
		b := []byte("Subject: long\r\n\r\n")
		for range 30_000 {
			b = strconv.AppendUint(b, r.Uint64(), 16)
			b = append(b, ' ')
		}
		mails[i] = string(b)
	}
	return mails
}

// TestPace: Options.Rate limits the number of messages indexed in a second, even if they are in
// many small mailboxes.
func TestPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestMailbox(t)
		p.add(messagetest.Mails(6, 90)...)
		m := NewMaintainer(Options{Store: p.Store, Rate: 100}, func(int) {})
		start := time.Now()
		for range 10 {
			p.must(m.Rebuild(p.ctx, p.box))
		}
		if took := time.Since(start); took < 8*time.Second || took > 10*time.Second {
			t.Errorf("900 messages took %v, want 9 s", took)
		}
	})
}

// TestLaterVersion: during an upgrade, nodes of two versions work at the same time. The node of the
// earlier version does not change blocks of the later one, and its searches return all messages of
// these blocks.
func TestLaterVersion(t *testing.T) {
	p := newTestMailbox(t)
	p.add(messagetest.Mails(7, 100)...)
	p.must(p.ChangeIndex(p.ctx, p.box, mailstore.IndexChange{Done: 100, Add: []mailstore.NewIndexBlock{{Head: headOfVersion(255, nil)}}}))
	s := NewSearcher(p.Store, func(mailbox.ID, bool) { t.Error("the index counts as damaged") }, zerolog.Nop())
	found, err := s.Search(p.ctx, p.box, p.live(), imapwire.SearchText{In: imapwire.InText, Text: "nothing has this"})
	if err != nil || uidset.Count(found) != 100 {
		t.Errorf("%v, %v; want all messages", found, err)
	}
	p.add(messagetest.Mails(8, 70)...)
	p.must(p.maintainer().Complete(p.ctx, p.box))
	if x, err := p.Index(p.ctx, p.box); err != nil || len(x.Blocks) != 2 {
		t.Errorf("%d blocks, %v; want the later one and a new one", len(x.Blocks), err)
	}
	if s := p.verify(); s.Indexed != 70 || s.Damaged != 0 {
		t.Errorf("status %+v", s)
	}
}

// headOfVersion returns the stored head of a block of another version. head is a valid head or nil.
func headOfVersion(version byte, head []byte) []byte {
	b := []byte{version, 1, 1}
	if len(head) > 4 {
		b = slices.Clone(head[:len(head)-4]) // without its checksum
		b[0] = version
	}
	return binary.LittleEndian.AppendUint32(b, crc32.Update(1<<32-1, crc32.MakeTable(crc32.Castagnoli), b))
}

// TestEarlierVersion: an earlier version has indexed other text of the messages. So searches return
// all messages of its blocks, and request a new index.
func TestEarlierVersion(t *testing.T) {
	p := newTestMailbox(t)
	p.add(messagetest.Mails(7, 100)...)
	p.must(p.maintainer().Complete(p.ctx, p.box))
	x, err := p.Index(p.ctx, p.box)
	p.must(err)
	old := headOfVersion(x.Blocks[0].Head[0]-1, x.Blocks[0].Head)
	p.must(p.ChangeIndex(p.ctx, p.box, mailstore.IndexChange{Version: x.Version, Done: x.Done, Remove: []int64{x.Blocks[0].ID}, Add: []mailstore.NewIndexBlock{{Head: old}}}))
	repairs := 0
	s := NewSearcher(p.Store, func(_ mailbox.ID, damaged bool) {
		if damaged {
			repairs++
		}
	}, zerolog.Nop())
	found, err := s.Search(p.ctx, p.box, p.live(), imapwire.SearchText{In: imapwire.InText, Text: "nothing has this"})
	if err != nil || uidset.Count(found) != 100 || repairs != 1 {
		t.Errorf("%v, %v, %d requests for a new index; want all messages and one request", found, err, repairs)
	}
}

// TestVerifyChanging: blocks that are replaced while Verify reads the messages are no faults.
func TestVerifyChanging(t *testing.T) {
	p := newTestMailbox(t)
	for _, n := range []int{150, 10} { // the second block is smaller, so it stays alone
		p.add(messagetest.Mails(12, n)...)
		p.must(p.maintainer().Complete(p.ctx, p.box))
	}
	if s := p.verify(); s.Blocks != 2 {
		t.Fatalf("status %+v; want 2 blocks", s)
	}
	m := NewMaintainer(Options{Store: p.Store}, func(int) { p.must(p.maintainer().Rebuild(p.ctx, p.box)) })
	if faults, err := m.Verify(p.ctx, p.box); err != nil || len(faults) > 0 {
		t.Errorf("faults %q, %v", faults, err)
	}
}

// A counted store counts the rows that it returns.
type counted struct {
	*memory.Store
	rows int
}

func (s *counted) Page(ctx context.Context, box mailbox.ID, uids imap.UIDSet, f mailstore.Fields, limit int, p *mailstore.Page) error {
	err := s.Store.Page(ctx, box, uids, f, limit, p)
	s.rows += len(p.Rows)
	return err
}

// TestThinSome: when a block is full, only some messages of the mailbox are listed, because there
// may be a million.
func TestThinSome(t *testing.T) {
	p := newTestMailbox(t)
	p.add(messagetest.Mails(13, 1000)...)
	u := p.maintainer().update(p.box)
	var change mailstore.IndexChange
	for first := imap.UID(1); first < 1000; first += 10 {
		b := new(block.Block)
		_, err := u.read(p.ctx, b, first, first+9)
		p.must(err)
		addBlock(&change, b)
	}
	p.must(p.ChangeIndex(p.ctx, p.box, change))
	x, err := p.Index(p.ctx, p.box)
	p.must(err)
	store := &counted{Store: p.Store}
	u = NewMaintainer(Options{Store: store}, func(int) {}).update(p.box)
	p.must(u.thin(p.ctx, heads(&x), &change))
	if store.rows > 100 {
		t.Errorf("%d rows were read", store.rows)
	}
}

// TestBehind: a search requests the indexing of a mailbox for which no event will arrive, for
// example after the move of its account.
func TestBehind(t *testing.T) {
	p := newTestMailbox(t)
	p.add(messagetest.Mails(14, behind)...)
	ix := NewIndexer(Options{Store: p.Store})
	defer ix.Close()
	s := NewSearcher(p.Store, ix.Repair, zerolog.Nop())
	key := imapwire.SearchText{In: imapwire.InText, Text: "nothing has this"}
	if found, err := s.Search(p.ctx, p.box, p.live(), key); err != nil || uidset.Count(found) != behind {
		t.Fatal(found, err)
	}
	for ix.Stats().Indexed < behind {
		p.live() // lets the other goroutine run
	}
	if found, err := s.Search(p.ctx, p.box, p.live(), key); err != nil || uidset.Count(found) > behind/4 {
		t.Error(found, err)
	}
	if s := p.verify(); s.Waiting != 0 {
		t.Errorf("status %+v", s)
	}
}
