package lmtp

import (
	"errors"

	"github.com/emersion/go-smtp"

	"github.com/starling-mail/starling/internal/lmtp/lmtpreply"
	"github.com/starling-mail/starling/mailbox"
)

// classify returns the class of the reply for err.
func (s *Server) classify(err error) lmtpreply.Class {
	if _, passedOn := errors.AsType[*lmtpreply.Refusal](err); passedOn {
		return lmtpreply.Classify(err)
	}
	return lmtpreply.Classify(s.status(err))
}

// status converts err to the reply for one recipient (RFC 5321 §4.2, RFC 3463). The reply is
// temporary unless the error is certainly permanent, so that the sender tries again.
func (s *Server) status(err error) error {
	if err == nil {
		return nil
	}
	if reply, ok := errors.AsType[*smtp.SMTPError](err); ok {
		return reply // from go-smtp, which could not read the message
	}
	if errors.Is(err, ErrElsewhere) {
		return reply(451, 4, 3, 5, ErrElsewhere.Error()) // a route is missing, here or in the MTA
	}
	if errors.Is(err, errRedirectDeferred) {
		return reply(451, 4, 2, 4, "the recipient's mail cannot be forwarded now, try again later")
	}
	switch mailbox.KindOf(err) {
	case mailbox.NonExistent:
		return reply(550, 5, 1, 1, "no such user here")
	case mailbox.NoPerm:
		return reply(450, 4, 2, 1, "mailbox is disabled, try again later")
	case mailbox.OverQuota:
		if s.o.OverQuotaPermanent {
			return reply(552, 5, 2, 2, "mailbox is full")
		}
		return reply(452, 4, 2, 2, "mailbox is full, try again later")
	case mailbox.TooBig:
		return reply(552, 5, 3, 4, "message is too big")
	case mailbox.Limit:
		return reply(452, 4, 3, 1, "limit reached, try again later")
	case mailbox.Cannot:
		return reply(553, 5, 1, 3, "not an address that mail can be delivered to")
	}
	return reply(451, 4, 3, 0, "temporary failure, try again later")
}

// finalStatus is status for the reply after the message. For nil, go-smtp would answer "queued".
func (s *Server) finalStatus(err error) error {
	if err == nil {
		return reply(250, 2, 0, 0, "delivered")
	}
	return s.status(err)
}

func reply(code, class, subject, detail int, text string) *smtp.SMTPError {
	return &smtp.SMTPError{Code: code, EnhancedCode: smtp.EnhancedCode{class, subject, detail}, Message: text}
}
