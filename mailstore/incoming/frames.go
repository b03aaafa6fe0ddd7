package incoming

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	seekable "github.com/SaveTheRbtz/zstd-seekable-format-go/pkg"

	"github.com/starling-mail/starling/blob"
	"github.com/starling-mail/starling/mailbox"
)

const (
	// frameSize is the number of bytes in one frame before compression. A reader of one byte must
	// unpack all of them.
	frameSize = 64 << 10
	// sizeField is the number of bytes with the blob's size, at the beginning of the data of a
	// body with the encoding Frames.
	sizeField = 8
)

// A framer reads the bytes of src as frames, followed by their table. It returns errors of src
// unchanged.
type framer struct {
	src     io.Reader // nil after its end
	encoder *seekable.Encoder
	plain   bytes.Buffer
	packed  []byte // not read yet
}

func (f *framer) Read(p []byte) (n int, err error) {
	if len(f.packed) == 0 {
		if f.src == nil {
			return 0, io.EOF
		}
		f.plain.Reset()
		// Unlike io.ReadFull, CopyN tells the end of src from a sender that was interrupted.
		switch n, readErr := io.CopyN(&f.plain, f.src, frameSize); {
		case readErr != nil && readErr != io.EOF:
			return 0, readErr
		case n > 0:
			f.packed, err = f.encoder.Encode(f.plain.Bytes())
		default:
			f.src = nil
			f.packed, err = f.encoder.EndStream()
		}
	}
	n = copy(p, f.packed)
	f.packed = f.packed[n:]
	return n, err
}

// BlobSize returns the size that the blob of b must have if its message has the given size.
func (b *Stored) BlobSize(size int64) int64 {
	if b.Encoding == Frames && len(b.Data) >= sizeField {
		return int64(binary.BigEndian.Uint64(b.Data))
	}
	return size
}

// Open opens a stored message of the given size. The error is of kind NonExistent if its blob is
// missing, and of kind Corrupt if the body is damaged.
func (c *Codec) Open(ctx context.Context, blobs blob.Store, b *Stored, size int64) (blob.Blob, error) {
	if b.Blob.IsZero() {
		body, err := c.Unpack(b.Data, b.Encoding, size)
		if err != nil {
			return nil, err
		}
		return inline{bytes.NewReader(body)}, nil
	}
	stored, err := blobs.Open(ctx, b.Blob)
	if err != nil {
		return nil, err
	}
	body := stored
	switch {
	case stored.Size() != b.BlobSize(size):
		err = fmt.Errorf("it has %d bytes instead of %d", stored.Size(), b.BlobSize(size))
	case b.Encoding == Frames && len(b.Data) >= sizeField:
		if body, err = c.OpenFrames(b.Data[sizeField:], stored); err == nil && body.Size() != size {
			err = fmt.Errorf("its message has %d bytes instead of %d", body.Size(), size)
		}
	case b.Encoding != Plain:
		err = errors.New("unknown encoding")
	}
	if err != nil {
		stored.Close()
		return nil, damaged(fmt.Errorf("blob %s: %w", b.Blob, err))
	}
	return body, nil
}

// inline is a body that is stored in the database.
type inline struct{ *bytes.Reader }

func (inline) Close() error { return nil }

// OpenFrames returns the bytes of own, followed by the content of a blob with frames. Closing the
// result closes the blob. Each frame is compared with its checksum when it is read.
func (c *Codec) OpenFrames(own []byte, stored blob.Blob) (blob.Blob, error) {
	frames, err := seekable.NewReader(io.NewSectionReader(stored, 0, stored.Size()), c.dec)
	if err != nil {
		return nil, err
	}
	table, err := frames.SeekTable()
	return &framed{Closer: stored, own: own, frames: frames, size: int64(len(own)) + int64(table.Size())}, err
}

type framed struct {
	io.Closer
	own    []byte
	frames *seekable.Reader
	size   int64
}

func (f *framed) Size() int64 { return f.size }

func (f *framed) ReadAt(p []byte, off int64) (n int, err error) {
	if 0 <= off && off < int64(len(f.own)) {
		n = copy(p, f.own[off:])
	}
	more, err := f.frames.ReadAt(p[n:], off+int64(n-len(f.own)))
	if err != nil && err != io.EOF {
		err = damaged(err)
	}
	return n + more, err
}

// damaged returns an error of kind Corrupt, unless the blob store has failed for the moment.
func damaged(err error) error {
	if _, known := errors.AsType[*mailbox.Error](err); known {
		return err
	}
	return &mailbox.Error{Kind: mailbox.Corrupt, Op: "read body", Err: err}
}
