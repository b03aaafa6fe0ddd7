package source

import (
	"database/sql"
	"sync"

	"github.com/starling-mail/starling/internal/base/secret"
)

// A sqlPool has the connections to a database. After a change of the login it replaces them all, because the old
// user may soon lose its rights. Package sql would keep those that are in use at that moment.
type sqlPool struct {
	login *secret.Value[sqlLogin] // nil for SQLite
	open  func() *sql.DB          // nil for SQLite

	mu      sync.Mutex
	current *sqlHandle
	closed  bool
}

// A sqlHandle has the connections that were opened since a login became current.
type sqlHandle struct {
	*sql.DB
	login   sqlLogin
	queries int // in progress; guarded by sqlPool.mu
}

// acquire returns the connections for one query. The caller must pass them to release.
func (p *sqlPool) acquire() *sqlHandle {
	p.mu.Lock()
	old := p.current
	if p.login != nil && !p.closed && !p.login.Current().equal(old.login) {
		p.current = &sqlHandle{DB: p.open(), login: p.login.Current()}
	}
	h := p.current
	h.queries++
	isUnused := old != h && old.queries == 0
	p.mu.Unlock()
	if isUnused {
		_ = old.Close() // nothing depends on these connections
	}
	return h
}

func (p *sqlPool) release(h *sqlHandle) {
	p.mu.Lock()
	h.queries--
	isUnused := h != p.current && h.queries == 0
	p.mu.Unlock()
	if isUnused {
		_ = h.Close() // likewise
	}
}

func (p *sqlPool) close() error {
	p.mu.Lock()
	p.closed = true
	h := p.current
	p.mu.Unlock()
	return h.Close()
}

func withLimits(db *sql.DB, connections int) *sql.DB {
	db.SetMaxOpenConns(connections)
	db.SetMaxIdleConns(connections)
	db.SetConnMaxIdleTime(maxIdle)
	return db
}
