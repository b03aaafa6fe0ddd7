package lmtp

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// Deliver delivers the message in r to the user with this name or address. The address may have a
// detail, as in user+detail@example.org. from is the sender in the envelope, and may be
// empty. Lines may end in LF. Like mail by LMTP, it waits for a slow server of a pool. If ctx ends after
// another server has got the whole message, Deliver waits for that server's reply, at most Options.Grace.
//
// The error is of kind NonExistent, NoPerm (the user is disabled), OverQuota, TooBig or Cannot (the
// address is invalid, or the error matches filters.ErrRejected), or is an error of the store.
func (s *Server) Deliver(ctx context.Context, to, from string, r io.Reader) error {
	return s.deliverFrom(ctx, to, from, r, false)
}

// DeliverNotice is Deliver for the node's own messages, which no filter may discard, answer or hold up.
func (s *Server) DeliverNotice(ctx context.Context, to string, r io.Reader) error {
	return s.deliverFrom(ctx, to, "", r, true)
}

// receiveMail reads a message that does not come by LMTP. The caller must close its spool.
func (s *Server) receiveMail(ctx context.Context, from string, r io.Reader) (*mail, error) {
	if hasControl(from) {
		return nil, &mailbox.Error{Kind: mailbox.Cannot, Op: "sender", Text: "address has a control character"}
	}
	trace := s.newTrace(from, "", nil)
	spool, err := s.spooler.receive(r)
	if err != nil {
		return nil, err
	}
	return &mail{trace: trace, spool: spool, sentAs: readSentAs(spool.Head()), stop: ctx}, nil
}

func (s *Server) deliverFrom(ctx context.Context, to, from string, r io.Reader, unfiltered bool) (err error) {
	defer func() { s.answered(err) }()
	m, err := s.receiveMail(ctx, from, r) // before the route, so that a slow sender keeps no user on a server
	if err != nil {
		return err
	}
	defer m.spool.Close()
	m.unfiltered = unfiltered
	count := sync.OnceFunc(func() { s.took(m.spool.Size()) })
	began := time.Now()
	for {
		err := s.tryDelivery(ctx, to, m, count)
		retry := awaitRetry(ctx, began, err)
		if !retry {
			return err
		}
	}
}

// tryDelivery is one attempt of Deliver. It calls found if the recipient exists.
func (s *Server) tryDelivery(ctx context.Context, to string, m *mail, found func()) error {
	ctx, operation := s.o.Gate.Delivery(ctx)
	defer operation.End()
	rcpt, err := s.resolve(ctx, to)
	if err != nil {
		return err
	}
	found()
	if rcpt.route == nil {
		defer m.finish()
		return s.newDelivery(m, rcpt).run(ctx)
	}
	return s.forwardWithGrace(ctx, *m, rcpt)
}
