package sqlite

import (
	"bytes"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
)

// TestEarlierBodies mixes bodies in the table packed with bodies in the table bodies, where earlier
// versions put them. Both must be readable, and both must go with their last message.
func TestEarlierBodies(t *testing.T) {
	t.Parallel()
	s := open(t, Options{})
	a, inbox := account(t, s, "ada")
	other, err := s.Create(t.Context(), a, "other", nil)
	if err != nil {
		t.Fatal(err)
	}
	const messages = 6
	for n := range messages {
		add(t, s, inbox, mail(n, 1000), imap.FlagDeleted)
	}
	spoil(t, s, `INSERT INTO bodies (body, encoding, data) SELECT c.body, p.encoding, p.data FROM contents c JOIN packed p ON p.number = c.packed WHERE p.number % 2`)
	spoil(t, s, `UPDATE contents SET packed = NULL WHERE packed % 2`)
	spoil(t, s, `DELETE FROM packed WHERE number % 2`)
	everything := imap.UIDSet{{Start: 1, Stop: messages}}
	if _, err := s.Copy(t.Context(), inbox, other.ID, everything); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Expunge(t.Context(), inbox, everything); err != nil {
		t.Fatal(err)
	}
	var p mailstore.Page
	if err := s.Page(t.Context(), other.ID, everything, mailstore.FieldBody, messages, &p); err != nil || len(p.Rows) != messages {
		t.Fatalf("%d rows, %v", len(p.Rows), err)
	}
	for n, r := range p.Rows {
		if want := mail(n, 1000); !bytes.Equal(r.Body, want) || !bytes.Equal(body(t, s, other.ID, r.UID), want) {
			t.Errorf("message %d has another body", n)
		}
	}
	if list := check(t, s, false); len(list) > 0 {
		t.Errorf("check: %+v", list)
	}
	if _, err := s.Expunge(t.Context(), other.ID, everything); err != nil {
		t.Fatal(err)
	}
	for _, table := range []string{"packed", "bodies", "contents"} {
		if err := s.read(t.Context(), "count", func(c *sqlite3.Conn) error {
			_, err := row(c, `SELECT count(*) FROM `+table, func(r *sqlite3.Stmt) {
				if r.Int(0) != 0 {
					t.Errorf("%d rows are left in the table %s", r.Int(0), table)
				}
			})
			return err
		}); err != nil {
			t.Fatal(err)
		}
	}
}
