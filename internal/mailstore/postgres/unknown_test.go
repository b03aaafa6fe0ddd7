package postgres

import (
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/starling-mail/starling/mailbox"
)

// TestUnknownOutcome ends the connection of a group of requests when they are sent. Whether they
// were committed is unknown, so none may be repeated: otherwise a message could be stored twice.
// Only if the server says that it ends the connection, and has not begun, the group runs again.
func TestUnknownOutcome(t *testing.T) {
	s := open(t, Options{URL: database(t), Blobs: blobs(t), MaintainEvery: time.Hour, Connections: 1})
	_, inbox := addAccount(t, s, "ada")
	var end func(*tx)
	runs := 0
	change := func() *request {
		return &request{op: "test", boxes: []mailbox.ID{inbox}, run: func(tx *tx) error {
			b, err := tx.box("test", inbox)
			if err != nil {
				return err
			}
			tx.conclude(b, tx.next(b))
			runs++
			if end != nil {
				end(tx)
				end = nil
			}
			return nil
		}}
	}
	for range 3 { // the last ones rely on the remembered row (see tx), and prepare the statements for that
		if err := s.write(t.Context(), change()); err != nil {
			t.Fatal(err)
		}
	}
	end = func(tx *tx) {
		exec(t, s.o.URL, fmt.Sprintf(`SELECT pg_terminate_backend(%d, 60000)`, tx.c.PgConn().PID()))
	}
	for range 3 { // the later ones prepare the statements on the new connection
		if err := s.write(t.Context(), change()); err != nil {
			t.Errorf("after the server has ended the connection: %v", err)
		}
	}
	s.commitGroup([]*request{change(), change()}) // prepares the statements for several rows
	end, runs = func(tx *tx) { socketOf(tx.c.PgConn()).Conn.Close() }, 0
	group := []*request{change(), change()}
	s.commitGroup(group)
	for _, r := range group {
		if mailbox.KindOf(r.err) != mailbox.Unknown {
			t.Errorf("the outcome is %v", r.err)
		}
	}
	if runs != len(group) {
		t.Errorf("%d requests ran %d times", len(group), runs)
	}
	deadlock := &pgconn.PgError{Code: stateDeadlock}
	if !transient(deadlock) || transient(unknown("test", deadlock)) {
		t.Error("a deadlock must count as transient, unless the outcome is unknown")
	}
}
