package postgres

import (
	"context"
	"sync"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// A ledger records acknowledged appends, and compares them with the mailbox.
type ledger struct {
	mu       sync.Mutex
	next     int
	done     map[int64]int // sizes of acknowledged messages, by UID
	perhaps  map[int64]int // number of appends with an unknown outcome, by size
	failures map[mailbox.Kind]int
}

func newLedger() *ledger {
	return &ledger{done: make(map[int64]int), perhaps: make(map[int64]int), failures: make(map[mailbox.Kind]int)}
}

// append appends a message of a unique size, and records the outcome.
func (l *ledger) append(s *Store, box mailbox.ID) error {
	l.mu.Lock()
	l.next++
	size := 1000 + l.next
	l.mu.Unlock()
	m := mail(size, 1)
	m = append(m, make([]byte, size-len(m))...)
	c, err := try(s, box, m)
	l.mu.Lock()
	defer l.mu.Unlock()
	switch k := mailbox.KindOf(err); {
	case err == nil:
		l.done[int64(c.Added[0].Start)] = size
	case k == mailbox.Unknown:
		l.perhaps[int64(size)]++
		l.failures[k]++
	default:
		l.failures[k]++
	}
	return err
}

// compare checks that the mailbox has all acknowledged messages, and otherwise only messages whose
// outcome was unknown.
func (l *ledger) compare(t *testing.T, s *Store, box mailbox.ID) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	var p mailstore.Page
	if err := s.Page(context.Background(), box, imap.UIDSet{{Start: 1, Stop: maxUID}}, mailstore.FieldSize, 1<<20, &p); err != nil {
		t.Fatal(err)
	}
	extra := 0
	for _, r := range p.Rows {
		size, ok := l.done[int64(r.UID)]
		switch {
		case ok && int64(size) == r.Size:
			delete(l.done, int64(r.UID))
		case !ok && l.perhaps[r.Size] > 0:
			l.perhaps[r.Size]--
			extra++
		default:
			t.Errorf("unexpected message %d of %d bytes", r.UID, r.Size)
		}
	}
	for uid, size := range l.done {
		t.Errorf("acknowledged message %d of %d bytes is lost", uid, size)
	}
	t.Logf("%d messages, %d of them with an unknown outcome; failures %v", len(p.Rows), extra, l.failures)
	for k, n := range l.failures {
		if k != mailbox.Unavailable && k != mailbox.Unknown {
			t.Errorf("%d failures of kind %q", n, k)
		}
	}
}

// resumes waits until the store accepts writes again.
func (l *ledger) resumes(t *testing.T, s *Store, box mailbox.ID) {
	t.Helper()
	testwait.Until(t, "the store accepts writes again", func() bool {
		err := l.append(s, box)
		if err != nil {
			t.Log("the store refuses a write:", err)
		}
		return err == nil && s.Ready(context.Background()) == nil
	})
}
