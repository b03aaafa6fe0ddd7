package imapserver

import (
	"context"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
)

// A copyBatch is a batch of UID COPY, or of UID MOVE.
type copyBatch struct {
	conn         *conn
	mode         copyMode
	limit        int // of the messages, unless the first command has more
	messages     batchMessages
	counts       []int // of each command's messages
	destinations batchDestinations
	requests     []mailstore.CopyRequest
	results      []mailstore.Result[mailstore.Copied]
}

func (b *copyBatch) add(d *imapwire.Decoder) bool {
	c := b.conn
	args, err := d.Copy(true)
	if err != nil || c.mayTransfer(b.mode) != nil {
		return false
	}
	which, ok := b.messages.claim(c, args.Set)
	if !ok || len(b.requests) > 0 && int(uidset.Count(b.messages.uids)) > b.limit {
		return false
	}
	b.counts = append(b.counts, int(which.Count))
	b.destinations.names = append(b.destinations.names, args.Mailbox)
	b.requests = append(b.requests, mailstore.CopyRequest{UIDs: c.spans(which.named, which.UIDs)})
	return true
}

func (b *copyBatch) send(ctx context.Context, to mailstore.Batcher) int {
	c := b.conn
	err := b.destinations.find(c)
	requests := b.requests[:len(b.destinations.boxes)]
	for i, box := range b.destinations.boxes {
		requests[i].To = box.ID
	}
	switch {
	case err != nil:
		b.results = mailstore.Failure[mailstore.Copied](err)
	case b.mode == moving:
		b.results = to.MoveAll(ctx, c.session.box, requests)
	default:
		b.results = to.CopyAll(ctx, c.session.box, requests)
	}
	return len(b.results)
}

func (b *copyBatch) added() (messages int) {
	for i, result := range b.results {
		if result.Err == nil {
			messages += b.counts[i]
		}
	}
	return messages
}

func (b *copyBatch) respond(i int) error {
	return b.conn.respondToTransfer(&b.destinations.boxes[i], b.mode, b.results[i].Value, b.results[i].Err)
}

// tell reports only the command's own expunges. Those of a later MOVE must follow its COPYUID.
func (b *copyBatch) tell(i int) error {
	c := b.conn
	if b.mode == copying {
		return nil
	}
	c.session.view.FlushExpunges(b.requests[i].UIDs, &c.update)
	if err := c.loseExpunged(&c.update); err != nil {
		return err
	}
	return c.writeUpdate(&c.update)
}

func (b *copyBatch) close() { b.destinations.release() }
