package pool

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// A Want describes the connection that a caller needs.
type Want struct {
	// Get prefers a connection that has Mailbox selected. Mailbox may be empty. UIDValidity
	// distinguishes the mailbox from an earlier one with the same name. A caller that does not know
	// the UIDVALIDITY sets 0, and must then select the mailbox again.
	Mailbox     string
	UIDValidity uint32
	ReadOnly    bool // EXAMINE is enough
	// Watch asks for a connection for IDLE or polling. It does not count towards MaxConnections, and
	// may be preempted.
	Watch bool
	// Optional marks a watcher whose mailbox can also be polled on another connection. At the
	// server's limit it is refused and preempted first.
	Optional bool
	// Fresh asks for a new connection.
	Fresh bool
	// Credential is for work that no client has asked for; see Account.CredentialFor. It may be nil.
	Credential *Credential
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
	Used bool

	account    *Account
	connection *connection
	want       Want
	stream     bool
	preempted  chan struct{} // nil for commands; closed under account.mu

	// Results of the server's refusals during this lease.
	unusable  bool // the connection has lost its mailbox or its session
	failed    bool // a refusal may be the fault of the connection
	explained bool // a refusal has named a reason in the request
}

// ErrWatchers means that a watcher gets no connection, because the limit of watchers is reached.
var ErrWatchers = errors.New("too many mailboxes are watched")

// Get leases a connection of the credential that CredentialFor returns, and waits for one if
// MaxConnections is reached. The error has the kind Unavailable or Limit, or is the server's
// refusal of the login, or ctx's cause.
func (a *Account) Get(ctx context.Context, w Want) (*Lease, error) { return a.get(ctx, w, false) }

