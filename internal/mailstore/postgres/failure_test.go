package postgres

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// TestServerCrash kills PostgreSQL and shuts it down, again and again, during many writes.
// Acknowledged messages must survive, and the store must recover by itself.
func TestServerCrash(t *testing.T) {
	p := start(t)
	defer p.Close()
	create(t, p, "mail", "template0")
	s := open(t, Options{URL: p.URL("mail")})
	a, inbox := addAccount(t, s, "ada")
	i, err := s.Create(t.Context(), a, "other", nil)
	if err != nil {
		t.Fatal(err)
	}
	boxes := []mailbox.ID{inbox, i.ID}
	ledgers := []*ledger{newLedger(), newLedger()}
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for w := range 8 {
		wg.Go(func() {
			for ctx.Err() == nil {
				if ledgers[w%2].append(s, boxes[w%2]) != nil {
					testwait.Pace(ctx, time.Millisecond)
				}
			}
		})
	}
	for n := range 6 {
		testwait.Pace(ctx, 100*time.Millisecond+rand.N(100*time.Millisecond))
		down := p.Kill
		if n%3 == 2 {
			down = p.Stop
		}
		if err := down(); err != nil {
			t.Fatal(err)
		}
		if n == 0 {
			if err := s.Ready(ctx); mailbox.KindOf(err) != mailbox.Unavailable {
				t.Errorf("ready without a database: %v", err)
			}
			if _, err := s.Snapshot(ctx, inbox); mailbox.KindOf(err) != mailbox.Unavailable {
				t.Errorf("read without a database: %v", err)
			}
		}
		if err := p.Run(); err != nil {
			t.Fatal(err)
		}
	}
	stop()
	wg.Wait()
	for n, l := range ledgers {
		l.resumes(t, s, boxes[n])
		l.compare(t, s, boxes[n])
	}
	was, is, err := s.RecountQuota(t.Context(), a, false)
	if err != nil || was != is {
		t.Errorf("usage %+v, counted %+v, %v", was, is, err)
	}
}

// TestCommitReplyLost loses the server's answer to COMMIT. The store must find out the outcome.
func TestCommitReplyLost(t *testing.T) {
	target := database(t)
	r, url := between(t, target)
	s := open(t, Options{URL: url})
	_, inbox := addAccount(t, s, "ada")
	l := newLedger()
	for n := range 6 {
		if err := l.append(s, inbox); err != nil { // so that the node knows the mailbox's row
			t.Fatal(err)
		}
		if n%2 == 1 {
			s.known.forget(inbox) // or does not know it
		}
		if n >= 4 { // another node's write makes the guess wrong
			exec(t, target, `UPDATE mailboxes SET modseq = modseq + 1`)
		}
		var seen atomic.Bool
		r.losing(func(b []byte, _ bool) bool { return ends(b) && seen.CompareAndSwap(false, true) })
		err := l.append(s, inbox)
		r.losing(nil)
		// After another node's write, the lost answer may be the server's refusal of a remembered
		// row. Then the node does not know the transaction's number, so the outcome stays unknown.
		if k := mailbox.KindOf(err); err != nil && (n < 4 || k != mailbox.Unknown) {
			t.Errorf("%d: append: %v", n, err)
		}
		if !seen.Load() {
			t.Errorf("round %d: the proxy has lost no answer", n)
		}
	}
	l.compare(t, s, inbox)
}

// ends reports whether the server's data end with ReadyForQuery, outside a transaction.
func ends(b []byte) bool { return len(b) >= 6 && b[len(b)-6] == 'Z' && b[len(b)-1] == 'I' }

