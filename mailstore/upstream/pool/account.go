package pool

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// An Account is the pool of one user's connections to a server, with the credentials of the user's
// clients. It exists until the last login has released it. Any number of goroutines may use it.
//
// Invariants: each connection belongs to one credential, and is leased only for that credential.
// All credentials have opened the same user's mail; see admit.
type Account struct {
	// Alerts has the alerts for the clients of the first credential. See Credential.Alerts.
	Alerts conn.Alerts

	server  *Server
	name    string
	holders int           // calls of Login and Server.Account without a Release yet; guarded by server.mu
	streams chan struct{} // one value for each lease of Stream, pending ones included
	slots   chan struct{} // one value for each connection that a command uses or opens
	waiting atomic.Int32  // callers that wait until slots has room
	done    chan struct{} // closed with the account
	limit   limitState    // the server's limit of connections of this user

	mu          sync.Mutex
	credentials []*Credential // in the order of their last logins
	admitted    int           // number of credentials so far, removed ones included
	forwards    bool          // the server learns the addresses of clients
	refusal     error         // of the credentials, if it has closed the account
	clients     int           // that hold credentials, revoked ones too
	vacated     chan struct{} // closed when clients becomes 0; nil while it is 0
	ownerCheck  chan struct{} // closed when the check of the last OnAccepted has ended; may be nil

	connections []*connection // idle and leased, the most recently released last
	commands    int           // connections that commands use or open
	watchers    int           // connections that watchers use or open
	leaving     int           // connections in logOut
	freed       chan struct{} // closed when the next lease ends; nil if nobody waits for that
	maintenance *time.Timer   // calls maintain; nil if nothing is due
	due         time.Time     // of maintenance

	closed   bool
	released bool   // the last holder has released the account
	ended    func() // see OnEnd; nil after the call
}

func newAccount(s *Server, name string) *Account {
	return &Account{
		server:  s,
		name:    name,
		done:    make(chan struct{}),
		slots:   make(chan struct{}, s.o.MaxConnections),
		streams: make(chan struct{}, max(s.o.MaxConnections-1, 1)),
	}
}

// Name returns the user name that the server knows.
func (a *Account) Name() string { return a.name }

// OnEnd makes the account call f once, after the last holder has released it and the last
// connection has been closed. If another function was set before, OnEnd does nothing and returns
// false. The caller must hold the account.
func (a *Account) OnEnd(f func()) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ended != nil {
		return false
	}
	a.ended = f
	return true
}

// tellEnd calls the function set by OnEnd when its time has come.
func (a *Account) tellEnd() {
	a.mu.Lock()
	var f func()
	if a.released && a.commands+a.watchers+a.leaving == 0 {
		f, a.ended = a.ended, nil
	}
	a.mu.Unlock()
	if f != nil {
		f()
	}
}

// Close closes all connections, leased ones too. The next Login makes a new account. Holders must
// still call Release.
func (a *Account) Close() {
	s := a.server
	s.mu.Lock()
	if s.accounts[a.name] == a {
		delete(s.accounts, a.name)
	}
	s.mu.Unlock()
	a.close(true)
}

// Closed reports whether the account makes no more connections.
func (a *Account) Closed() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.closed
}

// errClosed returns the error for a closed account. mu is held.
func (a *Account) errClosed() error {
	if a.refusal != nil {
		return a.refusal
	}
	return unavailable(ErrClosed)
}

// Release undoes one Login or Server.Account. The last Release closes the connections and forgets
// the credentials.
func (a *Account) Release() {
	s := a.server
	s.mu.Lock()
	a.holders--
	last := a.holders == 0
	if last && s.accounts[a.name] == a {
		delete(s.accounts, a.name)
	}
	s.mu.Unlock()
	if last {
		a.close(false)
		a.mu.Lock()
		a.released = true
		a.mu.Unlock()
		a.tellEnd()
	}
}

// close forgets the credentials and closes the idle connections. A leased connection is closed on
// release, or immediately if atOnce is set.
func (a *Account) close(atOnce bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.closeLocked(atOnce)
}

func (a *Account) closeLocked(atOnce bool) {
	if !a.closed {
		close(a.done)
	}
	a.closed = true
	for _, cr := range a.credentials {
		cr.login = Login{}
	}
	if atOnce {
		for _, c := range a.connections {
			c.Close()
		}
	}
	a.closeIdle(anyConnection)
	if a.maintenance != nil {
		a.maintenance.Stop()
	}
}
