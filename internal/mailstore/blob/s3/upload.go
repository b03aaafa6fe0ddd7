package s3

import (
	"context"
	"io"

	"github.com/minio/minio-go/v7"

	"github.com/starling-mail/starling/internal/mailstore/blob"
)

// Each upload request has the SHA-256 of its body, and the object store refuses a body with another
// hash. So after success, all bytes have arrived. The sizes in the answers would prove less, and
// Google's answers contain no sizes.

// putWhole stores a blob by one request.
func (s *Store) putWhole(ctx context.Context, id blob.ID, p *part) error {
	return s.request(ctx, func(c client) error {
		_, err := c.PutObject(ctx, s.o.Bucket, s.name(id), p.Reader(), p.Size(), "", p.sum,
			minio.PutObjectOptions{DisableContentSha256: true}) // affects only signatures by chunks, which Google refuses
		return err
	})
}

// putParts stores a blob by several requests. p has the first part of the blob, and is then
// the buffer for the others, which come from src. Each part is complete before its request is
// sent, so a slow client delays no request. If src fails, putParts returns the error of src.
func (s *Store) putParts(ctx context.Context, id blob.ID, p *part, src *source) (err error) {
	name := s.name(id)
	var upload string
	err = s.request(ctx, func(c client) (err error) {
		upload, err = c.NewMultipartUpload(ctx, s.o.Bucket, name, minio.PutObjectOptions{})
		return err
	})
	if err != nil {
		return err
	}
	if upload == "" { // package minio accepts any well-formed page
		return errGateway
	}
	defer func() {
		if err != nil {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.o.Timeout)
			defer cancel()
			_ = s.client.Current().AbortMultipartUpload(ctx, s.o.Bucket, name, upload) // otherwise the bucket's lifecycle rule removes the parts
		}
	}()
	var parts []minio.CompletePart
	for p.Size() > 0 {
		var done minio.ObjectPart
		err := s.request(ctx, func(c client) (err error) {
			done, err = c.PutObjectPart(ctx, s.o.Bucket, name, upload, len(parts)+1, p.Reader(), p.Size(),
				minio.PutObjectPartOptions{Sha256Hex: p.sum, DisableContentSha256: true})
			return err
		})
		if err != nil {
			return err
		}
		parts = append(parts, minio.CompletePart{PartNumber: done.PartNumber, ETag: done.ETag})
		if err := p.fill(src); err != nil {
			return err
		}
	}
	return s.request(ctx, func(c client) error {
		_, err := c.CompleteMultipartUpload(ctx, s.o.Bucket, name, upload, parts, minio.PutObjectOptions{})
		return err
	})
}

// A source counts the bytes read from r, and stores the error of r.
type source struct {
	r   io.Reader
	n   int64
	err error
}

func (s *source) Read(b []byte) (int, error) {
	if s.err != nil {
		return 0, s.err
	}
	n, err := s.r.Read(b)
	s.n += int64(n)
	s.err = err
	return n, err
}

// failed reports whether reading r ended with an error other than io.EOF.
func (s *source) failed() bool { return s.err != nil && s.err != io.EOF }
