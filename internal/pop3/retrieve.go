package pop3

import (
	"context"
	"fmt"
	"math"

	"github.com/starling-mail/starling/mailbox"
)

const allLines = math.MaxUint64

func (s *Session) retr(ctx context.Context, req request) error {
	sent, err := s.send(ctx, req, fmt.Sprintf("+OK %d octets", req.message.size), allLines)
	if sent {
		req.message.retrieved = true
	}
	return err
}

func (s *Session) top(ctx context.Context, req request) error {
	_, err := s.send(ctx, req, "+OK", req.lines)
	return err
}

// send answers with the header of a message and some lines of its body. A failure of the store ends
// the session, so that a pipelined DELE and QUIT cannot remove mail that the client has not got.
func (s *Session) send(ctx context.Context, req request, status string, bodyLines uint64) (sent bool, err error) {
	text, err := s.drop.open(ctx, req.number)
	switch {
	case err == nil:
	case ctx.Err() != nil:
		return false, context.Cause(ctx)
	case mailbox.KindOf(err) == mailbox.Expunged:
		s.say("-ERR Another client has deleted the message")
		return false, nil
	case mailbox.KindOf(err) == mailbox.Corrupt: // it must not block the messages after it
		s.noteDamage(ctx, req, err)
		req.message.unreadable = true
		s.say("-ERR [SYS/PERM] The message is damaged")
		return false, nil
	default:
		s.say("-ERR [SYS/TEMP] The store is unavailable")
		return false, err
	}
	defer text.Close()

	if s.buffer == nil {
		s.buffer = make([]byte, bufferSize)
	}
	s.say(status)
	err = copyLines(s.w, text, s.buffer, bodyLines)
	if mailbox.KindOf(err) == mailbox.Corrupt {
		s.noteDamage(ctx, req, err)
	}
	if err != nil {
		return false, err // without the final dot, so the client discards the message
	}
	s.say(".")
	return true, nil
}
