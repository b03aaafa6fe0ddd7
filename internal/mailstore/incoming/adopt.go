package incoming

import (
	"context"
	"io"

	"github.com/starling-mail/starling/internal/mailstore/blob"
)

// Adopt copies the draft d of another Receiver into rc; the two drafts are independent. source is
// the blob store of that Receiver. Drafts that have the same blob get the same copy of it, if rc
// uses frames.
func (rc *Receiver) Adopt(ctx context.Context, d *Draft, source blob.Store) (*Draft, error) {
	adopted := &Draft{
		rc:        rc,
		Bytes:     d.Bytes,
		Data:      d.Data,
		Encoding:  d.Encoding,
		EmailID:   d.EmailID,
		Structure: d.Structure,
		Preview:   d.Preview,
		Thread:    d.Thread,
		Keys:      d.Keys,
		HasID:     d.HasID,
	}
	if d.Blob.IsZero() {
		return adopted, nil
	}
	if !d.use() {
		return nil, notReceived("append")
	}
	defer d.blobRef.release(false)
	var err error
	if d.Encoding == Frames && rc.usesFrames(ctx) {
		adopted.blobRef, err = d.blobRef.copyTo(ctx, rc, source)
	} else {
		adopted.Data, adopted.Encoding = nil, Plain
		adopted.blobRef, err = rc.putPlain(ctx, source, &Stored{Data: d.Data, Encoding: d.Encoding, Blob: d.Blob}, d.Bytes)
	}
	if err != nil {
		return nil, err
	}
	adopted.Blob = adopted.blobRef.id
	return adopted, nil
}

// putPlain stores a whole message of another blob store as a new blob without frames.
func (rc *Receiver) putPlain(ctx context.Context, source blob.Store, b *Stored, size int64) (*blobRef, error) {
	body, err := rc.codec.Open(ctx, source, b, size)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	return rc.put(ctx, io.NewSectionReader(body, 0, size))
}

// copyTo makes the caller a user of the copy that rc has of the blob. The first call copies it.
func (ref *blobRef) copyTo(ctx context.Context, rc *Receiver, source blob.Store) (*blobRef, error) {
	ref.mu.Lock()
	defer ref.mu.Unlock()
	if ref.copies[rc] == nil {
		c, err := rc.putPlain(ctx, source, &Stored{Blob: ref.id}, ref.size) // the frames stay as they are
		if err != nil {
			return nil, err
		}
		ref.copies[rc] = c
	}
	ref.copies[rc].add()
	return ref.copies[rc], nil
}
