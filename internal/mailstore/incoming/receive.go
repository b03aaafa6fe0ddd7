// Package incoming receives messages for the stores that keep mail themselves. While it writes
// the bytes to memory or to a blob, it computes the structure, the hash and the thread. So the
// transaction only has to store the results.
package incoming

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"hash"
	"hash/crc32"
	"io"
	"sync"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/mailbox"
)

// A Receiver makes Drafts. Its methods may be called from any number of
// goroutines.
type Receiver struct {
	// NewBlob returns the ID of a new blob; default blob.NewID. It must not be changed after the
	// first message.
	NewBlob func() blob.ID
	// UseFrames reports whether a large message may get the encoding Frames; default never. It must
	// not be changed after the first message. A Codec that does not compress makes no frames.
	UseFrames func(context.Context) bool

	inline int
	limits message.Limits
	blobs  blob.Store
	codec  *Codec
	work   sync.Pool // of *work

	mu      sync.Mutex
	pending map[blob.ID]bool // blobs of drafts that no message owns yet
}

// work is the memory needed while receiving one message.
type work struct {
	parser *message.Parser
	hash   hash.Hash
	buf    []byte
}

// NewReceiver returns a Receiver that keeps messages of up to inline bytes (at
// most MaxInline) in memory, packed by codec, and puts larger ones into blobs.
func NewReceiver(inline int, limits message.Limits, blobs blob.Store, codec *Codec) *Receiver {
	rc := &Receiver{NewBlob: blob.NewID, inline: inline, limits: limits, blobs: blobs, codec: codec, pending: make(map[blob.ID]bool)}
	rc.work.New = func() any {
		return &work{parser: message.NewParser(limits), hash: sha256.New(), buf: make([]byte, inline+1)}
	}
	return rc
}

// Receive reads a message from src to its end. If the message has more than limit bytes, the error
// is of kind TooBig. An error of src is returned unchanged. If src is a mailstore.RecipientCopy, the
// draft may have the blob of the previous recipient.
func (rc *Receiver) Receive(ctx context.Context, src io.Reader, limit int64) (*Draft, error) {
	w := rc.work.Get().(*work)
	defer rc.work.Put(w)
	w.parser.Reset()
	w.hash.Reset()
	in := &tap{ctx: ctx, src: src, left: limit, parser: w.parser, hash: w.hash}

	d := &Draft{rc: rc}
	n, err := io.ReadFull(in, w.buf)
	switch {
	case err == nil: // more than the inline limit
		recipient, _ := src.(mailstore.RecipientCopy)
		if err := rc.receiveLarge(ctx, d, io.MultiReader(bytes.NewReader(w.buf), in), recipient); err != nil {
			return nil, err
		}
		d.Blob = d.blobRef.id
	case in.err == io.EOF:
		d.Data, d.Encoding = rc.codec.Pack(w.buf[:n])
	default:
		return nil, err
	}
	d.learn(w)
	return d, nil
}

func (rc *Receiver) usesFrames(ctx context.Context) bool {
	return rc.codec.enc != nil && rc.UseFrames != nil && rc.UseFrames(ctx)
}

// receiveLarge reads the message of d, and gives d a blobRef and the data that belong to its blob.
func (rc *Receiver) receiveLarge(ctx context.Context, d *Draft, r io.Reader, recipient mailstore.RecipientCopy) (err error) {
	if !rc.usesFrames(ctx) {
		d.blobRef, err = rc.put(ctx, r)
		return err
	}
	d.Encoding, d.Data = Frames, make([]byte, sizeField+recipient.Own)
	if _, err := io.ReadFull(r, d.Data[sizeField:]); err != nil {
		return err
	}
	if shared := rc.share(recipient.Previous); shared != nil {
		if err := shared.compare(r); err != nil {
			shared.release(false)
			return err
		}
		d.blobRef = shared
	} else {
		d.blobRef, err = rc.putFrames(ctx, r)
		if err != nil {
			return err
		}
	}
	binary.BigEndian.PutUint64(d.Data, uint64(d.blobRef.size))
	return nil
}

// putFrames is put for a blob with frames.
func (rc *Receiver) putFrames(ctx context.Context, r io.Reader) (*blobRef, error) {
	sum := crc32.NewIEEE()
	frames, err := newFramer(io.TeeReader(r, sum), rc.codec)
	if err != nil {
		return nil, err
	}
	ref, err := rc.put(ctx, frames)
	if err != nil {
		return nil, err
	}
	ref.sum = sum.Sum32()
	return ref, nil
}

// compare reads r to its end, and returns an error unless the blob has the same bytes.
func (ref *blobRef) compare(r io.Reader) error {
	sum := crc32.NewIEEE()
	if _, err := io.Copy(sum, r); err != nil {
		return err
	}
	if sum.Sum32() != ref.sum {
		return &mailbox.Error{Kind: mailbox.Other, Op: "receive", Err: errors.New("the copies of a mail differ")}
	}
	return nil
}

// share makes the caller a user of the blob of another recipient's draft. It returns nil if the
// draft has no blob to share.
func (rc *Receiver) share(other mailstore.Draft) *blobRef {
	if o, ok := other.(draftHolder); ok {
		if d := o.draft(); d.From(rc) && d.Encoding == Frames && d.use() {
			return d.blobRef
		}
	}
	return nil
}

// Preview returns the preview of a message that is in memory.
func (rc *Receiver) Preview(body []byte) string {
	w := rc.work.Get().(*work)
	defer rc.work.Put(w)
	w.parser.Reset()
	w.parser.Write(body)
	return w.parser.Finish().Preview
}

// track records that a blob belongs to a draft, or that it no longer does.
func (rc *Receiver) track(id blob.ID, pending bool) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if pending {
		rc.pending[id] = true
	} else {
		delete(rc.pending, id)
	}
}

// Pending reports whether a blob belongs to a draft. Such a blob is in use although no message
// refers to it yet.
func (rc *Receiver) Pending(id blob.ID) bool {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	return rc.pending[id]
}

// A tap reads from src, and also passes all bytes to the parser and the hash.
type tap struct {
	ctx    context.Context
	src    io.Reader
	left   int64 // remaining bytes of the limit
	err    error // the error that ended src
	parser *message.Parser
	hash   hash.Hash
}

func (t *tap) Read(b []byte) (int, error) {
	if t.err != nil {
		return 0, t.err
	}
	if err := t.ctx.Err(); err != nil {
		t.err = &mailbox.Error{Kind: mailbox.Unavailable, Op: "receive", Err: err}
		return 0, t.err
	}
	n, err := t.src.Read(b)
	t.left -= int64(n)
	if t.left < 0 {
		t.err = &mailbox.Error{Kind: mailbox.TooBig, Op: "receive"}
		return 0, t.err
	}
	t.parser.Write(b[:n])
	t.hash.Write(b[:n])
	t.err = err
	return n, err
}
