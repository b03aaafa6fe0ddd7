package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"github.com/minio/minio-go/v7"

	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/mailbox"
)

// tailSize is the number of bytes at the end of a blob that are read together, and stored beside the
// chunk. Readers look there for the table of frames, and then return to the first chunk.
const tailSize = 16 << 10

// opened is an open blob. It stores the chunk that was read last, so that small or repeated reads
// need few requests.
type opened struct {
	s    *Store
	ctx  context.Context // for all requests
	id   blob.ID
	size int64
	once sync.Once

	mu    sync.Mutex
	at    int64  // offset of chunk
	chunk []byte // immutable; replaced as a whole
	tail  []byte // the end of the blob, once it was asked for; immutable
}

// first reads the first chunk of a blob, and stores the size of the blob in o.size.
func (s *Store) first(ctx context.Context, o *opened) ([]byte, error) {
	b := make([]byte, s.o.Chunk)
	n, header, err := s.get(ctx, o.id, b, 0)
	if resp := response(err); resp.StatusCode == http.StatusRequestedRangeNotSatisfiable {
		return nil, s.empty(ctx, o.id) // the blob has no first byte
	}
	if err != nil {
		return nil, err
	}
	_, total, _ := strings.Cut(header.Get("Content-Range"), "/")
	if total == "" { // the server ignored the range and sent the whole blob
		total = header.Get("Content-Length")
	}
	if o.size, err = strconv.ParseInt(total, 10, 64); err != nil {
		return nil, fmt.Errorf("size of the blob: %w", err)
	}
	if int64(n) != min(o.size, int64(len(b))) {
		return nil, fmt.Errorf("received %d of %d bytes", n, o.size)
	}
	return b[:n:n], nil
}

// empty checks that a blob whose first byte cannot be read is really empty. Otherwise it returns an
// error.
func (s *Store) empty(ctx context.Context, id blob.ID) error {
	ctx, cancel := context.WithTimeout(ctx, s.o.Timeout)
	defer cancel()
	var info minio.ObjectInfo
	err := s.request(ctx, func(c client) (err error) {
		info, err = c.StatObject(ctx, s.o.Bucket, s.name(id), minio.StatObjectOptions{})
		return err
	})
	if err == nil && info.Size != 0 {
		err = fmt.Errorf("the object has %d bytes, but the server refuses to send any", info.Size)
	}
	return err
}

// get reads a blob from an offset into b with one request, and returns the number of bytes.
func (s *Store) get(ctx context.Context, id blob.ID, b []byte, offset int64) (int, http.Header, error) {
	ctx, cancel := context.WithTimeout(ctx, s.o.Timeout)
	defer cancel()
	var opts minio.GetObjectOptions
	if err := opts.SetRange(offset, offset+int64(len(b))-1); err != nil {
		return 0, nil, err
	}
	var body io.ReadCloser
	var header http.Header
	err := s.request(ctx, func(c client) (err error) {
		body, _, header, err = c.GetObject(ctx, s.o.Bucket, s.name(id), opts)
		return err
	})
	if err != nil {
		return 0, nil, err
	}
	defer body.Close()
	// It is an error if fewer bytes than Content-Length arrive. A Content-Length below len(b) is no
	// error, because the blob may end there.
	length, err := strconv.ParseInt(header.Get("Content-Length"), 10, 64)
	if err != nil {
		return 0, nil, fmt.Errorf("length of the answer: %w", err)
	}
	n, err := io.ReadFull(body, b[:min(int64(len(b)), length)])
	if err == io.EOF && length > 0 {
		err = io.ErrUnexpectedEOF
	}
	return n, header, err
}

// Size implements blob.Blob.
func (o *opened) Size() int64 { return o.size }

// ReadAt implements blob.Blob.
func (o *opened) ReadAt(p []byte, off int64) (n int, err error) {
	const op = "read blob"
	if off < 0 {
		return 0, &mailbox.Error{Kind: mailbox.Other, Op: op, Err: errors.New("negative offset")}
	}
	for n < len(p) {
		at := off + int64(n)
		if at >= o.size {
			return n, io.EOF
		}
		o.mu.Lock()
		begin, chunk := o.at, o.chunk
		if tailAt := o.size - int64(len(o.tail)); at >= tailAt {
			begin, chunk = tailAt, o.tail
		}
		o.mu.Unlock()
		if at < begin || at >= begin+int64(len(chunk)) {
			if begin, chunk, err = o.fetch(at); err != nil {
				return n, readFailure(op, err)
			}
		}
		n += copy(p[n:], chunk[at-begin:])
	}
	return n, nil
}

// fetch reads the chunk that begins at this offset, or the tail. It returns the offset and the
// bytes, and keeps both for later reads.
func (o *opened) fetch(at int64) (int64, []byte, error) {
	tailAt := max(o.size-int64(min(tailSize, o.s.o.Chunk)), 0)
	at = min(at, tailAt)
	b := make([]byte, min(int64(o.s.o.Chunk), o.size-at))
	n, header, err := o.s.get(o.ctx, o.id, b, at)
	if err != nil {
		return 0, nil, err
	}
	if n != len(b) {
		return 0, nil, fmt.Errorf("received %d of %d bytes", n, len(b))
	}
	if got := header.Get("Content-Range"); at > 0 && !strings.HasSuffix(got, fmt.Sprint("/", o.size)) {
		return 0, nil, fmt.Errorf("received the range %q of a blob with %d bytes", got, o.size)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if at == tailAt {
		o.tail = b
	} else {
		o.at, o.chunk = at, b
	}
	return at, b, nil
}

// Close implements blob.Blob. It may be called twice.
func (o *opened) Close() error {
	o.once.Do(func() { o.s.release(o.ctx, o.id) })
	return nil
}
