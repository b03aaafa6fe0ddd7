package imapimport

import (
	"errors"
	"io"
	"net/mail"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore/spool"
	"github.com/starling-mail/starling/mailbox"
)

// A spooledMessage is a message that was downloaded, but not appended yet.
type spooledMessage struct {
	uid      imap.UID // remote UID
	flags    mailbox.Flags
	received time.Time
	at, size int64 // position in the spool
	print    fingerprint
	suspect  bool // see looksTruncated
}

// A batch holds downloaded messages until they are appended. So the messages
// are not lost if the connection ends.
type batch struct {
	file    spool.Spool
	spooled []spooledMessage
	end     int64
}

// The largest size of a batch. One transaction appends the whole batch.
const (
	batchMessages = 200
	batchBytes    = 16 << 20
)

func (s *batch) full() bool { return len(s.spooled) >= batchMessages || s.end >= batchBytes }

// batchLength returns the number of messages for the next transaction. A spool that has waited for a
// check may be more than full.
func batchLength(list []spooledMessage) (n int) {
	var size int64
	for n < min(len(list), batchMessages) && size < batchBytes {
		size += list[n].size
		n++
	}
	return n
}

// write writes a message to the end of the file. The caller must then call add to keep the message.
// Otherwise the next write overwrites it.
func (s *batch) write(r io.Reader) (size int64, err error) {
	if err := s.file.Truncate(s.end); err != nil {
		return 0, errors.Join(spool.ErrWrite, err)
	}
	return io.Copy(&s.file, r)
}

func (s *batch) add(l spooledMessage, mayBeTruncated bool) (err error) {
	l.at = s.end
	s.end += l.size
	if l.received.IsZero() { // INTERNALDATE is missing or invalid
		if m, err := mail.ReadMessage(s.text(l)); err == nil {
			l.received, _ = m.Header.Date()
		}
	}
	if mayBeTruncated && l.size > 0 {
		l.suspect, err = looksTruncated(s.text(l))
		if err != nil {
			return err
		}
	}
	l.print, err = fingerprintOfIntact(s.text(l))
	if err != nil {
		return err
	}
	s.spooled = append(s.spooled, l)
	return nil
}

func (s *batch) text(l spooledMessage) *io.SectionReader {
	return io.NewSectionReader(&s.file, l.at, l.size)
}

// empty removes all messages.
func (s *batch) empty() error {
	s.spooled, s.end = s.spooled[:0], 0
	return s.file.Truncate(0)
}
