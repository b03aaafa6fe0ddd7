package postgres

import (
	"io"
	"net"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestEndedConnection ends a connection while it waits in the pool. It must not be used again,
// because the outcome of a write on it would be unknown. Another message precedes the end, as after
// a crash of the server.
func TestEndedConnection(t *testing.T) {
	url := database(t)
	s := open(t, Options{URL: url, Connections: 1})
	s.stop() // the store's tasks would use the connection first
	s.tasks.Wait()
	if err := s.onConn(t.Context(), func(c *pgx.Conn) error {
		if _, err := c.Exec(t.Context(), `LISTEN last_words`); err != nil {
			return err
		}
		exec(t, url, `NOTIFY last_words`)
		testwait.Until(t, "the notification arrives", func() bool { return !socketOf(c.PgConn()).intact() })
		exec(t, url, `SELECT pg_terminate_backend($1, 60000)`, c.PgConn().PID())
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if err := s.onConn(t.Context(), func(c *pgx.Conn) error { return c.Ping(t.Context()) }); err != nil {
		t.Error(err)
	}
}

func TestIntact(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	client, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	server, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	if !intact(client) {
		t.Error("a new connection is not intact")
	}
	if _, err := server.Write([]byte("bye")); err != nil {
		t.Fatal(err)
	}
	server.Close()
	b := make([]byte, 2)
	if _, err := io.ReadFull(client, b); err != nil { // waits for the data, and leaves a part
		t.Fatal(err)
	}
	if intact(client) {
		t.Error("a connection with unread data is intact")
	}
	if _, err := io.ReadAll(client); err != nil { // waits for the end
		t.Fatal(err)
	}
	if intact(client) {
		t.Error("a closed connection is intact")
	}
}
