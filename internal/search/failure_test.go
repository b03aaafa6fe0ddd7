package search

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/message/messagetest"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/mailbox"
)

// TestSearchDamaged: a damaged index is noticed and rebuilt. Meanwhile the search returns all
// messages.
func TestSearchDamaged(t *testing.T) {
	p := newTestMailbox(t)
	p.add(messagetest.Mails(2, 200)...)
	p.add("Subject: x\r\n\r\nthe needle\r\n")
	ix := NewIndexer(Options{Store: p.Store})
	defer ix.Close()
	p.must(ix.run(p.ctx, ix.update(p.box)))
	key := imapwire.SearchText{In: imapwire.InBody, Text: "needle"}
	damaged := make(chan mailbox.ID, 1)
	s := NewSearcher(p.Store, func(box mailbox.ID, _ bool) { damaged <- box }, zerolog.Nop())
	if found, err := s.Search(p.ctx, p.box, p.live(), key); err != nil || !found.Contains(201) || uidset.Count(found) > 20 {
		t.Fatal(found, err)
	}
	x, err := p.Index(p.ctx, p.box)
	p.must(err)
	b := x.Blocks[0]
	p.must(p.ChangeIndex(p.ctx, p.box, mailstore.IndexChange{Version: x.Version, Done: x.Done, Remove: []int64{b.ID},
		Add: []mailstore.NewIndexBlock{{Head: b.Head, Parts: 8192, Part: func(int) []byte { return []byte("damaged") }}}}))
	if found, err := s.Search(p.ctx, p.box, p.live(), key); err != nil || uidset.Count(found) != 201 {
		t.Errorf("%v, %v; want all messages", found, err)
	}
	if faults, err := p.maintainer().Verify(p.ctx, p.box); err != nil || len(faults) != 1 {
		t.Errorf("faults %q, %v", faults, err)
	}
	ix.Repair(<-damaged, true)
	for ix.Stats().Repaired == 0 {
		p.live() // lets the other goroutine run
	}
	p.verify()
	if found, err := s.Search(p.ctx, p.box, p.live(), key); err != nil || !found.Contains(201) || uidset.Count(found) > 20 {
		t.Error(found, err)
	}
}

// A replacing store rebuilds the index once, between the two reads of a search. The parts of the old
// blocks are gone then.
type replacing struct {
	*memory.Store
	rebuild func()
}

func (s *replacing) IndexParts(ctx context.Context, box mailbox.ID, parts []mailstore.IndexPart, f func(mailstore.IndexPart, []byte)) error {
	if s.rebuild == nil {
		return s.Store.IndexParts(ctx, box, parts, f)
	}
	s.rebuild()
	s.rebuild = nil
	return nil
}

// TestSearchReplaced: a search whose blocks are replaced meanwhile uses the new ones.
func TestSearchReplaced(t *testing.T) {
	p := newTestMailbox(t)
	p.add(messagetest.Mails(2, 200)...)
	p.add("Subject: x\r\n\r\nthe needle\r\n")
	p.must(p.maintainer().Complete(p.ctx, p.box))
	store := &replacing{p.Store, func() { p.must(p.maintainer().Rebuild(p.ctx, p.box)) }}
	s := NewSearcher(store, func(mailbox.ID, bool) { t.Error("a repair was requested") }, zerolog.Nop())
	if found, err := s.Search(p.ctx, p.box, p.live(), imapwire.SearchText{In: imapwire.InBody, Text: "needle"}); err != nil || !found.Contains(201) || uidset.Count(found) > 20 {
		t.Error(found, err)
	}
}

// An unreadable store cannot read one message.
type unreadable struct {
	*memory.Store
	uid imap.UID
}

func (s *unreadable) Body(ctx context.Context, box mailbox.ID, uid imap.UID) (mailstore.Body, error) {
	if uid == s.uid {
		return nil, &mailbox.Error{Kind: mailbox.Corrupt, Op: "read body"}
	}
	return s.Store.Body(ctx, box, uid)
}

// TestUnreadable: the event of a message that cannot be read fails, until the message can be read.
// Meanwhile the other messages are indexed, and each search returns the unreadable one.
func TestUnreadable(t *testing.T) {
	p := newTestMailbox(t)
	store := &unreadable{p.Store, 7}
	ix := NewIndexer(Options{Store: store})
	defer ix.Close()
	p.events = nil
	p.add(messagetest.Mails(5, batch)...)
	d := durable.Delivery{Events: p.events, Attempt: 1}
	for ; d.Attempt < 4; d.Attempt++ {
		if err := ix.Group().Handle(p.ctx, d); err == nil || !strings.Contains(err.Error(), "message 7") {
			t.Errorf("attempt %d: %v", d.Attempt, err)
		}
	}
	if s := p.verify(); s.Waiting != 0 || s.Any != 1 {
		t.Errorf("status %+v", s)
	}
	found, err := NewSearcher(store, nil, zerolog.Nop()).Search(p.ctx, p.box, p.live(), imapwire.SearchText{In: imapwire.InText, Text: "nothing has this"})
	if err != nil || !found.Contains(7) || uidset.Count(found) > 10 {
		t.Error(found, err)
	}
	store.uid = 0
	p.must(ix.Group().Handle(p.ctx, d))
	if s := p.verify(); s.Any != 0 || s.Indexed != batch {
		t.Errorf("after the message was read: %+v", s)
	}
}

