package source

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"testing"

	"github.com/starling-mail/starling/internal/base/secret"
)

var errStillOpen = errors.New("the handle has tried to connect")

// A refusingConnector shows whether its handle is open.
type refusingConnector struct{ driver.Connector }

func (refusingConnector) Connect(context.Context) (driver.Conn, error) { return nil, errStillOpen }

// TestNewLoginReplacesConnections: those of the old login close after their last query, and not before.
func TestNewLoginReplacesConnections(t *testing.T) {
	first := sqlLogin{dsn: "first"}
	open := func() *sql.DB { return sql.OpenDB(refusingConnector{}) }
	p := &sqlPool{login: secret.NewForDatabase(first, sqlLogin.equal), open: open, current: &sqlHandle{DB: open(), login: first}}
	isOpen := func(h *sqlHandle) bool { return errors.Is(h.PingContext(t.Context()), errStillOpen) }
	change := func(next sqlLogin) {
		p.login.Change(next, func(sqlLogin) (secret.Verdict, error) { return secret.Accepted, nil })
	}

	busy := p.acquire()
	p.release(p.acquire())
	change(sqlLogin{dsn: "second"})
	second := p.acquire()
	p.release(second)
	if second == busy || !isOpen(busy) || !isOpen(second) {
		t.Error("the new login has no connections of its own, or has ended a query")
	}
	p.release(busy)
	if isOpen(busy) {
		t.Error("the first login's connections stay open after their last query")
	}

	change(sqlLogin{dsn: "second", password: "from the password file"})
	third := p.acquire()
	p.release(third)
	if isOpen(second) || !isOpen(third) {
		t.Error("a new password has not replaced the idle connections")
	}

	if err := p.close(); err != nil {
		t.Fatal(err)
	}
	change(first)
	if isOpen(p.acquire()) {
		t.Error("a closed pool connects again")
	}
}
