package pool

import (
	"context"
	"errors"
	"io"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/starling-mail/starling/internal/backoff"
	"github.com/starling-mail/starling/internal/pause"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// Servers limit connections, often more tightly than Options. Dovecot refuses the eleventh login of
// a user from one address. Courier closes the fifth connection from one address without a greeting,
// and all users of a node share its address.
//
// The pool does not learn the number: other nodes and direct clients count too. It only remembers
// for a few seconds that the limit is reached.

// limitRetest is the longest time for which a refusal keeps the pool from making connections.
const limitRetest = 4 * time.Second

func (s *Server) retestInterval() time.Duration {
	if s.o.BackoffMax <= 0 {
		return limitRetest
	}
	return min(limitRetest, s.o.BackoffMax)
}

// A limitState says whether a server's limit of connections is reached. The zero value says no.
type limitState struct {
	mu     sync.Mutex
	first  time.Time // the first refusal since reset; zero: there was none
	until  time.Time
	logged bool
	found  FoundLimit // for administrators; it outlasts reset
}

// note records a refusal that counts for d. It returns the time since the first refusal.
func (l *limitState) note(d time.Duration) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if l.first.IsZero() {
		l.first = now
	}
	l.until = now.Add(d)
	return now.Sub(l.first)
}

func (l *limitState) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.first = time.Time{}
	l.until = time.Time{}
	l.logged = false
}

// logOnce returns true at its first call since reset.
func (l *limitState) logOnce() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	first := !l.logged
	l.logged = true
	return first
}

func (l *limitState) reached() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Now().Before(l.until)
}

// seen reports whether the limit was reached at any time since reset.
func (l *limitState) seen() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.first.IsZero()
}

// limitReached reports whether the server would probably refuse another connection.
func (a *Account) limitReached() bool { return a.limit.reached() || a.server.limit.reached() }

// CanWatch reports whether one more watcher would get a connection of its own, or may get an unused
// one.
func (a *Account) CanWatch() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.watchers < a.server.o.MaxWatchers && (!a.limitReached() || a.findConnection(isUnused) != nil)
}

// errPerAddress means that the server closes new connections immediately, while older ones work.
var errPerAddress = errors.New("server closes new connections immediately: it seems to allow no more " +
	"(Courier: MAXPERIP; Dovecot: process_limit)")

// atLimit reports whether err is the refusal of one connection too many.
func atLimit(err error) bool {
	return conn.ConnectionLimit(err) || errors.Is(err, errPerAddress) || errors.Is(err, errServerFull) ||
		errors.Is(err, errNoConnection)
}

// hungUp reports whether the server closed the connection without a response.
func hungUp(err error) bool {
	e, ok := errors.AsType[*conn.NetworkError](err)
	return ok && e.Op != "dial" && (errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET))
}

// greet connects and reads the greeting. The error is errPerAddress if the server hangs up although
// it keeps other connections open. additional is as in roomPolicy.
func (s *Server) greet(ctx context.Context, remote netip.Addr, additional bool) (*conn.Conn, error) {
	c, err := s.awaitGreeting(ctx, remote, additional)
	if hungUp(err) && slices.ContainsFunc(s.inUse(), (*Account).hasOpenConnection) {
		return nil, errPerAddress
	}
	return c, err
}

func (a *Account) hasOpenConnection() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.findConnection(func(c *connection) bool { return c.Err() == nil && !c.HungUp() }) != nil
}

// A roomPolicy says how a new connection may get room at the server's limit.
type roomPolicy struct {
	additional bool // the caller can do with the connections that its credential has
	justClosed bool // the caller has closed a connection, which the server may still count
	closeSpare bool // close a connection without which its credential stays logged in
	askPeers   bool // then ask other nodes to do so
	closeAny   bool // then close any connection, after its command if it runs one
}

// roomForClient is for a client that has no connection at all.
var roomForClient = roomPolicy{closeSpare: true, askPeers: true, closeAny: true}

