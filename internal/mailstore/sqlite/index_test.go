package sqlite

import (
	"errors"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/internal/mailstore/storetest"
	"github.com/starling-mail/starling/mailbox"
)

func TestIndex(t *testing.T) {
	t.Parallel()
	storetest.RunIndex(t, func(t *testing.T, o storetest.Options) mailstore.Store { return open(t, Options{Publish: o.Publish}) })
}

// TestClearIndex checks that a removed block goes at once, and an incomplete one after indexGrace.
func TestClearIndex(t *testing.T) {
	t.Parallel()
	s := open(t, Options{})
	_, inbox := account(t, s, "ann")
	part := make([]byte, 1000)
	block := mailstore.NewIndexBlock{Head: []byte{1}, Parts: 500, Part: func(int) []byte { return part }}
	if err := s.ChangeIndex(t.Context(), inbox, mailstore.IndexChange{Add: []mailstore.NewIndexBlock{block, block}}); err != nil {
		t.Fatal(err)
	}
	x, err := s.Index(t.Context(), inbox)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.ChangeIndex(t.Context(), inbox, mailstore.IndexChange{Version: x.Version, Remove: []int64{x.Blocks[0].ID}}); err != nil {
		t.Fatal(err)
	}
	count := func() (n int64) {
		t.Helper()
		if err := s.read(t.Context(), "test", func(c *sqlite3.Conn) error {
			_, err := row(c, `SELECT count(*) FROM index_parts`, func(r *sqlite3.Stmt) { n = r.Int(0) })
			return err
		}); err != nil {
			t.Fatal(err)
		}
		return n
	}
	if n := count(); n != 500 {
		t.Errorf("%d parts are left after the removal, want 500", n)
	}
	for _, step := range []struct {
		sql  string
		want int64
	}{{`UPDATE index_blocks SET box = NULL`, 500}, {`UPDATE index_blocks SET at = at - 7200`, 0}} {
		if err := errors.Join(s.exec(t.Context(), "test", step.sql), s.Maintain(t.Context())); err != nil {
			t.Fatal(err)
		}
		if n := count(); n != step.want {
			t.Errorf("%d parts are left after %s, want %d", n, step.sql, step.want)
		}
	}
}

// TestIndexFull checks that writing a large block of the search index fails when the disk becomes
// full. The store frees its reserve then, but that space is for deleting mail.
func TestIndexFull(t *testing.T) {
	t.Parallel()
	s := open(t, Options{})
	_, inbox := account(t, s, "ann")
	part := make([]byte, 1000)
	block := mailstore.NewIndexBlock{Head: []byte{1}, Parts: maxIndexParts, Part: func(n int) []byte {
		if n == 0 {
			s.reserve.spend()
		}
		return part
	}}
	if err := s.ChangeIndex(t.Context(), inbox, mailstore.IndexChange{Add: []mailstore.NewIndexBlock{block}}); mailbox.KindOf(err) != mailbox.Limit {
		t.Errorf("%v, want an error of kind Limit", err)
	}
}
