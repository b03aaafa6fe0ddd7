// Package s3 stores blobs in a bucket of an S3-compatible object store, one object for each blob.
//
// If a blob is deleted while this process has it open, the object is deleted when the blob is
// closed. The package does not know about readers in other processes. Before a caller deletes a
// blob, it must give these readers time to finish, as internal/mailstore/postgres does.
//
// If the process ends during an upload, the uploaded parts stay in the bucket, where List does not
// show them. A lifecycle rule of the bucket (AbortIncompleteMultipartUpload) removes them.
package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"strings"
	"sync"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/starling-mail/starling/internal/base/secret"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/mailbox"
)

// A Store stores blobs in a bucket. The names of their objects begin with Options.Prefix. Any
// number of Stores may use the same bucket and prefix.
type Store struct {
	o       Options
	client  *secret.Value[client]
	buffers partBuffers

	mu   sync.Mutex
	open map[blob.ID]*holding
}

// A holding counts the readers that have a blob open in this process.
type holding struct {
	readers int
	doomed  bool // to be deleted when the last reader has closed it
}

// Open returns the Store of a bucket. It fails if the bucket is unreachable or missing.
func Open(ctx context.Context, o Options) (*Store, error) {
	return openWithRoleAt(ctx, o, "")
}

// openWithRoleAt is Open with the URL of the service that has the credentials of the machine's role.
// If it is empty, package minio chooses the service.
func openWithRoleAt(ctx context.Context, o Options, roleURL string) (*Store, error) {
	const op = "open blobs"
	s := &Store{o: o.withDefaults(), open: make(map[blob.ID]*holding)}
	s.buffers.size = int64(s.o.PartSize)
	s.buffers.dir = s.o.TempDir
	if err := s3utils.CheckValidBucketName(o.Bucket); err != nil {
		return nil, &mailbox.Error{Kind: mailbox.Other, Op: op, Err: fmt.Errorf("blob/s3: %w", err)}
	}
	first, err := newClient(s.o, o.AccessKey, o.SecretKey, roleURL)
	if err != nil {
		return nil, &mailbox.Error{Kind: mailbox.Other, Op: op, Err: err}
	}
	s.client = secret.NewFunc(first, client.hasSameKeys)
	ctx, cancel := context.WithTimeout(ctx, s.o.Timeout)
	defer cancel()
	there, err := first.BucketExists(ctx, o.Bucket)
	if err == nil && !there {
		// The answer to HEAD has no body, so it may be a gateway's.
		_, _, err = s.get(ctx, blob.ID{}, make([]byte, 1), 0)
	}
	if response(err).StatusCode == http.StatusBadRequest {
		// Only the body of an answer to GET names the cause.
		_, _, cause := s.get(ctx, blob.ID{}, make([]byte, 1), 0)
		if response(cause).StatusCode == http.StatusBadRequest {
			err = cause
		}
	}
	if answered(err, minio.NoSuchBucket) {
		return nil, &mailbox.Error{Kind: mailbox.NonExistent, Op: op, Err: fmt.Errorf("the bucket %q does not exist", o.Bucket)}
	}
	if err != nil {
		return nil, failure(op, err)
	}
	return s, nil
}

func (s *Store) name(id blob.ID) string { return s.o.Prefix + id.String() }

// Put implements blob.Store. A blob shorter than Options.PartSize takes one request.
func (s *Store) Put(ctx context.Context, id blob.ID, r io.Reader) (int64, error) {
	const op = "store blob"
	if err := ctx.Err(); err != nil {
		return 0, failure(op, err)
	}
	p := s.buffers.get()
	defer s.buffers.release(p)
	src := &source{r: r}
	if err := p.fill(src); err != nil {
		return 0, err
	}
	var err error
	if p.Size() < int64(s.o.PartSize) {
		err = s.putWhole(ctx, id, p)
	} else {
		err = s.putParts(ctx, id, p, src)
	}
	if err == nil {
		return src.n, nil
	}
	if src.failed() {
		return 0, src.err
	}
	// The object may exist although the upload failed, because only the answer may have been lost.
	// If the removal fails, the object stays in the bucket as an orphan.
	_ = s.remove(context.WithoutCancel(ctx), id)
	return 0, failure(op, err)
}

