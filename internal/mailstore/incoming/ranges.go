package incoming

import (
	"context"
	"io"

	"github.com/starling-mail/starling/internal/mailstore/blob"
)

// tableSize is the number of bytes that hold the table of frames of a message of up to 20 MiB.
const tableSize = 4 << 10

// ranges is a blob with frames that is read without reading ahead, for a reader of only one frame.
type ranges struct {
	ctx   context.Context
	blobs blob.Store
	id    blob.ID
	size  int64
	tail  []byte // the end of the blob, where the table is read in several steps
}

func openRanges(ctx context.Context, blobs blob.Store, id blob.ID, size int64) (*ranges, error) {
	if size <= 0 {
		return nil, io.ErrUnexpectedEOF
	}
	r := &ranges{ctx: ctx, blobs: blobs, id: id, size: size}
	tail := make([]byte, min(size, tableSize))
	if _, err := r.ReadAt(tail, size-int64(len(tail))); err != nil {
		return nil, err
	}
	r.tail = tail
	return r, nil
}

func (r *ranges) ReadAt(p []byte, offset int64) (n int, err error) {
	tailAt := r.size - int64(len(r.tail))
	switch {
	case len(p) == 0 || offset >= r.size:
	case offset >= tailAt:
		n = copy(p, r.tail[offset-tailAt:])
	default:
		n, err = r.blobs.ReadRange(r.ctx, r.id, p, offset)
	}
	if err == nil && n < len(p) {
		return n, io.EOF
	}
	return n, err
}

func (r *ranges) Size() int64 { return r.size }

func (*ranges) Close() error { return nil }
