// Package spool holds messages on their way to a store or to another server.
package spool

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/starling-mail/starling/mailbox"
)

// ErrWrite is in the errors of Write, so that callers of io.Copy can tell them from errors of the
// sender.
var ErrWrite = errors.New("cannot write to the temporary folder")

// A Spool keeps its first bytes in memory, and the rest in a file. The file has no name, so it
// disappears even after a crash. Several goroutines may read at once, while none writes.
type Spool struct {
	Dir    string // for the file; empty: the system's directory for temporary files
	Memory int64  // the number of bytes that stay in memory

	head []byte
	file *os.File // nil until a byte does not fit into head
	size int64
}

// Write adds bytes at the end. An error is of kind mailbox.Unavailable.
func (s *Spool) Write(b []byte) (n int, err error) {
	n = int(min(int64(len(b)), max(s.Memory-s.size, 0)))
	s.head = append(s.head, b[:n]...)
	s.size += int64(n)
	if n == len(b) {
		return n, nil
	}
	if s.file == nil {
		s.file, err = os.CreateTemp(s.Dir, "message-")
		if err == nil {
			err = os.Remove(s.file.Name())
		}
	}
	if err == nil {
		var written int
		written, err = s.file.WriteAt(b[n:], s.size-s.Memory)
		n, s.size = n+written, s.size+int64(written)
	}
	if err != nil {
		err = &mailbox.Error{Kind: mailbox.Unavailable, Op: "receive", Err: fmt.Errorf("%w: %w", ErrWrite, err)}
	}
	return n, err
}

// ReadAt implements io.ReaderAt.
func (s *Spool) ReadAt(b []byte, at int64) (n int, err error) {
	wanted := len(b)
	b = b[:min(int64(wanted), max(s.size-at, 0))]
	if at < int64(len(s.head)) {
		n = copy(b, s.head[at:])
	}
	if n < len(b) {
		var read int
		read, err = s.file.ReadAt(b[n:], at+int64(n)-s.Memory)
		n += read
	}
	if err == nil && n < wanted {
		err = io.EOF
	}
	return n, err
}

// Reader returns a reader for all bytes.
func (s *Spool) Reader() io.Reader { return io.NewSectionReader(s, 0, s.size) }

// Head returns the bytes that are in memory.
func (s *Spool) Head() []byte { return s.head }

// Size returns the number of bytes.
func (s *Spool) Size() int64 { return s.size }

// Truncate drops all bytes but the first size.
func (s *Spool) Truncate(size int64) error {
	s.size = min(s.size, size)
	s.head = s.head[:min(s.size, s.Memory)]
	if s.file == nil {
		return nil
	}
	return s.file.Truncate(max(s.size-s.Memory, 0))
}

// Close frees the file. Later reads of its bytes fail.
func (s *Spool) Close() error {
	if s.file == nil {
		return nil
	}
	return s.file.Close()
}