// TestOutcomeUnknown loses the answer to COMMIT, and then makes the server unreachable. The append
// must fail with kind Unknown, and its change must not be published.
func TestOutcomeUnknown(t *testing.T) {
	r, url := between(t, database(t))
	s := open(t, Options{URL: url, Uncompress: true, ResolveTimeout: 300 * time.Millisecond, MaintainEvery: time.Hour})
	_, inbox := addAccount(t, s, "ada")
	l := newLedger()
	for range 2 {
		if err := l.append(s, inbox); err != nil {
			t.Fatal(err)
		}
	}
	r.losing(func(b []byte, hasMail bool) bool {
		lost := ends(b) && hasMail // not an answer to a background task
		if lost {
			r.mu.Lock()
			r.shut = true
			r.mu.Unlock()
			r.cut() // maintenance may have left a second connection to the pool
		}
		return lost
	})
	n := 0
	s.o.Publish = func([]mailbox.Event) { n++ }
	if err := l.append(s, inbox); mailbox.KindOf(err) != mailbox.Unknown {
		t.Errorf("append: %v, want kind Unknown", err)
	}
	if n > 0 {
		t.Error("a change with an unknown outcome was published")
	}
	r.losing(nil)
	r.mu.Lock()
	r.shut = false
	r.mu.Unlock()
	l.resumes(t, s, inbox)
	l.compare(t, s, inbox)
}

// TestStandbyAway runs a server whose synchronous standby is missing. A node can start, and
// writes nothing.
func TestStandbyAway(t *testing.T) {
	t.Parallel()
	p := start(t, "synchronous_standby_names=away")
	defer p.Close()
	const local = "&synchronous_commit=local" // does not wait for the standby
	exec(t, p.URL("postgres")+local, `CREATE ROLE mail LOGIN PASSWORD 'mail'`)
	exec(t, p.URL("postgres")+local, `CREATE DATABASE mail OWNER mail`)
	u, err := url.Parse(p.URL("mail"))
	if err != nil {
		t.Fatal(err)
	}
	u.User = url.UserPassword("mail", "mail")
	r, through := between(t, u.String()+local)
	s := open(t, Options{URL: through, MaintainEvery: time.Hour})
	_, inbox := addAccount(t, s, "ada")
	l := newLedger()
	waits := open(t, Options{URL: u.String(), Blobs: s.blobs.Store, Timeout: shortTimeout, ResolveTimeout: shortTimeout, MaintainEvery: time.Hour})
	if err := l.append(waits, inbox); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("append without the standby: %v, want kind Unavailable", err)
	}
	// With synchronous_commit=local, the server does not wait for the standby. If the answer to
	// COMMIT is lost, the store must find out that the transaction was committed, although its role
	// has no special privileges.
	var lost atomic.Bool
	r.losing(func(b []byte, _ bool) bool { return ends(b) && lost.CompareAndSwap(false, true) })
	if err := l.append(s, inbox); err != nil || !lost.Load() {
		t.Errorf("append whose answer is lost: %v", err)
	}
	l.compare(t, s, inbox)
}

// TestReadOnly makes the database refuse writes for a while, like a demoted primary. Meanwhile
// writes must fail with kind Unavailable, and reads must succeed.
func TestReadOnly(t *testing.T) {
	p := start(t)
	defer p.Close()
	create(t, p, "mail", "template0")
	s := open(t, Options{URL: p.URL("mail")})
	_, inbox := addAccount(t, s, "ada")
	l := newLedger()
	for range 2 {
		if err := l.append(s, inbox); err != nil {
			t.Fatal(err)
		}
	}
	set := func(to string) {
		exec(t, p.URL("postgres"), `ALTER SYSTEM SET default_transaction_read_only = `+to)
		exec(t, p.URL("postgres"), `SELECT pg_reload_conf()`)
	}
	set("on")
	eventually(t, func() bool { return mailbox.KindOf(s.Ready(t.Context())) == mailbox.Unavailable })
	eventually(t, func() bool { return mailbox.KindOf(l.append(s, inbox)) == mailbox.Unavailable })
	if _, err := s.Snapshot(t.Context(), inbox); err != nil {
		t.Errorf("read: %v", err)
	}
	exec(t, p.URL("postgres")+"&default_transaction_read_only=off", `ALTER SYSTEM RESET default_transaction_read_only`)
	exec(t, p.URL("postgres"), `SELECT pg_reload_conf()`)
	l.resumes(t, s, inbox)
	l.compare(t, s, inbox)
}

func eventually(t *testing.T, ok func() bool) {
	t.Helper()
	testwait.Until(t, "the expected state", ok)
}

