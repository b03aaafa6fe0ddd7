package postgres

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/mailbox"
)

// A mailbox is created while Depart waits for another one. Its writer must still get the account:
// otherwise the two are in a deadlock, which holds up all writers and may end the move.
func TestDepartMeetsNewMailbox(t *testing.T) {
	s := open(t, Options{MaintainEvery: time.Hour})
	account, inbox := addAccount(t, s, "ada")
	token := mailbox.NewID()
	if _, err := s.BeginDeparture(t.Context(), account, "b", token); err != nil {
		t.Fatal(err)
	}
	writeTo := func(box mailbox.ID) pgx.Tx {
		c, err := pgx.Connect(t.Context(), s.o.URL)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close(context.Background()) })
		writer, err := c.Begin(t.Context())
		if err == nil {
			_, err = writer.Exec(t.Context(), `SELECT FROM mailboxes WHERE id = $1 FOR UPDATE`, box[:])
		}
		if err != nil {
			t.Fatal(err)
		}
		return writer
	}
	awaitBlockedBy := func(writer pgx.Tx) {
		eventually(t, func() bool {
			return number(t, s, `SELECT count(*) FROM pg_locks WHERE NOT granted AND $1::bigint = ANY(pg_blocking_pids(pid))`, int64(writer.Conn().PgConn().PID())) > 0
		})
	}

	first := writeTo(inbox)
	departed, boxes := make(chan error, 1), 0
	go func() {
		departed <- s.Depart(t.Context(), account, token, time.Minute, func(l *Leaving) error {
			boxes = len(l.boxes)
			return nil
		})
	}()
	awaitBlockedBy(first)
	created, err := s.Create(t.Context(), account, "New", nil)
	if err != nil {
		t.Fatal(err)
	}
	second := writeTo(created.ID)
	first.Rollback(t.Context())
	awaitBlockedBy(second)
	if _, err := second.Exec(t.Context(), `SELECT FROM accounts FOR UPDATE NOWAIT`); err != nil {
		t.Errorf("the writer of the new mailbox: %v", err)
	}
	second.Rollback(t.Context())
	if err := <-departed; err != nil || boxes != 2 {
		t.Errorf("%d mailboxes have left: %v", boxes, err)
	}
}
