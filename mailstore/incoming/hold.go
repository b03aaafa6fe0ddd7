package incoming

import (
	"context"
	"errors"
	"io"
	"sync"
	"syscall"

	"github.com/starling-mail/starling/blob"
	"github.com/starling-mail/starling/mailbox"
)

// A hold keeps a new blob while drafts and appends use it. The last user deletes the blob, unless a
// message has it. From then on the store decides: a blob stays while any body names it.
//
// The methods add and release do nothing for nil, the hold of a draft without a blob.
type hold struct {
	rc   *Receiver
	id   blob.ID
	size int64  // of the blob
	sum  uint32 // CRC-32 of the bytes in its frames

	mu     sync.Mutex
	users  int
	owned  bool                // a message uses the blob, or this is unknown
	copies map[*Receiver]*hold // made by Adopt; this hold is one of their users
}

// put stores a new blob. The caller is the first user of the hold.
func (rc *Receiver) put(ctx context.Context, r io.Reader) (h *hold, err error) {
	h = &hold{rc: rc, id: rc.NewBlob(), users: 1, copies: make(map[*Receiver]*hold)}
	rc.track(h.id, true)
	if h.size, err = rc.blobs.Put(ctx, h.id, r); err != nil {
		rc.track(h.id, false)
		if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
			err = mailbox.NoSpace("receive", err)
		}
		return nil, err
	}
	return h, nil
}

// add adds a user. Only another user may call it.
func (h *hold) add() {
	if h != nil {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.users++
	}
}

// release removes a user. Set stored if a message now uses the blob, or if this is unknown.
func (h *hold) release(stored bool) {
	if h == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.owned = h.owned || stored
	if h.users--; h.users > 0 {
		return
	}
	if !h.owned {
		// If the deletion fails, maintenance deletes the blob later.
		_ = h.rc.blobs.Delete(context.Background(), h.id)
	}
	h.rc.track(h.id, false)
	for _, c := range h.copies {
		c.release(false)
	}
}
