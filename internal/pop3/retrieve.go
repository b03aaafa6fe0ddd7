package pop3

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/starling-mail/starling/mailbox"
)

const allLines = math.MaxUint64

func (s *Session) retr(ctx context.Context, req request) error {
	sent, err := s.send(ctx, req.message, fmt.Sprintf("+OK %d octets", req.message.size), allLines)
	if sent {
		req.message.retrieved = true
	}
	return err
}

func (s *Session) top(ctx context.Context, req request) error {
	_, err := s.send(ctx, req.message, "+OK", req.lines)
	return err
}

// send answers with the header of a message and some lines of its body. A failure of the store ends
// the session, so that a pipelined DELE and QUIT cannot remove mail that the client has not got.
func (s *Session) send(ctx context.Context, m *message, status string, bodyLines uint64) (sent bool, err error) {
	body, err := s.drop.open(ctx, m)
	switch {
	case err == nil:
	case ctx.Err() != nil:
		return false, context.Cause(ctx)
	case mailbox.KindOf(err) == mailbox.Expunged:
		s.say("-ERR Another client has deleted the message")
		return false, nil
	case mailbox.KindOf(err) == mailbox.Corrupt: // it must not block the messages after it
		s.log.Error().Err(err).Uint32("uid", uint32(m.uid)).Msg("a message cannot be read")
		m.unreadable = true
		s.say("-ERR [SYS/PERM] The message is damaged")
		return false, nil
	default:
		s.say("-ERR [SYS/TEMP] The store is unavailable")
		return false, err
	}
	defer body.Close()

	if s.text == nil {
		s.text = bufio.NewReaderSize(nil, bufferSize)
	}
	s.text.Reset(io.NewSectionReader(body, 0, body.Size()))
	defer s.text.Reset(nil)
	s.say(status)
	err = copyLines(s.w, s.text, bodyLines)
	if err != nil {
		return false, err // without the final dot, so the client discards the message
	}
	s.say(".")
	return true, nil
}

// copyLines copies the header of a message and some lines of its body as a multi-line response
// (RFC 1939 §3): each line ends with CRLF, and a dot at its start is doubled. Lines may be longer
// than the buffer of r.
func copyLines(w *bufio.Writer, r *bufio.Reader, bodyLines uint64) error {
	inHeader := true
	previous := byte('\n') // the last byte that was read
	for inHeader || bodyLines > 0 {
		piece, err := r.ReadSlice('\n')
		if err != nil && err != io.EOF && !errors.Is(err, bufio.ErrBufferFull) {
			return err
		}
		if len(piece) == 0 {
			break
		}
		startsLine := previous == '\n'
		if startsLine && piece[0] == '.' {
			w.WriteByte('.')
		}
		err = writePiece(w, piece, previous)
		if err != nil {
			return err
		}
		previous = piece[len(piece)-1]

		switch {
		case previous != '\n':
		case inHeader:
			inHeader = !startsLine || !isEmptyLine(piece)
		default:
			bodyLines--
		}
	}
	if previous != '\n' {
		return writePiece(w, []byte("\n"), previous)
	}
	return nil
}

// writePiece writes a part of a line, and adds the CR that its end lacks.
func writePiece(w *bufio.Writer, piece []byte, previous byte) error {
	text, endsLine := bytes.CutSuffix(piece, []byte("\n"))
	if len(text) > 0 {
		previous = text[len(text)-1]
	}
	if !endsLine || previous == '\r' {
		_, err := w.Write(piece)
		return err
	}
	w.Write(text)
	_, err := w.WriteString("\r\n")
	return err
}

func isEmptyLine(line []byte) bool {
	return string(line) == "\r\n" || string(line) == "\n"
}
