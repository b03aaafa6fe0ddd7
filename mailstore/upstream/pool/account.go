package pool

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// An Account is the pool of one user's connections to a server, with the credentials of the user's
// clients. It exists until the last login has released it. Any number of goroutines may use it.
//
// Invariant: all credentials of an account have opened the same mail; see admit.
type Account struct {
	Alerts conn.Alerts // of all its connections

	server    *Server
	name      string
	holders   int           // calls of Login and Server.Account without a Release yet; guarded by server.mu
	streams   chan struct{} // one value for each lease of Stream, pending ones included
	slots     chan struct{} // one value for each connection that a command uses or opens
	verifying chan struct{} // has a value while a goroutine verifies credentials again
	waiting   atomic.Int32  // callers that wait until slots has room
	broke     atomic.Bool   // the server has ended a connection since the last lease began
	done      chan struct{} // closed with the account

	mu          sync.Mutex
	credentials []*credential // in the order of their last logins
	forwards    bool          // the server learns the addresses of clients
	refusal     error         // of the credentials, if it has closed the account
	clients     int           // that hold credentials, revoked ones too
	vacated     chan struct{} // closed when clients becomes 0; nil while it is 0
	commands    int           // connections that commands use or open: with the idle ones at most MaxConnections
	watchers    int           // connections that watchers use or open
	limit       foundLimit    // limit of watchers, found when the server refused a connection
	idle        []idleConn    // connections without a lease, the most recently used last
	leases      []*Lease      // for commands and for watchers
	renewed     time.Time     // connections opened earlier are not leased again
	sweep       *time.Timer   // closes connections after MaxIdle; nil if none is idle
	reconnect   *time.Timer   // see reconnectLater; nil if nothing is due
	closed      bool
	released    bool   // the last holder has released the account
	ended       func() // see OnEnd; nil after the call
	leaving     int    // connections in leave
}

// A Want describes the connection that a caller needs.
type Want struct {
	// Get prefers a connection that has Mailbox selected. Mailbox may be empty. UIDValidity
	// distinguishes the mailbox from an earlier one with the same name. A caller that does not know
	// the UIDVALIDITY sets 0, and must then select the mailbox again.
	Mailbox     string
	UIDValidity uint32
	ReadOnly    bool // EXAMINE is enough
	// Watch asks for a connection for IDLE or polling. It does not count towards MaxConnections.
	Watch bool
	// Fresh asks for a new connection.
	Fresh bool
}

// Suits reports whether a connection with this selected mailbox has the wanted one.
func (w *Want) Suits(s conn.Selected) bool {
	return w.Mailbox != "" && s.Name == w.Mailbox && (w.ReadOnly || !s.ReadOnly) && (w.UIDValidity == 0 || s.UIDValidity == w.UIDValidity)
}

// A Lease is the temporary use of a connection. Release ends it; the connection must not be used
// after that.
type Lease struct {
	*conn.Conn
	// Used reports whether the connection has been used before, and so may turn out to be dead.
	Used   bool
	a      *Account
	origin origin
	watch  bool
	polls  bool // see Polls; guarded by a.mu
	stream bool
	// outdated is set if the server may have lost the mailbox on this connection.
	outdated bool
}

// Stale reports whether the connection has ended, and had probably done so before the lease. So the
// server has not got the first command, and the caller may send it again on a Fresh connection. The
// result is false if ctx has ended, because this also ends connections.
func (l *Lease) Stale(ctx context.Context) bool { return l.Used && l.Err() != nil && ctx.Err() == nil }

// ErrWatchers means that a watcher gets no connection, because the limit of watchers is reached.
var ErrWatchers = errors.New("too many mailboxes are watched")

// Name returns the user name that the server knows.
func (a *Account) Name() string { return a.name }

// OnEnd makes the account call f once, after the last holder has released it and the last connection
// has been closed. If another function was set before, OnEnd does nothing and returns false. The
// caller must hold the account.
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

