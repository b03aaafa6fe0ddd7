package fs

import (
	"errors"
	"io"
	"syscall"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

type unreadableFile struct {
	File
	err error
}

func (f unreadableFile) ReadAt([]byte, int64) (int, error) { return 0, f.err }

// TestReadDuringOutage: the loss of a file server is temporary, and a bad sector is not.
func TestReadDuringOutage(t *testing.T) {
	for _, c := range []struct {
		err    error
		shared bool
		want   mailbox.Kind
	}{
		{syscall.ESTALE, false, mailbox.Unavailable},
		{syscall.ENOTCONN, true, mailbox.Unavailable},
		{syscall.EIO, true, mailbox.Unavailable},
		{syscall.EIO, false, mailbox.Other},
		{io.EOF, true, mailbox.Other},
	} {
		b := &opened{File: unreadableFile{err: c.err}, shared: c.shared}
		_, err := b.ReadAt(nil, 0)
		if mailbox.KindOf(err) != c.want || !errors.Is(err, c.err) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
