package incoming

import (
	"context"
	"errors"
	"io"
	"sync"
	"syscall"

	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/mailbox"
)

// A blobRef keeps a new blob while drafts and appends use it. The last user deletes the blob,
// unless a message has it. From then on the store decides: a blob stays while any body names it.
//
// The methods add and release do nothing for nil, the blobRef of a draft without a blob.
type blobRef struct {
	rc   *Receiver
	id   blob.ID
	size int64  // of the blob
	sum  uint32 // CRC-32 of the bytes in its frames

	mu     sync.Mutex
	users  int
	owned  bool                   // a message uses the blob, or this is unknown
	copies map[*Receiver]*blobRef // made by Adopt; this one is one of their users
}

// put stores a new blob. The caller is the first user of the blobRef.
func (rc *Receiver) put(ctx context.Context, r io.Reader) (ref *blobRef, err error) {
	ref = &blobRef{rc: rc, id: rc.NewBlob(), users: 1, copies: make(map[*Receiver]*blobRef)}
	rc.track(ref.id, true)
	ref.size, err = rc.blobs.Put(ctx, ref.id, r)
	if err != nil {
		rc.track(ref.id, false)
		if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
			err = mailbox.NoSpace("receive", err)
		}
		return nil, err
	}
	return ref, nil
}

// add adds a user. Only another user may call it.
func (ref *blobRef) add() {
	if ref != nil {
		ref.mu.Lock()
		defer ref.mu.Unlock()
		ref.users++
	}
}

// release removes a user. Set stored if a message now uses the blob, or if this is unknown.
func (ref *blobRef) release(stored bool) {
	if ref == nil {
		return
	}
	ref.mu.Lock()
	defer ref.mu.Unlock()
	ref.owned = ref.owned || stored
	ref.users--
	if ref.users > 0 {
		return
	}
	if !ref.owned {
		// If the deletion fails, maintenance deletes the blob later.
		_ = ref.rc.blobs.Delete(context.Background(), ref.id)
	}
	ref.rc.track(ref.id, false)
	for _, c := range ref.copies {
		c.release(false)
	}
}
