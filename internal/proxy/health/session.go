package health

import (
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"time"
)

// StuckAfter is how long a command may wait for the first byte of its answer before operators are
// told.
const StuckAfter = 4 * time.Second

// A Session is one IMAP connection to a server. It measures response times, also of commands that never
// get an answer. Any goroutine may call its methods.
type Session struct {
	server *Server
	began  time.Time
	sent   atomic.Int64 // the last write without an answer, as a stamp of the server; 0: none
	// overdue means that a command has passed its timeout, and that no data has followed.
	overdue atomic.Bool

	user atomic.Pointer[string] // nil before the login

	closed bool // guarded by monitor.mu
}

// NewSession returns a Session for a new connection.
func (s *Server) NewSession() *Session { return &Session{server: s, began: time.Now()} }

// HasSessions reports whether any Session is established.
func (s *Server) HasSessions() bool {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	return len(s.sessions) > 0
}

// LoggedIn reports that the session is established. Close must follow, unless it came first.
func (c *Session) LoggedIn(account string) {
	s := c.server
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	if !c.closed {
		c.user.Store(&account)
		s.sessions[c] = time.Now()
	}
}

// Dropped reports that the server has ended the login without a session. A server that restarts does
// so at once, while one at its process limit first lets the login wait for room.
func (c *Session) Dropped(account string, err error) {
	s := c.server
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	if time.Since(c.began) >= slowAfter && !s.monitor.isGuessed(accountKey{s.key.upstream, IMAP, account}) {
		s.crowded.add(account, err, limitLife)
	}
}

// account returns the account of the session, or "" before the login.
func (c *Session) account() string {
	if user := c.user.Load(); user != nil {
		return *user
	}
	return ""
}

// Sent reports that the server must answer.
func (c *Session) Sent() {
	c.sent.Store(c.server.stamp())
	c.server.Sent()
}

// Received reports data from the server.
func (c *Session) Received() {
	c.server.Heard()
	c.overdue.Store(false)
	sent := c.sent.Swap(0)
	if sent != 0 {
		c.server.Answered(c.account(), time.Since(c.server.timeOf(sent)))
	}
}

// Close reports the end of the connection. A command that was given up is remembered for a while.
func (c *Session) Close() {
	s := c.server
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	c.closed = true
	delete(s.sessions, c)
	now := time.Now()
	waited := c.waited(now)
	isStuck := waited >= StuckAfter // a move waits for slightly less than LateAfter
	if isStuck {
		err := fmt.Errorf("a command was given up after %v without an answer", waited.Round(time.Second))
		s.abandoned.add(c.account(), err, responseLife)
	}
	if isStuck || c.overdue.Load() {
		c.abandon(now)
	}
}

// TimedOut reports that a command has had no answer in time. The connection may be closed already, or
// go on waiting.
func (c *Session) TimedOut() {
	c.server.monitor.mu.Lock()
	defer c.server.monitor.mu.Unlock()
	c.overdue.Store(true)
	if c.closed {
		c.abandon(time.Now())
	}
}

// abandon records the unanswered command of a closed session. monitor.mu is held.
func (c *Session) abandon(now time.Time) {
	a := abandonment{sent: now.Add(-c.waited(now)), closed: now, timedOut: c.overdue.Load()}
	c.server.abandon(work{account: c.account()}, a)
}

// IdleFailed reports that IDLE has ended with an error. If the server has long not answered, not even
// TCP's keep-alive probes, the changes of that time have not reached the clients.
func (c *Session) IdleFailed(err error) {
	s := c.server
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	timedOut := errors.Is(err, syscall.ETIMEDOUT)
	if timedOut {
		s.abandoned.add(c.account(), fmt.Errorf("a connection in IDLE has gone silent: %w", err), responseLife)
	}
	if timedOut || c.waited(time.Now()) >= StuckAfter {
		s.unwatched.add(c.account(), err, responseLife)
	}
}

// waited returns for how long the session has waited for an answer.
func (c *Session) waited(now time.Time) time.Duration {
	sent := c.server.timeOf(c.sent.Load())
	if sent.IsZero() {
		return 0
	}
	return now.Sub(sent)
}

// stuckCommands returns Symptoms.Stuck. monitor.mu is held.
func (s *Server) stuckCommands(now time.Time) Refusals {
	stuck := s.abandoned.recent(now, responseLife)
	var longest time.Duration
	for c := range s.sessions {
		waited := c.waited(now)
		if waited >= StuckAfter {
			stuck.Accounts = append(stuck.Accounts, c.account())
			longest = max(longest, waited)
		}
	}
	if longest > 0 {
		stuck.Err = fmt.Errorf("a command has been waiting for %v", longest.Round(time.Second))
	}
	return stuck
}
