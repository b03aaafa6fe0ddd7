package sqlite

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
)

// TestReadOwnWrites lets many callers share one connection, so that most reads get an open
// transaction. Each caller must see its own earlier changes. Some callers give up while they wait,
// and the connection must not get lost.
func TestReadOwnWrites(t *testing.T) {
	t.Parallel()
	s := open(t, Options{Readers: 1})
	account(t, s, "ada")
	var callers sync.WaitGroup
	for i := range 16 {
		callers.Go(func() {
			for n := range 20 {
				if err := s.exec(t.Context(), "subscribe", `INSERT OR IGNORE INTO subscriptions (account, name) VALUES (1, ?)`, fmt.Sprintf("%d/%d", i, n)); err != nil {
					t.Error(err)
					return
				}
				impatient, leave := context.WithCancel(t.Context())
				callers.Go(func() { s.read(impatient, "wait", func(*sqlite3.Conn) error { return nil }) })
				var seen int64
				if err := s.read(t.Context(), "count", func(c *sqlite3.Conn) error {
					_, err := row(c, `SELECT count(*) FROM subscriptions WHERE name LIKE ?`, func(r *sqlite3.Stmt) { seen = r.Int(0) }, fmt.Sprintf("%d/%%", i))
					return err
				}); err != nil {
					t.Error(err)
				}
				leave()
				if seen != int64(n+1) {
					t.Errorf("caller %d sees %d of its %d changes", i, seen, n+1)
				}
			}
		})
	}
	callers.Wait()
	s.stop()
	s.tasks.Wait()
	if used := s.readers.stats().Used; used != 0 {
		t.Errorf("%d connections were not given back", used)
	}
	r, err := s.readers.take(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if r.InTransaction() {
		t.Error("an idle connection has an open transaction, so SQLite cannot reuse its log")
	}
	s.readers.give(r)
}
