package sqlite

import (
	"testing"

	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/internal/mailstore/storetest"
)

func TestPrivateSeenRemoved(t *testing.T) {
	t.Parallel()
	s := open(t, Options{})
	storetest.PrivateSeenRemoved(t, s, func() (n int) {
		if err := s.read(t.Context(), "count flags", func(c *sqlite3.Conn) error {
			_, err := row(c, `SELECT count(*) FROM seen`, func(r *sqlite3.Stmt) { n = int(r.Int(0)) })
			return err
		}); err != nil {
			t.Fatal(err)
		}
		return n
	})
}
