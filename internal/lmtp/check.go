package lmtp

import (
	"context"
	"errors"

	"github.com/emersion/go-smtp"

	"github.com/starling-mail/starling/internal/frontend/callout"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/mailbox"
)

// CheckRecipient returns the error with which RCPT would refuse an address, or nil. If another server
// keeps the user's mail, that server is asked by RCPT, for the null sender. No message is sent.
func (s *Server) CheckRecipient(ctx context.Context, address string) error {
	ctx, operation := s.o.Gate.Delivery(ctx)
	defer operation.End()
	envelope := trace{utf8: true} // the address may need it
	r, err := s.resolveIn(ctx, envelope, address)
	if err != nil {
		return err
	}
	if r.route != nil {
		h := hops{}
		defer h.close()
		return h.add(ctx, s, envelope, r)
	}
	if s.o.Full == nil || r.Room {
		return nil
	}
	full, _ := s.o.Full(ctx, r.User.Account) // after an error, the delivery would decide
	if full {
		return &mailbox.Error{Kind: mailbox.OverQuota, Op: "recipient", Text: "mailbox is full"}
	}
	return nil
}

// requestCallout follows a refusal of RCPT, which may be the recipient's fault or an outage. The node finds
// that out with other recipients.
func (s *session) requestCallout(to recipient, err error) {
	_, replied := errors.AsType[*smtp.SMTPError](err)
	name := s.srv.bareName(to.address)
	switch {
	case name == "", s.deliveryResult(err).Outcome == clientstage.Aborted:
	case s.srv.classify(err).KnowsUser():
	case to.route == nil:
		s.srv.frontend.Stages().RefusedAt(callout.ThisNode, name)
	case replied: // a broken connection needs no callout
		s.srv.frontend.Stages().RefusedAt(to.route.Address, name)
	}
}
