package imapserver

import (
	"context"
	"slices"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
)

// An appendBatch is a batch of APPEND, each with one message of at most smallMessage bytes.
type appendBatch struct {
	conn         *conn
	destinations batchDestinations
	requests     []mailstore.AppendRequest
	results      []mailstore.Result[mailstore.Appended]
}

func (b *appendBatch) add(d *imapwire.Decoder) bool {
	c := b.conn
	args, err := d.Append()
	if err != nil || args.Catenate || args.Message.Size > smallMessage || c.checkMessage(&args) != nil {
		return false
	}
	own := &mailstore.Info{Account: c.user.Account} // the backend checks rights and quotas
	if c.mayAppend(&args, own) != nil {
		return false
	}
	m, err := c.receiveMessage(&args, own)
	if err != nil {
		return false
	}
	if d.AppendEnd(args) != nil {
		m.Draft.Discard()
		return false
	}
	b.destinations.names = append(b.destinations.names, args.Mailbox)
	b.requests = append(b.requests, mailstore.AppendRequest{Messages: []mailstore.Incoming{m}})
	return true
}

func (b *appendBatch) send(ctx context.Context, to mailstore.Batcher) int {
	c := b.conn
	if err := b.destinations.find(c); err != nil {
		b.results = mailstore.Failure[mailstore.Appended](err)
		return 1
	}
	requests := b.requests[:len(b.destinations.boxes)]
	for i, box := range b.destinations.boxes {
		requests[i].To = box.ID
	}
	b.results = to.AppendAll(ctx, c.selectedID(), requests)
	for i, result := range slices.Backward(b.results) {
		if ctx.Err() == nil && result.Err == nil && c.session != nil && c.session.box == requests[i].To {
			c.reachAdded(result.Value.Change, result.Value.New()) // and so the earlier messages
			break
		}
	}
	return len(b.results)
}

func (b *appendBatch) added() (messages int) {
	for _, result := range b.results {
		if result.Err == nil {
			messages++
		}
	}
	return messages
}

func (b *appendBatch) respond(i int) error {
	if err := b.results[i].Err; err != nil {
		return tryCreate(b.destinations.names[i], err)
	}
	b.conn.replyAppendUID(&b.destinations.boxes[i], b.results[i].Value)
	return nil
}

// tell reports the new messages of all commands with the first one.
func (b *appendBatch) tell(i int) error {
	if i > 0 {
		return nil
	}
	return b.conn.tell(true)
}

func (b *appendBatch) close() {
	b.destinations.release()
	for _, request := range b.requests {
		request.Messages[0].Draft.Discard()
	}
	b.requests = nil
}
