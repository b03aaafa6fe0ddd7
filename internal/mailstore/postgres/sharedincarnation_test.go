package postgres

import (
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/mailbox"
)

// TestIncarnationForms has two nodes that may ask for different parts of the database's identity,
// as when a managed service begins to allow a function. Both nodes must recognise that it is the
// same database.
func TestIncarnationForms(t *testing.T) {
	o := Options{URL: database(t), Blobs: blobs(t), MaintainEvery: time.Hour}
	s := open(t, o)
	_, inbox := addAccount(t, s, "ada")
	uid := add(t, s, inbox, mail(1, 100))
	for form := range incarnationQueries {
		node := open(t, o)
		node.incarnationForm.Store(int32(form))
		for _, n := range []*Store{node, s} {
			n.pool.Reset() // so that it looks at the database again
			if next := add(t, n, inbox, mail(2, 100)); next != uid+1 {
				t.Fatalf("form %d: UID %d after %d", form, next, uid)
			}
			uid++
		}
	}
	for _, c := range []struct {
		a, b string
		same bool
	}{{"5a-1-400c", "5a-1-400c", true}, {"5a-1-400c", "5a--400c", true}, {"--400c", "5a-1-400c", true}, {"5a-1-400c", "5a-2-400c", false},
		{"5a--400c", "5b-1-400c", false}, {"--400c", "--400d", false}, {"restored", "--400c", false}, {"", "--400c", false}} {
		if got := sameIncarnation(c.a, c.b); got != c.same || sameIncarnation(c.b, c.a) != c.same {
			t.Errorf("%q and %q: %v", c.a, c.b, got)
		}
	}
}

// TestJumpByOtherNode makes another node detect a restore, while the connections of this node stay.
// This node learns the new Line from the feed, and uses it in its next changes.
func TestJumpByOtherNode(t *testing.T) {
	o := Options{URL: database(t), Blobs: blobs(t), MaintainEvery: time.Hour}
	s := open(t, o)
	_, inbox := addAccount(t, s, "ada")
	exec(t, o.URL, `UPDATE store SET life = 'restored'`)
	open(t, o)
	if _, err := s.FeedEnd(t.Context()); err != nil {
		t.Fatal(err)
	}
	c, err := try(s, inbox, mail(1, 100))
	if err != nil {
		t.Fatal(err)
	}
	snap, err := s.Snapshot(t.Context(), inbox)
	if err != nil {
		t.Fatal(err)
	}
	if c.Line != snap.Line {
		t.Errorf("the change has Line %d, the mailbox %d", c.Line, snap.Line)
	}
}

// TestOutcomeDuringJump asks for the outcome of a committed transaction while another node empties
// the feed. The transaction must not count as lost, because then it would be repeated.
func TestOutcomeDuringJump(t *testing.T) {
	o := Options{URL: database(t), Blobs: blobs(t), MaintainEvery: time.Hour}
	s := open(t, o)
	_, inbox := addAccount(t, s, "ada")
	var done *tx
	if err := s.write(t.Context(), &request{op: "test", boxes: []mailbox.ID{inbox}, reads: true, run: func(t *tx) error {
		b, err := t.box("test", inbox)
		if err != nil {
			return err
		}
		t.conclude(b, t.next(b))
		done = t
		return nil
	}}); err != nil {
		t.Fatal(err)
	}
	c, err := pgx.Connect(t.Context(), o.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(t.Context())
	run := func(sql string) {
		t.Helper()
		if _, err := c.Exec(t.Context(), sql); err != nil {
			t.Fatal(err)
		}
	}
	run(`BEGIN`)
	run(`UPDATE compatibility SET since = since`)
	type outcome struct {
		done, committed bool
		err             error
	}
	got := make(chan outcome, 1)
	go func() {
		var out outcome
		out.done, out.committed, out.err = s.outcome(t.Context(), done)
		got <- out
	}()
	eventually(t, func() bool {
		waits := false
		err := c.QueryRow(t.Context(), `SELECT EXISTS (SELECT FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY(pg_blocking_pids(pid)))`).Scan(&waits)
		return err == nil && waits
	})
	run(`UPDATE store SET line = line + 1`)
	run(`TRUNCATE feed`)
	run(`COMMIT`)
	if out := <-got; out.err != errNewIncarnation {
		t.Errorf("%+v", out)
	}
}
