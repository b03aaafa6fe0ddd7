package imapserver

import (
	"context"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A statusBatch is a batch of STATUS commands. Either the backend's responses are passed on for all
// commands, or for none. So add fills only one of args and passed, and the first command decides which.
type statusBatch struct {
	conn *conn
	// args has the commands whose items Starling knows, and answers from a lookup.
	args []imapwire.Status
	// passed has the commands with other items, which only the backend can answer.
	passed []mailstore.Passed

	// send sets infos to the results for args, or answers to those for passed, in the same order.
	infos   []mailstore.Result[mailstore.Info]
	answers []mailstore.Result[mailstore.PassedAnswer]
}

func (b *statusBatch) add(d *imapwire.Decoder) bool {
	c := b.conn
	list, err := d.Arguments()
	if err != nil {
		return false
	}
	args, err := reread(c, list, (*imapwire.Decoder).Status)
	if err != nil {
		return false
	}
	isKnown := c.knowsStatus(&args.Items, args.MailboxID) == nil
	switch {
	case isKnown && len(b.passed) == 0:
		b.args = append(b.args, args)
	case !isKnown && len(b.args) == 0:
		b.passed = append(b.passed, c.passed("STATUS", list))
	default:
		return false
	}
	return true
}

func (b *statusBatch) send(ctx context.Context, to mailstore.Batcher) int {
	if len(b.passed) > 0 {
		b.answers = to.PassAll(ctx, b.passed)
		return len(b.answers)
	}
	requests := make([]mailstore.LookupRequest, len(b.args))
	for i, args := range b.args {
		requests[i] = mailstore.LookupRequest{Name: mailbox.CanonicalName(args.Mailbox), WithSize: args.Items.Size}
	}
	b.infos = to.LookupAll(ctx, requests)
	return len(b.infos)
}

func (b *statusBatch) respond(i int) error {
	c := b.conn
	if len(b.passed) == 0 {
		return c.respondToStatus(&b.args[i], b.infos[i].Value, b.infos[i].Err)
	}
	answer := &b.answers[i]
	c.enc.Buf = append(c.enc.Buf, answer.Value.Responses...)
	return c.respondAsPassed(answer.Value.Reply, answer.Err)
}

func (b *statusBatch) tell(int) error { return b.conn.tell(true) }

func (*statusBatch) close() {}
