package incoming

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	seekable "github.com/SaveTheRbtz/zstd-seekable-format-go/pkg"
	"github.com/cespare/xxhash/v2"
	"github.com/klauspost/compress/zstd"

	"github.com/starling-mail/starling/internal/mailstore/blob"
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
	codec   *Codec
	encoder *seekable.Encoder // calls EncodeAll
	plain   bytes.Buffer      // not packed yet
	packed  []byte            // not read yet
	started bool              // the first frame is packed
}

func newFramer(src io.Reader, codec *Codec) (f *framer, err error) {
	f = &framer{src: src, codec: codec}
	f.encoder, err = seekable.NewEncoder(f)
	return f, err
}

// EncodeAll packs one frame. The first is read without the table, so it has a checksum of its own.
func (f *framer) EncodeAll(plain, dst []byte) []byte {
	if !f.started {
		return f.codec.headerEnc.EncodeAll(plain, dst)
	}
	return f.codec.enc.EncodeAll(plain, dst)
}

func (f *framer) Read(p []byte) (int, error) {
	if len(f.packed) == 0 {
		if err := f.packNext(); err != nil {
			return 0, err
		}
	}
	n := copy(p, f.packed)
	f.packed = f.packed[n:]
	return n, nil
}

// packNext puts the next frame into f.packed, or the table after the last frame. After the table it
// returns io.EOF.
func (f *framer) packNext() (err error) {
	if f.src == nil {
		return io.EOF
	}
	if f.plain.Len() == 0 {
		// Unlike io.ReadFull, CopyN tells the end of src from a sender that was interrupted.
		if _, err := io.CopyN(&f.plain, f.src, frameSize); err != nil && err != io.EOF {
			return err
		}
	}
	size := f.plain.Len()
	if size == 0 {
		f.src = nil
		f.packed, err = f.encoder.EndStream()
		return err
	}
	if !f.started {
		size = cmp.Or(headerEnd(f.plain.Bytes()), size)
	}
	f.packed, err = f.encoder.Encode(f.plain.Next(size))
	f.started = true
	return err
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
	var body blob.Blob = unframed{stored}
	switch {
	case stored.Size() != b.BlobSize(size):
		err = fmt.Errorf("it has %d bytes instead of %d", stored.Size(), b.BlobSize(size))
	case b.Encoding == Frames && len(b.Data) >= sizeField:
		body, err = c.OpenFrames(b.Data[sizeField:], stored)
		if err == nil && body.Size() != size {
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

// unframed is a body whose blob has the message as it is. Its errors are of the same kinds as those
// of frames.
type unframed struct{ blob.Blob }

func (u unframed) ReadAt(p []byte, off int64) (int, error) {
	n, err := u.Blob.ReadAt(p, off)
	if err != nil && err != io.EOF {
		return n, damaged(err)
	}
	return n, err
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
	return &framed{Blob: stored, own: own, table: table, dec: c.dec}, err
}

// framed reads frames into the same two buffers. The reader of the library allocates both for each
// frame, which takes as long as unpacking, and believes a size of 128 MiB in a damaged table.
type framed struct {
	blob.Blob
	own   []byte
	table seekable.SeekTable
	dec   *zstd.Decoder

	mu            sync.Mutex
	frame         seekable.FrameOffsetEntry // describes plain; zero: no frame
	packed, plain []byte
}

func (f *framed) Size() int64 { return int64(len(f.own)) + int64(f.table.Size()) }

func (f *framed) ReadAt(p []byte, off int64) (n int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if 0 <= off && off < int64(len(f.own)) {
		n = copy(p, f.own[off:])
	}
	for n < len(p) {
		at := uint64(off + int64(n-len(f.own)))
		frame, ok := f.table.EntryByDecompressedOffset(at)
		if !ok {
			return n, io.EOF
		}
		if frame != f.frame {
			if err := f.unpack(frame); err != nil {
				f.frame = seekable.FrameOffsetEntry{}
				return n, damaged(fmt.Errorf("frame at byte %d: %w", frame.CompressedOffset, err))
			}
			f.frame = frame
		}
		n += copy(p[n:], f.plain[at-frame.DecompressedOffset:])
	}
	return n, nil
}

// unpack reads a frame into f.plain.
func (f *framed) unpack(frame seekable.FrameOffsetEntry) (err error) {
	size := frame.CompressedSize
	if size > 2*frameSize {
		return errors.New("impossible size")
	}
	f.packed = slices.Grow(f.packed[:0], int(size))[:size]
	if _, err := f.Blob.ReadAt(f.packed, int64(frame.CompressedOffset)); err != nil && err != io.EOF { // a short frame fails below
		return err
	}
	f.plain, err = f.dec.DecodeAll(f.packed, f.plain[:0])
	if err == nil && (len(f.plain) != int(frame.DecompressedSize) || uint32(xxhash.Sum64(f.plain)) != frame.Checksum) {
		return errors.New("wrong checksum")
	}
	return err
}

// damaged returns an error of kind Corrupt, unless the blob store has failed for the moment.
func damaged(err error) error {
	if _, known := errors.AsType[*mailbox.Error](err); known {
		return err
	}
	return &mailbox.Error{Kind: mailbox.Corrupt, Op: "read body", Err: err}
}