// Open implements blob.Store. It reads the first Options.Chunk bytes, in one request.
func (s *Store) Open(ctx context.Context, id blob.ID) (blob.Blob, error) {
	const op = "open blob"
	if !s.hold(id) {
		return nil, &mailbox.Error{Kind: mailbox.NonExistent, Op: op, Err: errors.New("the blob is deleted")}
	}
	o := &opened{s: s, ctx: context.WithoutCancel(ctx), id: id}
	var err error
	if o.chunk, err = s.first(ctx, o); err != nil {
		s.release(o.ctx, id)
		return nil, readFailure(op, err)
	}
	return o, nil
}

// ReadRange implements blob.Store.
func (s *Store) ReadRange(ctx context.Context, id blob.ID, p []byte, offset int64) (int, error) {
	n, header, err := s.get(ctx, id, p, offset)
	if response(err).StatusCode == http.StatusRequestedRangeNotSatisfiable { // the blob is shorter
		return 0, nil
	}
	if err == nil && offset > 0 && header.Get("Content-Range") == "" {
		err = errors.New("the server ignores ranges")
	}
	return n, readFailure("read blob", err)
}

var _ blob.Prober = (*Store)(nil)

// Probe implements blob.Prober. It reads one byte, because HEAD succeeds for an archived object.
func (s *Store) Probe(ctx context.Context, id blob.ID) error {
	_, err := s.ReadRange(ctx, id, make([]byte, 1), 0)
	return err
}

// hold records that a blob is open, or returns false if the blob is deleted.
func (s *Store) hold(id blob.ID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.open[id]
	switch {
	case h == nil:
		s.open[id] = &holding{readers: 1}
	case h.doomed:
		return false
	default:
		h.readers++
	}
	return true
}

// release reverts hold. If no reader is left and Delete was called meanwhile, it deletes the
// object.
func (s *Store) release(ctx context.Context, id blob.ID) {
	s.mu.Lock()
	h := s.open[id]
	h.readers--
	last := h.readers == 0
	if last && !h.doomed {
		delete(s.open, id)
	}
	s.mu.Unlock()
	if last && h.doomed {
		// The blob stays in s.open during the removal, so that nobody can open it. If the removal
		// fails, the object stays in the bucket as an orphan.
		_ = s.remove(ctx, id)
		s.mu.Lock()
		delete(s.open, id)
		s.mu.Unlock()
	}
}

// Delete implements blob.Store.
func (s *Store) Delete(ctx context.Context, id blob.ID) error {
	s.mu.Lock()
	if h := s.open[id]; h != nil {
		h.doomed = true
		s.mu.Unlock()
		return nil
	}
	s.mu.Unlock()
	return failure("delete blob", s.remove(ctx, id))
}

func (s *Store) remove(ctx context.Context, id blob.ID) error {
	ctx, cancel := context.WithTimeout(ctx, s.o.Timeout)
	defer cancel()
	err := s.request(ctx, func(c client) error {
		return c.RemoveObject(ctx, s.o.Bucket, s.name(id), minio.RemoveObjectOptions{})
	})
	if answered(err, minio.NoSuchKey) {
		return nil
	}
	return err
}

// List implements blob.Store.
func (s *Store) List(ctx context.Context) iter.Seq2[blob.Info, error] {
	return func(yield func(blob.Info, error) bool) {
		for o := range s.client.Current().ListObjectsIter(ctx, s.o.Bucket, minio.ListObjectsOptions{Prefix: s.o.Prefix, Recursive: true}) {
			if o.Err != nil {
				yield(blob.Info{}, failure("list blobs", o.Err))
				return
			}
			id, err := blob.ParseID(strings.TrimPrefix(o.Key, s.o.Prefix))
			if err != nil || s.doomed(id) {
				continue // not a blob, or deleted
			}
			if !yield(blob.Info{ID: id, Size: o.Size, Modified: o.LastModified}, nil) {
				return
			}
		}
		if err := ctx.Err(); err != nil {
			yield(blob.Info{}, failure("list blobs", err))
		}
	}
}

func (s *Store) doomed(id blob.ID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.open[id]
	return h != nil && h.doomed
}

// IsRemote implements blob.Store.
func (*Store) IsRemote() bool { return true }

// Replaced implements blob.Store. A bucket has no directory.
func (*Store) Replaced() bool { return false }
