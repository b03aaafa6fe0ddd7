package imapserver

import (
	"bytes"
	"io"
	"sync"

	"github.com/starling-mail/starling/internal/base/lru"
	"github.com/starling-mail/starling/mailbox"
)

// A damaged message shows only while it is read. Once the size of a literal has been sent, the
// server can only close the connection, and the client would ask for the same message again and
// again. So FETCH reads the first maxPrefetch bytes before it answers, and all bytes of a message
// that has already ended a connection.
const (
	maxPrefetch = 1 << 20
	maxSuspects = 10_000 // messages that a suspectSet remembers
)

// A suspectSet has the messages that could not be read to their end while they were being sent.
type suspectSet struct {
	mu       sync.Mutex
	messages lru.Map[bodyKey, struct{}]
}

func (s *suspectSet) add(key bodyKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.messages.At(key, 1)
	if s.messages.Size() > maxSuspects {
		s.messages.RemoveOldest()
	}
}

func (s *suspectSet) has(key bodyKey) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.messages.Get(key) != nil
}

// prefetch reads the prepared sections before the response begins, so that damage can still be
// answered with NO.
func (w *sectionWriter) prefetch() error {
	suspect := w.srv.suspects.has(w.key)
	size := int64(0)
	for i := range w.pieces {
		size += w.pieces[i].size
	}
	size = min(size, maxPrefetch)
	w.prefetched, _ = w.srv.prefetchPool.Get().(*bytes.Buffer)
	if w.prefetched == nil {
		w.prefetched = new(bytes.Buffer)
	}
	w.prefetched.Grow(int(size))
	free := w.prefetched.AvailableBuffer()[:size]
	for i := range w.pieces {
		p := &w.pieces[i]
		section, stored := p.data.(*io.SectionReader)
		if !stored { // find has read the bytes of this piece already
			continue
		}
		head := free[:min(section.Size(), int64(len(free)))]
		free = free[len(head):]
		_, err := io.ReadFull(section, head)
		if err == nil && suspect {
			_, err = io.Copy(io.Discard, io.NewSectionReader(section, 0, section.Size()))
		}
		if err != nil {
			return unreadable(err)
		}
		p.data = io.MultiReader(bytes.NewReader(head), section)
	}
	return nil
}

// A cutShortError means that a message could not be read after its literal had begun.
type cutShortError struct{ err error }

func (e *cutShortError) Error() string { return "message cut short: " + e.err.Error() }
func (e *cutShortError) Unwrap() error { return e.err }

// unreadable is the error for an existing message whose bytes cannot be read.
func unreadable(err error) error {
	if mailbox.KindOf(err) == mailbox.Corrupt {
		return err
	}
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: "read message", Err: err}
}
