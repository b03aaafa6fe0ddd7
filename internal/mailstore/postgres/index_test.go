package postgres

import (
	"testing"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/storetest"
)

func TestIndex(t *testing.T) {
	storetest.RunIndex(t, func(t *testing.T, o storetest.Options) mailstore.Store { return open(t, Options{Publish: o.Publish}) })
}

// TestClearIndex removes a block from an index. Maintenance must remove its parts, but keep those
// of an incomplete block for indexGrace.
func TestClearIndex(t *testing.T) {
	url := database(t)
	s := open(t, Options{URL: url})
	_, inbox := addAccount(t, s, "ann")
	part := make([]byte, 1000)
	block := mailstore.NewIndexBlock{Parts: 1500, Head: []byte{1}, Part: func(int) []byte { return part }}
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
	for step, want := range []int{1500, 1500, 0} {
		if err := s.Maintain(t.Context()); err != nil {
			t.Fatal(err)
		}
		n := 0
		for _, b := range x.Blocks {
			var all []mailstore.IndexPart
			for i := range block.Parts {
				all = append(all, mailstore.IndexPart{Block: b.ID, Part: i})
			}
			if err := s.IndexParts(t.Context(), inbox, all, func(mailstore.IndexPart, []byte) { n++ }); err != nil {
				t.Fatal(err)
			}
		}
		if n != want {
			t.Errorf("%d parts, want %d", n, want)
		}
		exec(t, url, []string{`UPDATE index_blocks SET box = NULL`, `UPDATE index_blocks SET at = at - interval '2 hours'`}[step%2])
	}
}

// TestIndexRepeated makes the server refuse a transaction that writes a block. The store repeats
// the transaction, and the block must then be complete.
func TestIndexRepeated(t *testing.T) {
	url := database(t)
	s := open(t, Options{URL: url})
	_, inbox := addAccount(t, s, "ann")
	exec(t, url, `CREATE SEQUENCE tries`)
	exec(t, url, `CREATE FUNCTION fail_once() RETURNS trigger LANGUAGE plpgsql AS $$
		BEGIN
			IF nextval('tries') = 1 THEN RAISE SQLSTATE '40001'; END IF;
			RETURN NULL;
		END $$`)
	exec(t, url, `CREATE TRIGGER fail_once AFTER INSERT ON index_parts FOR EACH STATEMENT EXECUTE FUNCTION fail_once()`)
	block := mailstore.NewIndexBlock{Parts: 3, Head: []byte{1}, Part: func(int) []byte { return []byte("part") }}
	if err := s.ChangeIndex(t.Context(), inbox, mailstore.IndexChange{Done: 5, Add: []mailstore.NewIndexBlock{block}}); err != nil {
		t.Fatal(err)
	}
	x, err := s.Index(t.Context(), inbox)
	if err != nil || len(x.Blocks) != 1 || x.Blocks[0].Size != 12 {
		t.Errorf("index %+v, %v; want one block of 12 bytes", x, err)
	}
}