// Get leases a connection, and waits for one if MaxConnections is reached. The error has the kind
// Unavailable or Limit, or is the server's refusal of the login, or ctx's cause.
func (a *Account) Get(ctx context.Context, w Want) (*Lease, error) {
	if err := a.server.backoffs.wait(ctx, a.name); err != nil {
		return nil, err
	}
	p, err := a.reserve(ctx, w)
	if err != nil {
		return nil, err
	}
	l := &Lease{a: a, watch: w.Watch}
	if l.Used = a.usable(ctx, p); l.Used {
		l.Conn, l.origin = p.Conn, p.origin
	} else {
		l.Conn, l.origin, err = a.connect(ctx, w.Watch)
	}
	if err == nil {
		l.Refused = l.onRefusal
		l.ShareAlerts(&a.Alerts)
		if a.broke.Load() && (!l.Used || l.Quiet()) {
			a.verifyAfterBreak(ctx, w.Watch)
		}
	}
	defer a.tellEnd() // after a failure
	a.mu.Lock()
	defer a.mu.Unlock()
	if err == nil && a.closed {
		l.Close()
		err = a.errClosed()
	}
	if err != nil {
		a.free(w.Watch)
		return nil, err
	}
	a.leases = append(a.leases, l)
	return l, nil
}

// Stream is like Get, for a connection that stays leased while a slow client reads. If
// MaxConnections is above 1, streams leave one connection free for commands that wait for no
// client. So the user's other clients are served, and further streams wait until an earlier one
// ends.
func (a *Account) Stream(ctx context.Context, w Want) (*Lease, error) {
	select {
	case a.streams <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	l, err := a.Get(ctx, w)
	if err != nil {
		<-a.streams
		return nil, err
	}
	l.stream = true
	return l, nil
}

// Polls says that the watcher does not wait in IDLE, and so notices the end of its connection late.
func (l *Lease) Polls() {
	l.a.mu.Lock()
	defer l.a.mu.Unlock()
	l.polls = true
}

// onRefusal handles a server's NO or BAD. After an internal error, the server may have lost the
// mailbox on this connection only, as Dovecot does if its index files are removed. So the connection
// is not used again. If it was used before and the command only reads, it is closed at once: then
// the caller repeats the command on a new connection.
func (l *Lease) onRefusal(e *conn.StatusError) {
	l.outdated = l.outdated || conn.ReasonOf(e) == conn.Outdated || e.Code == imap.ResponseCodeServerBug
	if l.outdated && l.Used {
		switch e.Command {
		case "SELECT", "EXAMINE", "STATUS", "NOOP", "UID FETCH", "UID SEARCH":
			l.Close()
			return
		}
	}
	l.a.server.backoffs.refused(l.a.name, e)
}

// openConns returns the number of connections that work, as far as is known. mu is held.
func (a *Account) openConns() int {
	n := len(a.idle)
	for _, l := range a.leases {
		if l.Err() == nil {
			n++
		}
	}
	return n
}

// Release gives the connection back to the pool. The pool closes it if the account has
// MaxConnections other connections, as may happen with the connection of a watcher.
func (l *Lease) Release() {
	a := l.a
	defer a.tellEnd()
	a.mu.Lock()
	defer a.mu.Unlock()
	i := slices.Index(a.leases, l)
	if i < 0 {
		return // released before
	}
	a.leases = slices.Delete(a.leases, i, i+1)
	l.Updates = nil
	a.free(l.watch)
	if l.stream {
		<-a.streams
	}
	if err := l.Err(); err != nil && !errors.Is(err, conn.ErrClosed) && !a.closed {
		a.server.broken.Add(1)
		a.noteBreak(err)
		if l.watch && a.reconnect == nil {
			a.reconnectLater(0)
		}
	}
	if l.outdated {
		l.Close()
	}
	a.keep(l.Conn, l.origin)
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
	for _, p := range a.idle {
		if atOnce {
			p.Close()
		} else {
			a.leave(p.Conn)
		}
	}
	a.idle = nil
	if atOnce {
		for _, l := range a.leases {
			l.Close()
		}
	}
	if a.sweep != nil {
		a.sweep.Stop()
		a.sweep = nil
	}
	if a.reconnect != nil {
		a.reconnect.Stop()
	}
}

// Run runs f with a leased connection. If the connection had ended before the lease, and repeat is
// set, Run repeats f on a new connection. So set repeat only if f may run twice.
func (a *Account) Run(ctx context.Context, w Want, repeat bool, f func(c *conn.Conn) error) error {
	for {
		l, err := a.Get(ctx, w)
		if err != nil {
			return err
		}
		err = f(l.Conn)
		stale := l.Stale(ctx)
		l.Release()
		if err == nil || !stale || !repeat {
			return err
		}
		w.Fresh = true
	}
}