// maxEvictions limits the connections that are closed for one new connection. More than one is
// needed if somebody else takes the room, or the server counts each client address by itself.
const maxEvictions = 3

// A dialFunc makes one attempt to connect and log in.
type dialFunc func() (*conn.Conn, error)

// dialWithRoom calls dial for a client at remote of the account with this name. At the server's
// limit it makes room as the policy allows, and calls dial again.
func (s *Server) dialWithRoom(
	ctx context.Context,
	name string,
	remote netip.Addr,
	room roomPolicy,
	dial dialFunc,
) (*conn.Conn, error) {
	c, err := dial()
	if mayBeFull(err) && s.shedIdle() {
		c, err = s.retryAfterShedding(ctx, dial)
	}
	if room.justClosed && atLimit(err) {
		c, err = redial(ctx, dial)
	}
	if !atLimit(err) {
		return c, err
	}
	s.noteLimit(name, err)

	// Each further refusal is noted too, or commands and watchers would soon take the room.
	dialAgain := func() (*conn.Conn, error) {
		c, err := dial()
		if atLimit(err) {
			s.noteLimit(name, err)
		}
		return c, err
	}
	deadline := time.Now().Add(s.o.LoginWait)
	evictions := 0
	for atLimit(err) && evictions < maxEvictions && s.makeRoom(ctx, name, remote, err, room) {
		evictions++
		c, err = redial(ctx, dialAgain)
	}
	if evictions == 0 || !room.closeAny {
		return c, err
	}

	// A busy server counts closed connections for seconds, and this client has no other one.
	for atLimit(err) && time.Now().Before(deadline) {
		if err := pause.Sleep(ctx, lastRedialPause); err != nil {
			return nil, err
		}
		c, err = dialAgain()
	}
	return c, err
}

// A server needs a moment to notice a closed connection. redial doubles its pause between these
// two.
const (
	firstRedialPause = 20 * time.Millisecond
	lastRedialPause  = 640 * time.Millisecond
)

// redial dials again after a connection was closed to make room.
func redial(ctx context.Context, dial dialFunc) (*conn.Conn, error) {
	for attempt := 1; ; attempt++ {
		delay := backoff.Delay(firstRedialPause, lastRedialPause, attempt)
		if err := pause.Sleep(ctx, delay); err != nil {
			return nil, err
		}
		c, err := dial()
		if !atLimit(err) || delay >= lastRedialPause {
			return c, err
		}
	}
}

// noteLimit records and logs a refusal for which atLimit is true.
func (s *Server) noteLimit(name string, refusal error) {
	if errors.Is(refusal, errServerFull) {
		s.limit.note(s.retestInterval())
		s.limit.setFound(refusal, s.inUse(), true)
		s.logFull()
		return
	}
	if errors.Is(refusal, errPerAddress) {
		// A server that is shutting down also hangs up. Only a limit outlasts the next test.
		lasted := s.limit.note(s.retestInterval())
		s.limit.setFound(refusal, s.inUse(), true)
		if lasted >= s.retestInterval() && s.limit.logOnce() {
			s.o.Log.Warn().Msg("upstream limits the connections from this node's address: users share them, and more mailboxes are polled")
		}
		return
	}
	a := s.find(name)
	if a == nil {
		return
	}
	a.limit.note(s.retestInterval())
	if !errors.Is(refusal, errNoConnection) { // that one is not the server's answer
		a.limit.setFound(refusal, accounts{a}, false)
	}
	if !a.limit.logOnce() {
		return
	}
	if due, before := s.limitLines.Due(""); due {
		s.o.Log.Warn().Err(refusal).Str("user", name).Int("and_before", before).
			Msg("upstream limits the connections of a user: commands share them, and more mailboxes are polled")
	}
}

