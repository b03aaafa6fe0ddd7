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

// A flakyFile fails its first read.
type flakyFile struct {
	File
	err error
}

func (f *flakyFile) ReadAt(p []byte, _ int64) (int, error) {
	err := f.err
	f.err = nil
	if err != nil {
		return 0, err
	}
	return copy(p, "mail"), nil
}

func TestReadFailsOnce(t *testing.T) {
	for _, fault := range []error{syscall.EIO, syscall.ENOMEM, syscall.EAGAIN} {
		b := &opened{File: &flakyFile{err: fault}}
		got := make([]byte, 4)
		_, err := b.ReadAt(got, 0)
		if err != nil || string(got) != "mail" {
			t.Errorf("after %v: got %q and %v", fault, got, err)
		}
	}
}
