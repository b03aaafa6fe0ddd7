package lmtp

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/emersion/go-smtp"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/frontend/gate"
	"github.com/starling-mail/starling/mailbox"
)

// A session implements smtp.LMTPSession for one connection.
type session struct {
	srv  *Server
	ctx  context.Context // ends after the grace period at shutdown
	conn *conn
	smtp *smtp.Conn
	log  zerolog.Logger
	runs sync.WaitGroup // LMTPData

	// For BDAT, go-smtp runs LMTPData in another goroutine, and the client may abort the
	// transaction at the same time. So these fields need a lock.
	mu sync.Mutex
	tx transaction
	// unfinished means that a message is being received, or that the client has aborted it.
	unfinished bool
	// hasBegun is set from MAIL until Reset. LMTPData takes tx earlier.
	hasBegun bool
}

// A transaction is the envelope of a message: the sender, and the recipients so far.
type transaction struct {
	open       bool // MAIL was accepted
	from       string
	fromPath   string // see arguments.path
	helo       string
	via        string // see trace
	utf8       bool
	recipients []recipient
	hops       hops // to the servers of some recipients
}

// close ends the connections to other servers, and the deliveries to all recipients.
func (tx transaction) close() {
	tx.hops.close()
	for _, r := range tx.recipients {
		r.operation.End()
	}
}

var _ smtp.LMTPSession = (*session)(nil)

// Reset ends the transaction. If the client aborts a message between two chunks (BDAT), Reset
// closes the connection. The reason is that go-smtp v0.25.1 does not wait for its goroutine that
// runs LMTPData. On an open connection, go-smtp would report the result of the aborted message as
// the result of the next one.
func (s *session) Reset() {
	s.mu.Lock()
	tx, unfinished := s.tx, s.unfinished
	s.tx = transaction{}
	endsTransaction := s.hasBegun
	s.hasBegun = false
	s.mu.Unlock()
	if unfinished {
		s.conn.Conn.Close()
	}
	tx.close()
	s.runs.Wait()
	s.conn.work.Set(0) // go-smtp has sent the replies
	if endsTransaction {
		s.conn.endTransaction()
	} else {
		s.conn.inviteMail()
	}
	s.conn.tap().EndMail()
	s.conn.inEnvelope.Store(true)
}

// Logout ends the connections to other servers.
func (s *session) Logout() error {
	s.Reset()
	return nil
}