// A fullStore has no room for the index.
type fullStore struct{ *memory.Store }

func (fullStore) ChangeIndex(context.Context, mailbox.ID, mailstore.IndexChange) error {
	return mailbox.NoSpace("change index", nil)
}

// TestDiskFull: events wait while the disk is full, and do not become dead letters.
func TestDiskFull(t *testing.T) {
	p := newTestMailbox(t)
	ix := NewIndexer(Options{Store: fullStore{p.Store}})
	defer ix.Close()
	p.events = nil
	p.add(messagetest.Mails(9, batch)...)
	if err := ix.Group().Handle(p.ctx, durable.Delivery{Events: p.events, Attempt: 1}); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("%v; want kind Unavailable", err)
	}
}

// A troubled store has a mailbox whose messages cannot be listed, and fails to change one index.
type troubled struct {
	*memory.Store
	damaged, failing mailbox.ID
}

func (s *troubled) Page(ctx context.Context, box mailbox.ID, uids imap.UIDSet, f mailstore.Fields, limit int, p *mailstore.Page) error {
	if box == s.damaged {
		return &mailbox.Error{Kind: mailbox.Corrupt, Op: "read messages"}
	}
	return s.Store.Page(ctx, box, uids, f, limit, p)
}

func (s *troubled) Body(ctx context.Context, box mailbox.ID, uid imap.UID) (mailstore.Body, error) {
	if uid == 7 {
		return nil, &mailbox.Error{Kind: mailbox.Corrupt, Op: "read body"}
	}
	return s.Store.Body(ctx, box, uid)
}

func (s *troubled) ChangeIndex(ctx context.Context, box mailbox.ID, c mailstore.IndexChange) error {
	if box == s.failing {
		return &mailbox.Error{Kind: mailbox.Unavailable, Op: "change index"}
	}
	return s.Store.ChangeIndex(ctx, box, c)
}

// TestCatchUp: the other mailboxes are indexed although one is damaged. After a failure of the
// store, the rebuild is repeated.
func TestCatchUp(t *testing.T) {
	p := newTestMailbox(t)
	boxes := []mailbox.ID{p.box}
	for _, name := range []string{"a", "b"} {
		b, err := p.Create(p.ctx, p.account, name, nil)
		p.must(err)
		boxes = append(boxes, b.ID)
	}
	for _, box := range boxes {
		p.box = box
		p.add(messagetest.Mails(10, batch)...)
	}
	slices.SortFunc(boxes, func(a, b mailbox.ID) int { return bytes.Compare(a[:], b[:]) })
	store := &troubled{Store: p.Store, damaged: boxes[0], failing: boxes[2]}
	ix := NewIndexer(Options{Store: store})
	defer ix.Close()
	if err := ix.Group().Rebuild(p.ctx, ""); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("%v; want kind Unavailable", err)
	}
	store.failing = mailbox.ID{}
	p.must(ix.Group().Rebuild(p.ctx, ""))
	for i, want := range []int{0, batch, batch} {
		if s, err := p.maintainer().Status(p.ctx, boxes[i]); err != nil || s.Indexed != want {
			t.Errorf("mailbox %d: %+v, %v; want %d messages", i, s, err, want)
		}
	}
}

// A contested store has another process that always indexes a message faster.
type contested struct{ *memory.Store }

func (s contested) ChangeIndex(ctx context.Context, box mailbox.ID, c mailstore.IndexChange) error {
	if x, err := s.Index(ctx, box); err == nil && x.Done < 50 {
		if err := s.Store.ChangeIndex(ctx, box, mailstore.IndexChange{Version: x.Version, Done: x.Done + 1}); err != nil {
			return err
		}
	}
	return s.Store.ChangeIndex(ctx, box, c)
}

// TestContested: another process is always faster, so changes of the index conflict many times. The
// update must succeed nevertheless, because the index grows.
func TestContested(t *testing.T) {
	p := newTestMailbox(t)
	p.add(messagetest.Mails(11, 60)...)
	p.must(NewMaintainer(Options{Store: contested{p.Store}}, func(int) {}).Complete(p.ctx, p.box))
	if s := p.verify(); s.Waiting != 0 {
		t.Errorf("status %+v", s)
	}
}