// Connections in the order in which they are closed to make room.
var (
	spareConnections = []func(*connection) bool{
		isSpareIdle,
		func(c *connection) bool { return c.watches() && c.spare() && c.lease.want.Optional },
		func(c *connection) bool { return c.watches() && c.spare() },
	}
	lastConnections = []func(*connection) bool{isIdle, (*connection).watches}
)

// makeRoom closes one connection that counts towards the limit of a refusal, and reports whether
// there was one.
func (s *Server) makeRoom(ctx context.Context, name string, remote netip.Addr, refusal error, room roomPolicy) bool {
	var counted accounts
	if errors.Is(refusal, errPerAddress) || errors.Is(refusal, errServerFull) {
		counted = s.inUse()
	} else if a := s.find(name); a != nil {
		counted = accounts{a}
	}
	// Dovecot counts each client address by itself, if it trusts the node.
	sameAddress := func(c *connection) bool { return c.credential.covers(remote) }
	closeNearby := func(matches func(*connection) bool) bool {
		return counted.closeOne(func(c *connection) bool { return sameAddress(c) && matches(c) })
	}
	if room.closeSpare && slices.ContainsFunc(spareConnections, closeNearby) {
		return true
	}
	if room.closeSpare && slices.ContainsFunc(spareConnections, counted.closeOne) {
		return true
	}
	if room.askPeers && s.o.MakeRoom != nil && s.o.MakeRoom(ctx, name) {
		return true
	}
	if !room.closeAny {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, s.o.LoginWait)
	defer cancel()
	return counted.closeAfterCommand(ctx, (*connection).spare) ||
		slices.ContainsFunc(lastConnections, counted.closeOne) ||
		counted.closeAfterCommand(ctx, anyConnection)
}

// MakeRoom closes a connection that the account's clients can do without, because another node has
// met the server's limit. If that connection runs a command, it is closed afterwards. MakeRoom
// reports whether there is one.
func (a *Account) MakeRoom() bool {
	a.limit.note(a.server.retestInterval()) // or a watcher would take the room
	return slices.ContainsFunc(spareConnections, a.closeOne) || a.evictAfterCommand((*connection).spare) != nil
}

// accounts are the accounts whose connections count towards one limit.
type accounts []*Account

// closeAfterCommand waits for the end of a command whose connection matches, and closes that
// connection. It returns false if there is none, or if ctx ends first.
func (list accounts) closeAfterCommand(ctx context.Context, matches func(*connection) bool) bool {
	for _, a := range list {
		closed := a.evictAfterCommand(matches)
		if closed == nil {
			continue
		}
		select {
		case <-closed:
			return true
		case <-ctx.Done():
			return false
		}
	}
	return false
}

// evictAfterCommand marks a connection that runs a command and matches, so that no other command
// gets it. The result is closed with the connection; it is nil if there is none.
func (a *Account) evictAfterCommand(matches func(*connection) bool) <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	candidate := func(c *connection) bool { return c.runsCommand() && c.evicted == nil && matches(c) }
	// A stream lasts for as long as its client takes to read.
	c := a.findConnection(func(c *connection) bool { return candidate(c) && (c.lease == nil || !c.lease.stream) })
	if c == nil {
		c = a.findConnection(candidate)
	}
	if c == nil {
		return nil
	}
	c.evicted = make(chan struct{})
	return c.evicted
}

// closeOne closes a connection of any account that matches, and reports whether there was one.
func (list accounts) closeOne(matches func(*connection) bool) bool {
	return slices.ContainsFunc(list, func(a *Account) bool { return a.closeOne(matches) })
}

// closeOne closes a connection that matches, and reports whether there was one.
func (a *Account) closeOne(matches func(*connection) bool) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	c := a.findConnection(matches)
	if c == nil {
		return false
	}
	if !c.spare() {
		c.credential.postpone(errNoConnection, a.server.retestInterval()) // or it would take the room back
	}
	a.discard(c)
	a.scheduleMaintenance()
	return true
}
