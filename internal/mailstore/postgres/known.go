package postgres

import (
	"sync"

	"github.com/starling-mail/starling/internal/base/lru"
	"github.com/starling-mail/starling/mailbox"
)

// maxKnown limits the number of mailbox rows that are remembered.
const maxKnown = 4096

// known remembers mailbox rows as this node last saw them. Other nodes may have changed them since.
// So the server checks a remembered row when a transaction relies on it (a guess, see tx).
type known struct {
	mu   sync.Mutex
	rows lru.Map[mailbox.ID, remembered]
}

type remembered struct {
	box *box
	// shared is set if another node wrote to the mailbox between the last two writes of this node.
	// Then the remembered row is probably outdated, and is not used.
	shared bool
}

// guess returns a copy of a mailbox's row if it is probably up to date, or nil.
func (k *known) guess(id mailbox.ID) *box {
	k.mu.Lock()
	defer k.mu.Unlock()
	r := k.rows.Get(id)
	if r == nil || r.shared {
		return nil
	}
	return r.box.clone()
}

// put remembers a row that this node has just read, or has written in a transaction.
func (k *known) put(b *box, written bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	old := k.rows.Get(b.ID)
	if old != nil && !written && old.box.ModSeq > b.ModSeq {
		return // a write has overtaken the read
	}
	shared := old != nil && written && old.box.ModSeq != b.was.modseq
	*k.rows.At(b.ID, 1) = remembered{box: b.clone(), shared: shared}
	if k.rows.Size() > maxKnown {
		k.rows.RemoveOldest()
	}
}

// forget drops a row that may be wrong.
func (k *known) forget(id mailbox.ID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.rows.Remove(id)
}