func (a *Account) get(ctx context.Context, w Want, stream bool) (*Lease, error) {
	if err := a.server.backoffs.wait(ctx, a.name); err != nil {
		return nil, err
	}
	if err := a.reserve(ctx, w); err != nil {
		return nil, err
	}
	c, used, err := a.acquire(ctx, w)

	defer a.tellEnd() // after a failure
	a.mu.Lock()
	defer a.mu.Unlock()
	if err == nil {
		err = c.credential.err() // it may have been revoked meanwhile
	}
	if err != nil {
		if c != nil {
			a.discard(c)
		}
		a.unreserve(w)
		return nil, err
	}
	l := &Lease{Conn: c.Conn, Used: used, account: a, connection: c, want: w, stream: stream}
	if w.Watch {
		l.preempted = make(chan struct{})
	}
	l.Refused = l.onRefusal
	c.lease = l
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
	l, err := a.get(ctx, w, true)
	if err != nil {
		<-a.streams
	}
	return l, err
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

// reserve counts a lease until unreserve. Commands wait in turn for one of MaxConnections slots.
// Watchers beyond MaxWatchers are refused.
func (a *Account) reserve(ctx context.Context, w Want) error {
	if w.Watch {
		a.mu.Lock()
		defer a.mu.Unlock()
		if a.watchers >= a.server.o.MaxWatchers {
			return unavailable(ErrWatchers)
		}
		a.watchers++
		return nil
	}
	a.waiting.Add(1)
	defer a.waiting.Add(-1)
	select {
	case a.slots <- struct{}{}:
		a.mu.Lock()
		defer a.mu.Unlock()
		a.commands++
		return nil
	case <-a.done:
		a.mu.Lock()
		defer a.mu.Unlock()
		return a.errClosed()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// unreserve undoes reserve. mu is held.
func (a *Account) unreserve(w Want) {
	if w.Watch {
		a.watchers--
	} else {
		a.commands--
		<-a.slots
	}
}

// Credential returns the credential to which the connection belongs.
func (l *Lease) Credential() *Credential { return l.connection.credential }

// Stale reports whether the connection has ended, and had probably done so before the lease. So the
// server has not got the first command, and the caller may send it again on a Fresh connection. The
// result is false if ctx has ended, because this also ends connections.
func (l *Lease) Stale(ctx context.Context) bool { return l.Used && l.Err() != nil && ctx.Err() == nil }

// Polls has no effect.
//
// Deprecated: The pool itself notices the end of a connection that does not wait in IDLE.
func (l *Lease) Polls() {}

// preemptGrace is the time in which a preempted watcher can end its IDLE and release the
// connection.
const preemptGrace = time.Second

// Preempted returns a channel that is closed when a watcher must release its connection: a login or
// a command needs it, or its credential was revoked. The pool may have closed the connection
// already, and does so after one second. For other leases the channel is nil.
func (l *Lease) Preempted() <-chan struct{} { return l.preempted }

func (l *Lease) isPreempted() bool {
	select {
	case <-l.preempted:
		return true
	default:
		return false
	}
}

// preempt asks a watcher for its connection. account.mu is held.
func (l *Lease) preempt() {
	if !l.want.Watch || l.isPreempted() {
		return
	}
	close(l.preempted)
	time.AfterFunc(preemptGrace, func() {
		a := l.account
		a.mu.Lock()
		defer a.mu.Unlock()
		if l.connection.lease == l {
			l.Close()
			a.wakeWaiters()
		}
	})
}

// onRefusal handles a server's NO or BAD. A connection that has lost its mailbox or its session is
// not used again. If it was used before and the command only reads, it is closed at once: then the
// caller repeats the command on a new connection.
func (l *Lease) onRefusal(e *conn.StatusError) {
	if mayBeConnectionFault(e) {
		l.failed = true
	} else {
		l.explained = true
	}
	if spoilsConnection(e) {
		l.unusable = true
	}
	if l.unusable && l.Used && onlyReads(e.Command) {
		l.Close()
		return
	}
	l.account.server.backoffs.refused(l.account.name, e)
}

// spoilsConnection reports whether e shows that only a new connection can help. Dovecot loses a
// mailbox whose index files are removed, and Exchange loses whole sessions.
func spoilsConnection(e *conn.StatusError) bool {
	return conn.ReasonOf(e) == conn.Outdated ||
		e.Code == imap.ResponseCodeServerBug ||
		strings.Contains(strings.ToLower(e.Text), "but not connected")
}

// mayBeConnectionFault reports whether e names no reason in the request.
func mayBeConnectionFault(e *conn.StatusError) bool {
	switch e.Code {
	case "", imap.ResponseCodeAlert, imap.ResponseCodeUnavailable, imap.ResponseCodeAuthenticationFailed, imap.ResponseCodeExpired:
		reason := conn.ReasonOf(e)
		return reason == conn.Unclear || reason == conn.Temporary
	}
	return false
}

func onlyReads(command string) bool {
	switch command {
	case "SELECT", "EXAMINE", "STATUS", "NOOP", "UID FETCH", "UID SEARCH":
		return true
	}
	return false
}

// maxFailures is the number of consecutive failed leases after which a connection is replaced. A
// single failure is more often caused by the request.
const maxFailures = 3

// Release gives the connection back to the pool. The pool closes it if the account has
// MaxConnections other connections, as may happen with the connection of a watcher.
func (l *Lease) Release() {
	a, c := l.account, l.connection
	defer a.tellEnd()
	a.mu.Lock()
	defer a.mu.Unlock()
	if c.lease != l {
		return // released before
	}
	l.Updates = nil
	l.Refused = nil
	a.unreserve(l.want)
	if l.stream {
		<-a.streams
	}
	if broken(l.Err()) && !a.closed {
		a.server.broken.Add(1)
		a.noteBreak(c)
	}
	if l.failed && !l.explained {
		c.failures++
	} else {
		c.failures = 0
	}
	if l.unusable || c.failures >= maxFailures {
		l.Close()
	}
	c.idleSince = time.Now()
	c.credential.released = c.idleSince
	a.putBack(c)
}
