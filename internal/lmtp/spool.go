package lmtp

import (
	"bufio"
	"io"
	"slices"
	"sync"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore/spool"
	"github.com/starling-mail/starling/mailbox"
)

// spoolMemory is the number of bytes of a message that stay in memory. The rest goes to a file.
// Most messages are smaller.
const spoolMemory = 128 << 10

var errSpoolFull = &mailbox.Error{Kind: mailbox.Limit, Op: "receive mail", Text: "other messages fill lmtp.spool_size"}

// A spooler receives messages, and limits the disk space of all together.
type spooler struct {
	dir        string
	maxMessage int64
	total      int64

	mu   sync.Mutex
	used int64
}

// A spooled is a message in a spooler.
type spooled struct {
	spool.Spool
	owner    *spooler
	reserved int64 // its part of owner.used; guarded by owner.mu
}

// receive reads a message from r to its end, and converts its line ends to CRLF, as IMAP requires
// (RFC 9051 §2.3.4). So a slow sender does not occupy the store, and an incomplete message is never
// delivered. The error is of kind TooBig if the message is larger than maxMessage, and of kind Limit
// if there is no room. Errors of r are returned unchanged. The caller must close the result.
func (p *spooler) receive(r io.Reader) (*spooled, error) {
	s := &spooled{Dir: p.dir, Memory: spoolMemory, owner: p}
	buffered := bufio.NewWriterSize(s, 32<<10) // r returns single lines
	_, err := buffered.ReadFrom(io.LimitReader(crlfReader(r), p.maxMessage+1))
	if err == nil {
		err = buffered.Flush()
	}
	if err == nil && s.Size() > p.maxMessage {
		err = &mailbox.Error{Kind: mailbox.TooBig, Op: "receive mail"}
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// Write adds bytes at the end, if the spooler has room.
func (s *spooled) Write(b []byte) (int, error) {
	inFile := max(s.Size()+int64(len(b))-spoolMemory, 0)
	if !s.reserve(inFile) {
		return 0, errSpoolFull
	}
	return s.Spool.Write(b)
}

// reserve sets the message's part of the spooler. A message that does not fit loses its part in the same
// step, and a single one always fits. So of several that fill the spooler together, one succeeds.
func (s *spooled) reserve(size int64) (fits bool) {
	p := s.owner
	p.mu.Lock()
	defer p.mu.Unlock()
	p.used -= s.reserved
	s.reserved = 0
	if size > 0 && p.used > 0 && p.used+size > p.total {
		return false
	}
	p.used += size
	s.reserved = size
	return true
}

// summarize parses the message.
func (s *spooled) summarize() (message.Summary, error) {
	parser := message.NewParser(message.Limits{})
	_, err := io.Copy(parser, s.Reader())
	if err != nil {
		return message.Summary{}, err
	}
	return parser.Finish().Summary(), nil
}

// Close frees the message's file and its room.
func (s *spooled) Close() error {
	defer s.reserve(0)
	return s.Spool.Close()
}

// crlfReader adds a CR before each LF that has none. It does not change a CR without an LF.
func crlfReader(r io.Reader) io.Reader {
	in, out, last := make([]byte, 4096), []byte(nil), byte(0)
	return &pieceReader{next: func() ([]byte, error) {
		n, err := r.Read(in)
		out = slices.Grow(out[:0], n)
		for _, b := range in[:n] {
			if b == '\n' && last != '\r' {
				out = append(out, '\r')
			}
			out, last = append(out, b), b
		}
		return out, err
	}}
}
