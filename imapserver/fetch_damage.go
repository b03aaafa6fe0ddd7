package imapserver

import (
	"bytes"
	"io"

	"github.com/starling-mail/starling/internal/mailstore/suspects"
	"github.com/starling-mail/starling/mailbox"
)

// A damaged message shows only while it is read. Once the size of a literal has been sent, the
// server can only close the connection, and the client would ask for the same message again and
// again. So FETCH reads the first maxPrefetch bytes before it answers, and all bytes of a message
// that is a suspect already.
const maxPrefetch = 1 << 20

func (w *sectionWriter) suspectKey() suspects.Key {
	return suspects.Key{Box: w.key.box, UID: w.key.uid}
}

// addSuspect records that the message could not be read.
func (w *sectionWriter) addSuspect(cause error) {
	w.srv.opts.Suspects.Add(suspects.Message{
		Key:     w.suspectKey(),
		User:    w.user.Name,
		Mailbox: w.session.name,
		Damaged: mailbox.KindOf(cause) == mailbox.Corrupt && !w.account.onBackend(),
	})
}

// prefetch reads the prepared sections before the response begins, so that damage can still be
// answered with NO.
func (w *sectionWriter) prefetch() error {
	suspect := w.srv.opts.Suspects.Has(w.suspectKey())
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
		if suspect && section.Size() == w.body.Size() {
			w.srv.opts.Suspects.Remove(w.suspectKey())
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
