package routed_test

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/mailstore/routed"
	"github.com/starling-mail/starling/mailbox"
)

var errDiskFull = errors.New("the disk is full")

// A failingQueue refuses one kind of operation. Like the real store, it records events only for
// existing groups.
type failingQueue struct {
	eventStore
	refuses atomic.Value // "open", "lease", "write" or ""
}

func newFailingQueue(refuses string) *failingQueue {
	q := &failingQueue{Groups: memory.New(memory.Options{}).Open(memory.Node{})}
	q.refuses.Store(refuses)
	return q
}

func (q *failingQueue) open() (routed.EventStore, error) {
	if q.refuses.Load() == "open" {
		return nil, errDiskFull
	}
	return q, nil
}

func (q *failingQueue) LeaseGroup(ctx context.Context, name, holder string, ttl time.Duration) (*mailstore.Lease, error) {
	if q.refuses.Load() == "lease" {
		return nil, errDiskFull
	}
	return q.Groups.LeaseGroup(ctx, name, holder, ttl)
}

func (q *failingQueue) RecordEvents(ctx context.Context, events []mailbox.Event) error {
	if q.refuses.Load() == "write" {
		return errDiskFull
	}
	groups, err := q.GroupList(ctx)
	if len(groups) == 0 {
		return err
	}
	return q.eventStore.RecordEvents(ctx, events)
}

// Only a lasting fault is reported. Afterwards, a new group gets the events of that time.
func TestRecorderRecovers(t *testing.T) {
	for _, operation := range []string{"open", "lease", "write"} {
		for _, lasts := range []time.Duration{time.Millisecond, time.Hour} {
			synctest.Test(t, func(t *testing.T) {
				q := newFailingQueue(operation)
				r := routed.NewRecorder(q.open, nil, zerolog.Nop())
				defer r.Close()
				_, _ = r.Groups().LeaseGroup(t.Context(), "hook", "a", time.Minute)
				r.Record([]mailbox.Event{{Name: "during"}})
				r.Flush(t.Context())
				time.Sleep(lasts)
				if got := r.Failure(); errors.Is(got, errDiskFull) != (lasts == time.Hour) {
					t.Errorf("%s fails for %v: got the failure %v", operation, lasts, got)
				}

				q.refuses.Store("")
				time.Sleep(2 * time.Second)
				r.Record([]mailbox.Event{{Name: "after"}})
				r.Flush(t.Context())
				if !slices.Equal(q.names, []string{"during", "after"}) || r.Failure() != nil {
					t.Errorf("%s has failed for %v: got the events %q and %v", operation, lasts, q.names, r.Failure())
				}
			})
		}
	}
}

func TestRecorderLogsLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		r := routed.NewRecorder(newFailingQueue("open").open, nil, zerolog.New(&log))
		r.Record(make([]mailbox.Event, 10_001))
		r.Record(make([]mailbox.Event, 2))
		_, err := r.Groups().GroupList(t.Context())
		if mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("listing the groups: %v", err)
		}
		err = r.Close()
		if err != nil || !strings.Contains(log.String(), `"events":10003`) {
			t.Errorf("got %v and the log\n%s", err, &log)
		}
	})
}
