package upstream

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/clientcommand"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// A repetition says whether commands may be sent again after their answer was lost.
type repetition uint8

const (
	atMostOnce repetition = iota
	repeatable
)

// A writeRequest describes commands that change data on the server.
type writeRequest struct {
	op         string // for errors
	need       connpool.Need
	repetition repetition
	// prepare runs first, for example to select a mailbox. It reports whether the connection may be
	// dead, because it has got no answer on it.
	prepare func(*connpool.Lease) (mayBeDead bool, err error)
	run     func(*imapclient.Conn) error
}

// write runs a request on a connection of the account. If the connection turns out to be dead, it
// uses another one, unless r.run has begun and is not repeatable. Then the error has the kind Unknown.
func (sess *session) write(ctx context.Context, r writeRequest) error {
	for {
		l, err := sess.Get(ctx, r.need)
		if err != nil {
			return Fault(r.op, err, false)
		}
		begun, err := r.attempt(ctx, l)
		mayRetry := !begun || r.repetition == repeatable
		if err == nil || !mayRetry || !l.Stale(ctx) {
			return Fault(r.op, err, begun)
		}
	}
}

// attempt runs the request on l, and releases l. It reports whether it has called r.run.
func (r *writeRequest) attempt(ctx context.Context, l *connpool.Lease) (begun bool, err error) {
	defer l.Release()
	mayBeDead, err := r.prepare(l)
	if err != nil {
		return false, err
	}
	// There is only one attempt, so first make sure that the connection is alive.
	if mayBeDead && r.repetition == atMostOnce && !l.Quiet() {
		if err := ping(ctx, l.Conn); err != nil {
			return false, err
		}
	}
	return true, r.run(l.Conn)
}

// ping sends NOOP to find out whether a connection is alive. It has the timeout of the node's own commands.
func ping(ctx context.Context, c *imapclient.Conn) error {
	return c.Do(clientcommand.Without(ctx), &imapclient.Noop{})
}

// change calls write with the mailbox selected. After a lost answer it never runs f again, since
// that could undo another client's changes. upTo is the highest UID that f uses, or 0
// if f needs the current state of the whole mailbox.
func (s *Store) change(ctx context.Context, b *box, op string, upTo imap.UID, f func(c *imapclient.Conn) error) error {
	prepare := func(l *connpool.Lease) (mayBeDead bool, err error) {
		wasSelected, err := s.selectBox(ctx, b, l.Conn, selectWritable)
		if err != nil || !wasSelected {
			return false, err
		}
		mayLackMessages := upTo == 0 || upTo >= l.UIDNext() || !l.Quiet()
		if !mayLackMessages || upTo > 0 && b.isMirroredFrom(l.Conn) {
			return false, nil
		}
		return false, b.catchUp(ctx, l.Conn)
	}
	need := connpool.Need{Mailbox: b.name, Near: b.name}
	return b.session.write(ctx, writeRequest{op: op, need: need, repetition: atMostOnce, prepare: prepare, run: f})
}

// catchUp makes the server report on c all changes that the session's clients may know. Some servers,
// such as Dovecot, skip messages that arrived after their last response on the connection.
func (b *box) catchUp(ctx context.Context, c *imapclient.Conn) error {
	if b.isCurrentOn(c) {
		return nil
	}
	// NOOP goes alone: Dovecot looks for new messages only after the last command of a write.
	seen := b.knownModSeq()
	if err := c.Do(ctx, &imapclient.Noop{}); err != nil {
		return err
	}
	c.Seen = seen
	return nil
}

// isMirroredFrom reports whether all that the mailbox's mirror knows has come from c, and no write on
// another connection waits for its check.
func (b *box) isMirroredFrom(c *imapclient.Conn) bool {
	return b.mirrorBacklog(c).isPending() && !b.currentWatcher().hasRequests() && c.Quiet()
}

// isCurrentOn reports whether the server has reported on c all changes that the session's clients may
// know.
func (b *box) isCurrentOn(c *imapclient.Conn) bool {
	known := b.knownModSeq()
	return known != 0 && max(c.ModSeq(), c.Seen) >= known && c.Quiet()
}

// knownModSeq returns the latest mod-sequence that this node knows, or 0 if the server does not
// number changes.
func (b *box) knownModSeq() mailbox.ModSeq {
	if n, ok := b.source.(*nativeSource); ok {
		return n.at().modseq
	}
	return 0
}

// outcomeUnknown reports whether a write may have been done, although its answer was lost. Callers
// then resync too, since sessions must get the effects of the write.
func outcomeUnknown(err error) bool { return mailbox.KindOf(err) == mailbox.Unknown }

// partlyDone returns the error of an operation. If the operation failed after a part of it was
// done, the error has the kind Unknown.
func partlyDone(op string, done bool, err error) error {
	if err == nil || !done {
		return err
	}
	return &mailbox.Error{Kind: mailbox.Unknown, Op: op, Text: "only a part of it was done", Err: err}
}
