package search

import (
	"context"
	"slices"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/message/messagetest"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/search/block"
	"github.com/starling-mail/starling/mailbox"
)

// A busyStore lets another process work whenever messages are read.
type busyStore struct {
	*memory.Store
	meanwhile func()
}

func (s *busyStore) Page(ctx context.Context, box mailbox.ID, uids imap.UIDSet, f mailstore.Fields, limit int, p *mailstore.Page) error {
	s.meanwhile()
	return s.Store.Page(ctx, box, uids, f, limit, p)
}

// TestRebuildMeanwhile: a rebuild ends although another process keeps changing the index. Afterwards
// each message is in one block, and no old block is left.
func TestRebuildMeanwhile(t *testing.T) {
	for name, change := range map[string]func(p *testMailbox){
		"new mail is indexed": func(p *testMailbox) {
			p.add(messagetest.Mails(3, 15)...) // enough to be merged with the old block
			p.must(p.maintainer().Complete(p.ctx, p.box))
		},
		"another rebuild": func(p *testMailbox) { p.must(p.maintainer().Rebuild(p.ctx, p.box)) },
		"a reset":         func(p *testMailbox) { p.must(reset(p.ctx, p.Store, p.box)) },
	} {
		t.Run(name, func(t *testing.T) {
			p := newTestMailbox(t)
			p.add(messagetest.Mails(3, 10)...)
			p.must(p.maintainer().Complete(p.ctx, p.box))
			before, err := p.Index(p.ctx, p.box)
			p.must(err)

			u := NewMaintainer(Options{Store: &busyStore{p.Store, func() { change(p) }}}, func(int) {}).update(p.box)
			p.must(u.repeat(p.ctx, u.renew))
			p.must(p.maintainer().Complete(p.ctx, p.box))

			after, err := p.Index(p.ctx, p.box)
			p.must(err)
			if s := p.verify(); s.Indexed != int(after.UIDNext-1) || s.Waiting != 0 {
				t.Errorf("status %+v, with %d messages", s, after.UIDNext-1)
			}
			isOld := func(b mailstore.IndexBlock) bool { return hasBlock(&before, b.ID) }
			if slices.ContainsFunc(after.Blocks, isOld) {
				t.Error("an old block is left")
			}
		})
	}
}

// TestReplaceInsideBlock: the messages before and after the replaced ones stay in the index.
func TestReplaceInsideBlock(t *testing.T) {
	p := newTestMailbox(t)
	p.add(messagetest.Mails(3, 10)...)
	p.must(p.maintainer().Complete(p.ctx, p.box))
	u := p.maintainer().update(p.box)
	fresh := new(block.Block)
	_, err := u.read(p.ctx, fresh, 4, 6)
	p.must(err)

	p.must(u.replace(p.ctx, []*block.Block{fresh}, 4, 6))

	if s := p.verify(); s.Indexed != 10 || s.Blocks != 3 {
		t.Errorf("status %+v; want 10 messages in 3 blocks", s)
	}
}