// shortTimeout is a timeout for tests that wait for it to expire. It is long enough for successful
// operations on a busy machine. These tests run in parallel, because most of their time is waiting.
const shortTimeout = 4 * time.Second

// TestDeadlock locks an account before its mailbox, against the store's order. The server ends the
// store's transaction, and the store must repeat it.
func TestDeadlock(t *testing.T) {
	url := database(t)
	// A server checks for a deadlock once in each wait, after deadlock_timeout. By then the other
	// transaction must be waiting too. If the machine is so busy that it is not, the server ends
	// the other transaction, and the test begins again.
	s := open(t, Options{URL: url + "&deadlock_timeout=3s", MaintainEvery: time.Hour})
	_, inbox := addAccount(t, s, "ada")
	l := newLedger()
	for tries := 1; !deadlock(t, s, l, inbox, url+"&deadlock_timeout=10s"); tries++ {
		if tries == 10 {
			t.Fatal("the server has never ended the store's transaction")
		}
	}
	l.compare(t, s, inbox)
}

// deadlock appends a message while another connection causes a deadlock. It returns false if the
// server has ended the transaction of the other connection, not the store's.
func deadlock(t *testing.T, s *Store, l *ledger, inbox mailbox.ID, url string) bool {
	c, err := pgx.Connect(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(context.Background())
	if _, err := c.Exec(t.Context(), `BEGIN; SELECT 1 FROM accounts FOR UPDATE`); err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- l.append(s, inbox) }()
	waits := func() (n int) {
		if err := s.pool.QueryRow(t.Context(), `SELECT count(*) FROM pg_locks WHERE NOT granted`).Scan(&n); err != nil {
			t.Error(err)
		}
		return n
	}
	eventually(t, func() bool { return waits() > 0 })
	// This returns when the server has ended one of the two transactions.
	_, err = c.Exec(t.Context(), `SELECT 1 FROM mailboxes FOR UPDATE`)
	repeated := err == nil // the server has ended the store's transaction
	if err != nil && stateOf(err) != stateDeadlock {
		t.Fatal(err)
	}
	if _, err := c.Exec(t.Context(), `COMMIT`); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Errorf("append: %v", err)
	}
	return repeated
}

// TestSerialization makes the server refuse three of four transactions. The store must repeat them
// until they succeed. Then the server refuses all transactions, and an append must fail with kind
// Unavailable.
func TestSerialization(t *testing.T) {
	url := database(t)
	s := open(t, Options{URL: url, MaintainEvery: time.Hour})
	_, inbox := addAccount(t, s, "ada")
	l := newLedger()
	exec(t, url, `CREATE SEQUENCE refused`)
	exec(t, url, `CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
		IF nextval('refused') % 4 <> 0 THEN RAISE 'not now' USING ERRCODE = '40001'; END IF; RETURN NEW; END $$`)
	exec(t, url, `CREATE TRIGGER refuse BEFORE INSERT ON messages FOR EACH ROW EXECUTE FUNCTION refuse()`)
	for range 3 {
		if err := l.append(s, inbox); err != nil {
			t.Errorf("append: %v", err)
		}
	}
	exec(t, url, `CREATE OR REPLACE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'never' USING ERRCODE = '40001'; END $$`)
	if err := l.append(s, inbox); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("append while the server refuses all transactions: %v", err)
	}
	exec(t, url, `DROP TRIGGER refuse ON messages`)
	l.resumes(t, s, inbox)
	l.compare(t, s, inbox)
}

