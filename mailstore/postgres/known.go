package postgres

import (
	"sync"

	"github.com/starling-mail/starling/mailbox"
)

// maxKnown limits the number of mailbox rows that are remembered.
const maxKnown = 4096

// known remembers mailbox rows as this node last saw them. Other nodes may have changed them since.
// So the server checks a remembered row when a transaction relies on it (a guess, see tx).
type known struct {
	mu sync.Mutex
	m  map[mailbox.ID]*remembered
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
	r := k.m[id]
	if r == nil || r.shared {
		return nil
	}
	return r.box.clone()
}

// put remembers a row that this node has just read, or has written in a transaction.
func (k *known) put(b *box, written bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	old := k.m[b.ID]
	if k.m == nil {
		k.m = make(map[mailbox.ID]*remembered)
	}
	if old == nil && len(k.m) >= maxKnown {
		for id := range k.m { // an arbitrary one
			delete(k.m, id)
			break
		}
	}
	if written || old == nil || old.box.ModSeq <= b.ModSeq { // a write may have overtaken the read
		k.m[b.ID] = &remembered{box: b.clone(), shared: written && old != nil && old.box.ModSeq != b.was.modseq}
	}
}

// forget drops a row that may be wrong.
func (k *known) forget(id mailbox.ID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.m, id)
}
