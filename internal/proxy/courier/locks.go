package courier

import (
	"context"
	"slices"
	"strings"
	"sync"
)

// Locks has a lock for each mailbox of a server. The zero value is ready for use.
//
// A Holder gets all its locks at once, and has none while it waits. So there is no deadlock, and a slow
// command delays only the commands that need its mailbox.
type Locks struct {
	mu     sync.Mutex
	queues map[string][]*Holder // by account: the Holders that have or await locks, oldest first
}

// A Holder takes locks for one connection. Any goroutine may use it.
type Holder struct {
	locks   *Locks
	account string

	// locks.mu guards these fields.
	mailboxes []string
	granted   chan struct{} // closed when the wait ends; nil unless the Holder waits
}

// NewHolder returns a Holder for a connection to an account. Many user databases ignore the name's case.
func (l *Locks) NewHolder(account string) *Holder {
	return &Holder{locks: l, account: strings.ToLower(account)}
}

// Lock waits until h has the locks of all mailboxes. h must have none before, and has none after an error.
func (h *Holder) Lock(ctx context.Context, mailboxes []string) error {
	select {
	case <-h.enqueue(mailboxes):
		return nil
	case <-ctx.Done():
		h.Unlock()
		return context.Cause(ctx)
	}
}

func (h *Holder) enqueue(mailboxes []string) <-chan struct{} {
	l := h.locks
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.queues == nil {
		l.queues = map[string][]*Holder{}
	}
	granted := make(chan struct{})
	h.granted = granted
	h.mailboxes = mailboxes
	l.queues[h.account] = append(l.queues[h.account], h)
	grant(l.queues[h.account])
	return granted
}

// Unlock releases the locks of h, if it has any. h may be nil.
func (h *Holder) Unlock() {
	if h == nil {
		return
	}
	l := h.locks
	l.mu.Lock()
	defer l.mu.Unlock()
	h.mailboxes = nil
	h.granted = nil
	queue := slices.DeleteFunc(l.queues[h.account], func(other *Holder) bool { return other == h })
	if len(queue) == 0 {
		delete(l.queues, h.account)
		return
	}
	l.queues[h.account] = queue
	grant(queue)
}

// Waits reports whether h waits for another Holder. h may be nil.
func (h *Holder) Waits() bool {
	if h == nil {
		return false
	}
	h.locks.mu.Lock()
	defer h.locks.mu.Unlock()
	return h.granted != nil
}

// grant ends the wait of each Holder whose mailboxes are free.
func grant(queue []*Holder) {
	for _, h := range queue {
		if h.granted != nil && !slices.ContainsFunc(queue, h.isBlockedBy) {
			close(h.granted)
			h.granted = nil
		}
	}
}

func (h *Holder) isBlockedBy(other *Holder) bool {
	return other.granted == nil && slices.ContainsFunc(other.mailboxes, h.needs)
}

// needs ignores case, because Courier accepts any spelling of INBOX at the start of a name.
func (h *Holder) needs(mailbox string) bool {
	return slices.ContainsFunc(h.mailboxes, func(name string) bool { return strings.EqualFold(name, mailbox) })
}