// TestRoundTrips checks how many round trips to the server each operation takes.
func TestRoundTrips(t *testing.T) {
	r, url := between(t, database(t))
	s := open(t, Options{URL: url, Connections: 1, MaintainEvery: time.Hour})
	a, inbox := addAccount(t, s, "ada")
	var uids imap.UIDSet
	for start := imap.UID(1); start < 80; start += 2 {
		uids = append(uids, imap.UIDRange{Start: start, Stop: start})
	}
	other, err := s.Create(t.Context(), a, "other", nil)
	if err != nil {
		t.Fatal(err)
	}
	for n := range 30 {
		add(t, s, inbox, mail(n, 100), imap.FlagDeleted)
	}
	last := imap.UID(9) // last UID that was expunged or moved
	d := receiveMail(t, s, mail(1, 100))
	defer d.Discard()
	many := make([]mailstore.Incoming, 100)
	for i := range many {
		many[i].Draft = d
	}
	cursor, err := s.FeedEnd(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var p mailstore.Page
	keywords := 0
	ops := []struct {
		name string
		want int64
		run  func() error
	}{
		{"append", 1, func() error { _, err := try(s, inbox, mail(1, 3000)); return err }},
		{"append with a keyword", 1, func() error { _, err := try(s, inbox, mail(2, 100), "Work"); return err }},
		{"select", 1, func() error { _, err := s.Snapshot(t.Context(), inbox); return err }},
		{"find", 1, func() error { _, err := s.Lookup(t.Context(), a, mailbox.Inbox); return err }},
		{"list", 1, func() error { _, err := s.List(t.Context(), a); return err }},
		{"page", 1, func() error { return s.Page(t.Context(), inbox, uids, ^mailstore.Fields(0), 500, &p) }},
		{"body", 1, func() error { _, err := s.Body(t.Context(), inbox, 1); return err }},
		{"changes", 1, func() error { _, _, err := s.ChangesSince(t.Context(), inbox, 1); return err }},
		{"claim nothing", 1, func() error { _, err := s.ClaimRecent(t.Context(), inbox, 1); return err }},
		{"quota", 1, func() error { _, err := s.Quota(t.Context(), a); return err }},
		{"user", 1, func() error { _, err := s.User(t.Context(), "ada"); return err }},
		{"read feed", 1, func() error { _, _, err := s.ReadFeed(t.Context(), cursor, 100); return err }},
		{"expunge", 2, func() error {
			last++
			_, err := s.Expunge(t.Context(), inbox, imap.UIDSet{{Start: last, Stop: last}})
			return err
		}},
		{"expunge nothing", 2, func() error { _, err := s.Expunge(t.Context(), inbox, imap.UIDSet{{Start: 50, Stop: 99}}); return err }},
		{"copy", 2, func() error {
			_, err := s.Copy(t.Context(), inbox, other.ID, imap.UIDSet{{Start: 20, Stop: 25}})
			return err
		}},
		{"move", 2, func() error {
			last++
			_, err := s.Move(t.Context(), inbox, other.ID, imap.UIDSet{{Start: last, Stop: last}})
			return err
		}},
		{"append many", 1, func() error { _, err := s.Append(t.Context(), inbox, many); return err }},
		{"store", 2, func() error {
			flag := []imap.Flag{imap.FlagFlagged, imap.FlagAnswered}[last/2%2]
			_, err := s.UpdateFlags(t.Context(), inbox, imap.UIDSet{{Start: 1, Stop: 9}}, mailstore.FlagUpdate{Op: imap.StoreFlagsSet, Flags: mailbox.NewFlags(flag)})
			return err
		}},
		{"store a new keyword", 3, func() error { // it is charged to the account
			keywords++
			_, err := s.UpdateFlags(t.Context(), inbox, imap.UIDSet{{Start: 1, Stop: 9}}, mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags(imap.Flag(fmt.Sprint("k", keywords)))})
			return err
		}},
		{"feed", 1, func() error { _, err := s.FeedEnd(t.Context()); return err }},
	}
	for range 2 { // the first round prepares statements
		for _, op := range ops {
			if err := op.run(); err != nil {
				t.Fatal(op.name, err)
			}
		}
	}
	for _, op := range ops {
		var n int64
		// If a connection was idle for a second, the pool first asks whether it is alive. On a busy
		// machine this can happen between two operations, so measure again.
		for tries := 0; tries < 5 && n != op.want; tries++ {
			before := r.trips.Load()
			if err := op.run(); err != nil {
				t.Fatal(op.name, err)
			}
			n = r.trips.Load() - before
		}
		if n != op.want {
			t.Errorf("%s takes %d round trips, want %d", op.name, n, op.want)
		}
	}
}