// Mail begins a transaction. go-smtp has already checked that the announced SIZE is within the
// limit.
func (s *session) Mail(from string, o *smtp.MailOptions) error {
	from = senderOf(from)
	if hasControl(from) {
		return reply(553, 5, 1, 7, "address has a control character")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tx.open {
		// If a second MAIL were allowed, go-smtp would keep the recipients of the first one (RFC
		// 5321 §4.1.4).
		return reply(503, 5, 5, 1, "MAIL within a transaction")
	}
	mayBegin := !s.conn.isFinished() && s.conn.work.Set(ending.InTransaction)
	if !mayBegin {
		return s.conn.refuseWork()
	}
	s.hasBegun = true
	s.conn.expectsMail.Store(true)
	s.tx = transaction{open: true, from: from, helo: s.smtp.Hostname(), via: s.conn.via, utf8: o.UTF8, hops: hops{}}
	s.tx.fromPath = s.conn.original.path
	s.conn.inEnvelope.Store(true)
	return nil
}

// Rcpt adds a recipient if the address belongs to a user.
func (s *session) Rcpt(to string, _ *smtp.RcptOptions) error {
	s.conn.work.Set(ending.InTransaction | ending.Running)
	defer s.conn.work.Set(ending.InTransaction)
	to = unqualify(to)
	s.conn.tapRecipient(to)
	pending := s.beginDelivery(to)
	defer pending.Cancel() // DATA decides about an accepted recipient
	r, err := s.awaitRecipient(to)
	if err != nil {
		pending.End(s.deliveryResult(err))
		s.srv.answered(err)
		s.refused(to, sentAs{}, err)
		r.address = to
		s.keepRefusal("RCPT", r, err)
		return s.srv.status(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tx.recipients = append(s.tx.recipients, r)
	return nil
}

// awaitRecipient repeats tryRecipient while the server is slow. A node that is stopping leaves the mail to
// the others.
func (s *session) awaitRecipient(to string) (recipient, error) {
	began := time.Now()
	for {
		r, err := s.tryRecipient(to)
		retry := awaitRetry(s.ctx, began, err)
		if !retry || s.conn.work.Planned() {
			return r, err
		}
	}
}

// tryRecipient finds a recipient, and asks its server or the store. Without an error, the caller must end
// the recipient's operation.
func (s *session) tryRecipient(to string) (recipient, error) {
	ctx, operation := s.srv.o.Gate.Delivery(s.ctx)
	tx := s.transaction()
	envelope := trace{from: tx.from, fromPath: tx.fromPath, utf8: tx.utf8, via: tx.via}
	r, err := s.srv.resolveIn(ctx, envelope, to)
	r.operation = operation
	s.conn.tap().Recipient(r.User.Name) // the address may be an alias
	r.client = s.conn
	r.isRemote = true
	r.original = s.conn.original
	if err == nil && r.route != nil {
		err = tx.hops.add(s.ctx, s.srv, envelope, r)
	} else if err == nil && s.srv.o.Full != nil && !r.Room {
		// After an error, the delivery decides.
		if full, _ := s.srv.o.Full(s.ctx, r.User.Account); full {
			err = &mailbox.Error{Kind: mailbox.OverQuota, Op: "recipient", Text: "mailbox is full"}
		}
	}
	if err != nil {
		operation.End()
	}
	return r, err
}

// Data is never called, because go-smtp calls LMTPData for LMTP.
func (s *session) Data(io.Reader) error { return reply(503, 5, 5, 1, "DATA was called for LMTP") }

// LMTPData receives the message and delivers it to each recipient.
func (s *session) LMTPData(r io.Reader, status smtp.StatusCollector) error {
	tx, ok := s.detach()
	if !ok {
		return s.srv.status(smtp.ErrDataReset)
	}
	defer s.runs.Done()
	defer tx.close()
	s.conn.work.Set(ending.Running)
	r, skipRest := s.conn.message(r)
	received, err := s.srv.spooler.receive(r)
	skipRest()
	s.mu.Lock()
	s.unfinished = errors.Is(err, smtp.ErrDataReset)
	s.mu.Unlock()
	if err != nil {
		s.log.Warn().Err(err).Str("from", tx.from).Msg("mail not received")
		s.beginDelivery(tx.recipients[0].address).End(s.receptionResult(err)) // one mail is one attempt
		for _, to := range tx.recipients {
			s.srv.answered(err)
			s.keepRefusal("DATA", to, err)
		}
		return s.srv.status(err) // the same for all recipients
	}
	defer received.Close()
	mayDeliver := s.conn.work.Set(ending.Running | ending.Writing)
	if !mayDeliver {
		return reply(421, 4, 3, 2, string(s.conn.work.Reason()))
	}
	m := mail{trace: s.srv.newTrace(tx.from, tx.helo, s.conn.RemoteAddr()), spool: received, several: len(tx.recipients) > 1}
	defer m.finish()
	m.stop = s.conn.stop
	m.trace.utf8 = tx.utf8
	s.srv.took(m.spool.Size())
	m.sentAs = readSentAs(m.spool.Head())
	pending := make([]clientstage.Pending, len(tx.recipients))
	for i, to := range tx.recipients {
		pending[i] = s.beginDelivery(to.address)
		defer pending[i].Cancel() // in case of a panic
	}
	m.pending = pending
	passed := tx.hops.deliver(s.srv, m, tx.recipients)
	for i, to := range tx.recipients {
		err := passed[to.address]
		if to.route == nil {
			err = s.srv.newDelivery(&m, to).run(s.ctx)
		}
		pending[i].End(s.deliveryResult(err))
		s.srv.answered(err)
		if err != nil {
			s.refused(to.address, m.sentAs, err)
			s.keepRefusal("DATA", to, err)
		}
		status.SetStatus(qualify(to.address), s.srv.finalStatus(err))
	}
	// go-smtp uses this reply only for recipients without a status, but each recipient should have
	// one already.
	return reply(451, 4, 3, 0, "not delivered")
}

// detach moves the transaction to LMTPData, which then closes it. It returns false if the
// client has aborted the transaction already.
func (s *session) detach() (transaction, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	tx := s.tx
	if len(tx.recipients) == 0 {
		return tx, false
	}
	s.tx, s.unfinished = transaction{}, true
	s.runs.Add(1)
	return tx, true
}

func (s *session) transaction() transaction {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tx
}

// refused logs the reason why a recipient does not get the message. The identifiers in sentAs are
// empty if the message has not arrived yet.
func (s *session) refused(to string, as sentAs, err error) {
	level := zerolog.ErrorLevel
	switch mailbox.KindOf(err) {
	case mailbox.NonExistent, mailbox.NoPerm, mailbox.OverQuota, mailbox.TooBig, mailbox.Cannot, mailbox.Limit:
		level = zerolog.InfoLevel // caused by the sender or the recipient
	}
	if _, answer := errors.AsType[*smtp.SMTPError](err); answer && err != errLoop {
		level = zerolog.InfoLevel // the recipient's server has refused the mail
	}
	if errors.Is(err, errRedirectDeferred) {
		level = zerolog.WarnLevel
	}
	if errors.Is(err, gate.ErrPaused) {
		level = zerolog.InfoLevel // an administrator is migrating the user
	}
	line := s.log.WithLevel(level).Err(err).Str("to", to)
	if as != (sentAs{}) {
		line = line.Str("message_id", as.messageID).Str("queue_id", as.queueID)
	}
	line.Msg("mail refused")
}
