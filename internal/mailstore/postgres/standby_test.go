package postgres

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/e2e/pgtest"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// startSynchronous returns the URL of a primary, and its synchronous standby.
func startSynchronous(t *testing.T) (url string, standby *pgtest.Server) {
	t.Helper()
	primary := start(t, "synchronous_standby_names=*")
	t.Cleanup(func() { primary.Close() })
	standby, err := primary.Standby()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { standby.Close() })
	return primary.URL("postgres") + patientConnect, standby
}

// commitWithoutStandby begins a write to each mailbox, stops the standby, and lets the writes commit.
// It returns when they wait for the standby.
func commitWithoutStandby(t *testing.T, s *Store, standby *pgtest.Server, boxes ...mailbox.ID) <-chan error {
	t.Helper()
	results := make(chan error, len(boxes))
	stopped := make(chan struct{})
	for _, id := range boxes {
		begun := make(chan struct{})
		noteBegun := sync.OnceFunc(func() { close(begun) })
		r := &request{op: "test", boxes: []mailbox.ID{id}, reads: true, run: func(*tx) error {
			noteBegun()
			<-stopped
			return nil
		}}
		go func() { results <- s.write(t.Context(), r) }()
		<-begun
	}
	err := standby.Kill()
	close(stopped)
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, func() bool { return one[int](t, s.o.URL, `SELECT count(*) `+waitingWrites)+len(results) >= len(boxes) })
	return results
}

const waitingWrites = `FROM pg_stat_activity WHERE wait_event = 'SyncRep'
	AND pid IN (SELECT pid FROM pg_locks WHERE relation = 'mailboxes'::regclass)`

// TestLateStandby: mail can be read while writes wait, and they succeed if the standby returns in time.
func TestLateStandby(t *testing.T) {
	t.Parallel()
	url, standby := startSynchronous(t)
	s := open(t, Options{URL: url, Connections: 4, Timeout: time.Hour, ResolveTimeout: time.Hour, NoMaintenance: true})
	var boxes []mailbox.ID
	for n := range 8 {
		_, inbox := addAccount(t, s, fmt.Sprint("user", n))
		add(t, s, inbox, mail(n, 100))
		boxes = append(boxes, inbox)
	}
	locked := boxes[:cap(s.writeSlots)]
	results := commitWithoutStandby(t, s, standby, locked...)
	var deliveries sync.WaitGroup
	for _, box := range boxes {
		deliveries.Go(func() {
			if _, err := try(s, box, mail(0, 100)); err != nil {
				t.Error(err)
			}
		})
	}

	seen := mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.Flags{System: mailbox.Seen}, Implicit: true}
	if _, err := s.UpdateFlags(t.Context(), locked[0], imap.UIDSetNum(1), seen); !errors.Is(err, errNoStandby) {
		t.Errorf("the flag of a FETCH: %v", err)
	}
	if _, err := s.ClaimRecent(t.Context(), locked[0], 2); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("claim in a locked mailbox: %v", err)
	}
	body(t, s, locked[0], 1)

	// PostgreSQL now reports a success, although the standby lacks the commits.
	exec(t, url, `SELECT pg_cancel_backend(pid) `+waitingWrites)
	const resolving = `SELECT count(*) FROM pg_locks WHERE relation = 'compatibility'::regclass AND mode = 'RowExclusiveLock'`
	eventually(t, func() bool { return one[int](t, url, resolving)+len(results) >= len(locked) })
	if len(results) > 0 {
		t.Error("a write has returned without the standby")
	}
	body(t, s, locked[0], 1)

	if err := standby.Run(); err != nil {
		t.Fatal(err)
	}
	for range locked {
		if err := <-results; err != nil {
			t.Error(err)
		}
	}
	deliveries.Wait()
	eventually(t, func() bool { return one[int](t, url, `SELECT count(*) FROM messages WHERE flags <> 0`) == 1 })
}

// TestMissingStandby: after a timeout no node writes, until the standby is back. A lock has no such effect.
func TestMissingStandby(t *testing.T) {
	t.Parallel()
	url, standby := startSynchronous(t)
	o := Options{URL: url, Blobs: blobs(t), Timeout: shortTimeout, ResolveTimeout: time.Second, NoMaintenance: true}
	other := open(t, o)
	o.Connections = 1
	s := open(t, o)
	_, inbox := addAccount(t, s, "ada")
	_, locked := addAccount(t, s, "bob")
	add(t, s, locked, mail(0, 100))

	holder, err := pgx.Connect(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	defer holder.Close(t.Context())
	if _, err := holder.Exec(t.Context(), `begin; SELECT FROM mailboxes WHERE messages > 0 FOR UPDATE`); err != nil {
		t.Fatal(err)
	}
	if _, err := try(s, locked, mail(1, 100)); err == nil {
		t.Error("an append to a locked mailbox has succeeded")
	}
	add(t, s, inbox, mail(2, 100))

	if err := <-commitWithoutStandby(t, s, standby, inbox); mailbox.KindOf(err) != mailbox.Unknown {
		t.Errorf("the first write: %v", err)
	}
	// This node has not written, so it learns only after a heartbeat, which a busy machine delays.
	eventually(t, func() bool { return len(other.MissingStandbys()) == 1 })
	startedMeanwhile := open(t, o)
	nodes := []*Store{s, other, startedMeanwhile}
	for _, node := range nodes {
		_, err := try(node, inbox, mail(3, 100))
		if mailbox.KindOf(err) != mailbox.Unavailable || len(node.MissingStandbys()) != 1 {
			t.Errorf("a later write: %v; missing standbys: %q", err, node.MissingStandbys())
		}
		body(t, node, inbox, 1)
	}

	if err := standby.Run(); err != nil {
		t.Fatal(err)
	}
	for _, node := range nodes {
		eventually(t, func() bool { return len(node.MissingStandbys()) == 0 })
	}
	if uid := add(t, s, inbox, mail(3, 100)); uid != 2 {
		t.Errorf("the deferred mail has UID %d, want 2", uid)
	}
}

// TestReadingAfterPromotion: the mailboxes jump, although the new primary has no standby yet.
func TestReadingAfterPromotion(t *testing.T) {
	t.Parallel()
	url, standby := startSynchronous(t)
	o := Options{URL: url, Blobs: blobs(t), NoMaintenance: true}
	s := open(t, o)
	_, inbox := addAccount(t, s, "ada")
	add(t, s, inbox, mail(1, 100))
	s.Close()

	o.URL = standby.URL("postgres") + patientConnect
	exec(t, o.URL, `ALTER SYSTEM SET synchronous_standby_names = '*'`)
	exec(t, o.URL, `SELECT pg_reload_conf(), pg_promote()`)
	snap, err := open(t, o).Snapshot(t.Context(), inbox)
	if err != nil || snap.Counts.Messages != 1 || snap.Counts.UIDNext < uidJump {
		t.Errorf("%+v, %v", snap, err)
	}
}
