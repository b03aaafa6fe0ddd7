package sqlite

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
)

// pauseWriter stops the writer until resume is called. Requests wait in its queue meanwhile. Maintenance
// ends, because it would add requests.
func pauseWriter(t *testing.T, s *Store) (resume func()) {
	s.stop()
	s.tasks.Wait()
	started, end, ended := make(chan struct{}, 2), make(chan struct{}), make(chan error, 1)
	go func() {
		ended <- s.write(context.Background(), "pause", func(*tx) error { // it may run twice
			started <- struct{}{}
			<-end
			return nil
		})
	}()
	<-started
	resume = sync.OnceFunc(func() {
		close(end)
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(resume)
	return resume
}

// TestFailInGroup: a request that fails after a change must not change anything, and the other
// requests of its transaction must succeed.
func TestFailInGroup(t *testing.T) {
	t.Parallel()
	s := open(t, Options{})
	account(t, s, "ada")
	resume := pauseWriter(t, s)
	refused := errors.New("refused")
	const n = 6
	results := make([]chan error, n)
	for i := range n {
		results[i] = make(chan error, 1)
		go func() {
			results[i] <- s.write(context.Background(), "subscribe", func(t *tx) error {
				t.Exec(`INSERT INTO subscriptions (account, name) VALUES (1, ?)`, fmt.Sprint(i))
				if i%2 == 1 {
					return refused
				}
				return nil
			})
		}()
		waitFor(t, func() bool { return len(s.writer.queue) == i+1 })
	}
	resume()
	for i, result := range results {
		if err := <-result; errors.Is(err, refused) != (i%2 == 1) || i%2 == 0 && err != nil {
			t.Errorf("request %d: %v", i, err)
		}
	}
	var names string
	if err := s.read(t.Context(), "read", func(c *sqlite3.Conn) error {
		_, err := row(c, `SELECT group_concat(name, ' ' ORDER BY name) FROM subscriptions WHERE name <> 'INBOX'`, func(r *sqlite3.Stmt) { names = r.Text(0) })
		return err
	}); err != nil || names != "0 2 4" {
		t.Errorf("subscriptions %q, %v", names, err)
	}
}
