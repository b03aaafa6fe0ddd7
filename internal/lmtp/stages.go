package lmtp

import (
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/emersion/go-smtp"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/frontend/gate"
	"github.com/starling-mail/starling/internal/lmtp/lmtpreply"
	"github.com/starling-mail/starling/mailbox"
)

// This file records how deliveries fare, for "imapd status".

// beginDelivery records that the sender waits for the reply about a recipient.
func (s *session) beginDelivery(address string) clientstage.Pending {
	attempt := clientstage.Attempt{Protocol: "lmtp", Stage: clientstage.Delivery, Address: s.conn.Remote(), User: s.srv.bareName(address)}
	return s.srv.frontend.Stages().Begin(attempt)
}

// pauseAttempts precedes the waiting for sieve.smtp. That is a problem of its own, and no slow delivery.
func (m *mail) pauseAttempts() (resume func()) {
	var resumes []func()
	for _, attempt := range m.pending {
		resumes = append(resumes, attempt.Pause())
	}
	return func() {
		for _, resume := range resumes {
			resume()
		}
	}
}

// bareName returns one name for all details of an address, or "" for an invalid address.
func (s *Server) bareName(address string) string {
	candidates, _ := s.o.Names.Recipients(address)
	if len(candidates) == 0 {
		return ""
	}
	withoutDetail := slices.IndexFunc(candidates, func(c auth.Recipient) bool { return c.Detail != "" })
	return candidates[max(withoutDetail, 0)].Name
}

// deliveryResult judges the result for one recipient.
func (s *session) deliveryResult(err error) clientstage.Result {
	if err == nil {
		return clientstage.Result{}
	}
	onPurpose := errors.Is(err, gate.ErrPaused) || errors.Is(err, lmtpreply.ErrDeferred) || errors.Is(err, filters.ErrRejected)
	if s.ctx.Err() != nil || onPurpose {
		return clientstage.Result{Outcome: clientstage.Aborted}
	}
	answer, _ := errors.AsType[*smtp.SMTPError](s.srv.status(err))
	result := clientstage.Result{Outcome: clientstage.Refused, Err: fmt.Errorf("%d %s", answer.Code, answer.Message)}
	if !errors.Is(err, answer) {
		result.Err = fmt.Errorf("%w (%v)", result.Err, err)
	}
	result.Replied = errors.Is(err, answer) && err != errLoop
	class := s.srv.classify(err)
	result.OverQuota = class == lmtpreply.Quota && mailbox.KindOf(err) != mailbox.TooBig // that is the node's limit
	if class == lmtpreply.Server {
		result.Outcome = clientstage.Failed
	}
	if !answer.Temporary() {
		result.Impact = "The MTA bounces this mail."
	}
	if mailbox.KindOf(err) == mailbox.TooBig {
		result.Remedy = "Raise lmtp.max_message, or lower the MTA's size limit."
	}
	if errors.Is(err, ErrElsewhere) {
		result.Remedy = "Set lmtp in the [[upstream]], or let the MTA deliver to the backend."
	}
	return result
}

// receptionResult judges an error that has occurred while a message was received.
func (s *session) receptionResult(err error) clientstage.Result {
	if errors.Is(err, smtp.ErrDataReset) || errors.Is(err, net.ErrClosed) {
		return clientstage.Result{Outcome: clientstage.Aborted}
	}
	return s.deliveryResult(err)
}
