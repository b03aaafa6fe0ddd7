package imapserver

import (
	"context"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
)

// A storeBatch is a batch of UID STORE.
type storeBatch struct {
	conn     *conn
	messages batchMessages
	group    storeGroup
}

func (b *storeBatch) add(d *imapwire.Decoder) bool {
	c := b.conn
	args, err := d.Store(true)
	if err != nil || args.Other != nil || c.mayStoreOrExpunge() != nil || args.Conditional && !c.sendsModSeq() {
		return false
	}
	s, err := c.newStorer(&args)
	if err != nil {
		return false
	}
	which, ok := b.messages.claim(c, args.Set)
	if ok {
		s.which = which
		b.group.add(&s, which.UIDs)
	}
	return ok
}

func (b *storeBatch) send(ctx context.Context, to mailstore.Batcher) int {
	return b.group.send(ctx, to)
}

func (b *storeBatch) respond(i int) error {
	if err := b.group.respond(i); err != nil {
		return err
	}
	return b.group.chunks[i].storer.result()
}

// tell reports no changes, since those of the later commands would be among them.
func (b *storeBatch) tell(int) error {
	b.conn.limitModSeq()
	return nil
}

func (*storeBatch) close() {}
