package postgres

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// TestConnectionsLost cuts connections at random moments during many writes. No acknowledged
// message may be lost, and the store must recover by itself.
func TestConnectionsLost(t *testing.T) {
	r, url := between(t, database(t))
	s := open(t, Options{URL: url})
	_, inbox := addAccount(t, s, "ada")
	l := newLedger()
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for ctx.Err() == nil {
				if l.append(s, inbox) != nil {
					testwait.Pace(ctx, time.Millisecond)
				}
			}
		})
	}
	for range 30 {
		testwait.Pace(ctx, rand.N(150*time.Millisecond))
		r.cut()
	}
	stop()
	wg.Wait()
	l.resumes(t, s, inbox)
	l.compare(t, s, inbox)
}

// TestSlowDatabase locks a mailbox for longer than the store waits. An append must fail after the
// timeout, and reads must succeed.
func TestSlowDatabase(t *testing.T) {
	t.Parallel()
	url := database(t)
	s := open(t, Options{URL: url, Timeout: shortTimeout})
	_, inbox := addAccount(t, s, "ada")
	l := newLedger()
	if err := l.append(s, inbox); err != nil {
		t.Fatal(err)
	}
	c, err := pgx.Connect(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(context.Background())
	if _, err := c.Exec(t.Context(), `BEGIN; SELECT 1 FROM mailboxes FOR UPDATE`); err != nil {
		t.Fatal(err)
	}
	err = l.append(s, inbox) // without the timeout, this would never end
	if k := mailbox.KindOf(err); k != mailbox.Unavailable && k != mailbox.Unknown {
		t.Errorf("append: %v", err)
	}
	if _, err := s.Snapshot(t.Context(), inbox); err != nil { // reads do not wait
		t.Errorf("read: %v", err)
	}
	if _, err := c.Exec(t.Context(), `ROLLBACK`); err != nil {
		t.Fatal(err)
	}
	l.resumes(t, s, inbox)
	l.compare(t, s, inbox)
}

// TestStuckNetwork simulates a network that accepts all data and delivers nothing, like a firewall
// that has lost its state. No call may wait for ever.
func TestStuckNetwork(t *testing.T) {
	t.Parallel()
	r, url := between(t, database(t))
	s := open(t, Options{URL: url, Timeout: shortTimeout, ResolveTimeout: shortTimeout, MaintainEvery: time.Hour})
	_, inbox := addAccount(t, s, "ada")
	l := newLedger()
	for range 2 {
		if err := l.append(s, inbox); err != nil {
			t.Fatal(err)
		}
	}
	release := r.hold()
	var calls sync.WaitGroup
	calls.Go(func() {
		if k := mailbox.KindOf(l.append(s, inbox)); k != mailbox.Unavailable && k != mailbox.Unknown {
			t.Errorf("append: kind %q", k)
		}
	})
	calls.Go(func() {
		if _, err := s.Snapshot(context.Background(), inbox); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("read: %v", err)
		}
	})
	calls.Go(func() {
		var many imap.UIDSet
		for uid := imap.UID(1); uid < 1000; uid += 2 {
			many = append(many, imap.UIDRange{Start: uid, Stop: uid})
		}
		if err := s.Page(context.Background(), inbox, many, mailstore.FieldFlags, 500, new(mailstore.Page)); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("read of many ranges: %v", err)
		}
	})
	calls.Wait()
	release()
	l.resumes(t, s, inbox)
	l.compare(t, s, inbox)
}
