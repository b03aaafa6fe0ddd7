package pool

import (
	"context"
	"errors"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

const (
	// commandWait is how long a command at the server's limit waits for the connection of
	// another command, before it takes a watcher's. Most commands are shorter.
	commandWait = 100 * time.Millisecond
	// evictionDelay is how long a command waits without progress before the connections of other
	// addresses and nodes are closed for it. They may not count towards its limit.
	evictionDelay = time.Second
	// watcherWait is how long a watcher at the server's limit waits for the end of commands.
	watcherWait = time.Second
	// unusedAfter is the time without a command after which an optional watcher may take the last
	// idle connection at the server's limit.
	unusedAfter = 3 * time.Second
)

var errNoConnection = &mailbox.Error{
	Kind: mailbox.Limit,
	Op:   "connect to upstream",
	Text: "the mail server allows no further connection, try again later",
}

// A request is a call of Get that has no connection yet.
type request struct {
	Want
	credential *Credential
	began      time.Time
	askedPeers bool
}

// A step is the next thing that a request does. At most one of take, connect, wait and err is set.
type step struct {
	take    *connection   // an idle connection, which is the request's now
	connect bool          // make a connection
	room    roomPolicy    // for connect
	wait    time.Duration // wait this long for the end of a lease
	err     error
}

// acquire returns an idle or a new connection for w. The result used is false for a new one.
func (a *Account) acquire(ctx context.Context, w Want) (c *connection, used bool, err error) {
	r := request{Want: w, began: time.Now()}
	r.credential, err = a.credentialFor(ctx, w.Credential)
	if err != nil {
		return nil, false, err
	}
	if !w.Watch {
		r.credential.seeking.Add(1)
		defer r.credential.seeking.Add(-1)
	}
	for ctx.Err() == nil {
		next, freed := a.plan(&r)
		switch {
		case next.err != nil:
			return nil, false, next.err

		case next.take != nil:
			works := recent(next.take.checked, a.server.o.CheckAfter) && !next.take.suspect && !next.take.tokenDue()
			if works || a.probe(ctx, next.take) {
				return next.take, true, nil
			}

		case next.connect:
			c, err = r.credential.connect(ctx, next.room)
			if !a.canShare(&r, err) {
				return c, false, watcherError(w, err)
			}

		default:
			a.awaitFreed(ctx, freed, next.wait)
		}
	}
	return nil, false, context.Cause(ctx)
}

// canShare reports whether a request that got err in place of a new connection can use another
// connection of its credential.
func (a *Account) canShare(r *request, err error) bool {
	if err == nil {
		return false
	}
	if errors.Is(err, errLoggedIn) {
		return true
	}
	// Only an additional connection is given up. If the others have ended meanwhile, the next
	// attempt waits for the server.
	if errors.Is(err, errServerFull) {
		return true
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if mayBeFull(err) && !r.Fresh && r.credential.checkLoggedIn() {
		a.limit.note(a.server.retestInterval())
		return true
	}
	return atLimit(err) && r.credential.checkLoggedIn()
}

// watcherError returns ErrWatchers if a watcher has met the server's limit, and otherwise err.
func watcherError(w Want, err error) error {
	if w.Watch && atLimit(err) {
		return unavailable(ErrWatchers)
	}
	return err
}

// plan decides the next step of r. If r must wait, freed is closed when a lease ends.
func (a *Account) plan(r *request) (next step, freed <-chan struct{}) {
	// At the limit of an address, the idle connections of all users are in the way.
	if !r.Watch && a.server.limit.reached() && a.needsRoom(r) && a.server.inUse().closeOne(isSpareIdle) {
		return step{connect: true, room: roomPolicy{justClosed: true}}, nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	next.err = r.credential.err()
	switch {
	case next.err != nil:
	case r.Watch:
		next = a.planWatcher(r)
	default:
		next = a.planCommand(r)
	}
	if next.take != nil {
		next.take.idle = false
	}
	if next.wait > 0 && a.freed == nil {
		a.freed = make(chan struct{})
	}
	return next, a.freed
}

// needsRoom reports whether r's credential is logged in, but has no idle connection.
func (a *Account) needsRoom(r *request) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return r.credential.checkLoggedIn() && a.findConnection(r.credential.ownsIdle) == nil
}

// planCommand is plan for a command. mu is held.
func (a *Account) planCommand(r *request) step {
	cr := r.credential
	if !cr.checkLoggedIn() {
		a.trimIdle(cr)
		return step{connect: true, room: roomForClient}
	}
	idle := a.bestIdle(cr, r.Want)
	if idle != nil && !r.Fresh {
		return step{take: idle}
	}
	if !a.limitReached() {
		a.trimIdle(cr)
		return step{connect: true}
	}

	// The server allows no further connection. Try the cheapest ways first.
	unneeded := a.findConnection(func(c *connection) bool { return isSpareIdle(c) && c.credential.covers(cr.login.Remote) })
	if unneeded == nil {
		unneeded = idle
	}
	if unneeded != nil {
		a.discard(unneeded)
		return step{connect: true, room: roomPolicy{justClosed: true}}
	}
	if left := commandWait - time.Since(r.began); left > 0 && cr.runsCommand() {
		return step{wait: left}
	}
	if watcher := a.watcherToPreempt(cr); watcher != nil {
		watcher.lease.preempt()
		return step{wait: preemptGrace}
	}
	stalled := min(time.Since(r.began), time.Since(cr.released))
	if left := evictionDelay - stalled; left > 0 {
		return step{wait: left}
	}
	if !r.askedPeers {
		r.askedPeers = true
		return step{connect: true, room: roomPolicy{closeSpare: true, askPeers: true}}
	}
	if stalled >= a.server.o.LoginWait {
		return step{err: errNoConnection}
	}
	return step{wait: a.server.retestInterval()}
}

// planWatcher is plan for a watcher. mu is held.
func (a *Account) planWatcher(r *request) step {
	cr := r.credential
	refused := step{err: unavailable(ErrWatchers)}
	if !cr.checkLoggedIn() {
		if time.Now().Before(cr.retryAt) {
			return step{err: watcherError(r.Want, cr.lastFailure)}
		}
		return step{connect: true, room: roomPolicy{closeSpare: !r.Optional}}
	}
	if !a.limitReached() {
		// Near a known limit, the next command would have to take the connection back.
		leaveIdle := r.Optional && a.limit.seen() && a.countConnections(cr.ownsIdle) == 1
		idle := a.bestIdle(cr, r.Want)
		if idle == nil || r.Fresh || leaveIdle {
			return step{connect: true}
		}
		return step{take: idle}
	}

	commandsWait := cr.seeking.Load() > 0
	available := func(c *connection) bool { return cr.ownsIdle(c) && (!r.Optional || isUnused(c)) }
	if idle := a.findConnection(available); idle != nil && !commandsWait {
		return step{take: idle}
	}
	if r.Optional {
		return refused
	}
	if left := watcherWait - time.Since(r.began); left > 0 && (commandsWait || cr.runsCommand()) {
		return step{wait: left}
	}
	return refused
}

func isUnused(c *connection) bool { return c.idle && !recent(c.idleSince, unusedAfter) }

// trimIdle closes an idle connection if a new one for cr would exceed MaxConnections. The last
// connections of other credentials stay. mu is held.
func (a *Account) trimIdle(cr *Credential) {
	if a.countConnections(isIdle)+a.commands <= a.server.o.MaxConnections {
		return
	}
	c := a.findConnection(isSpareIdle)
	if c == nil {
		c = a.findConnection(cr.ownsIdle)
	}
	if c != nil {
		a.discard(c)
	}
}

// watcherToPreempt returns the connection of the watcher of cr that is missed least, or nil. One
// that is being preempted already comes first, so that several commands do not preempt all
// watchers. mu is held.
func (a *Account) watcherToPreempt(cr *Credential) *connection {
	var choice *connection
	for _, c := range a.connections {
		switch {
		case c.credential != cr || !c.watches():
		case c.lease.isPreempted():
			return c
		case choice == nil || c.lease.want.Optional || !choice.lease.want.Optional:
			choice = c
		}
	}
	return choice
}

// awaitFreed waits until a lease ends, for at most d.
func (a *Account) awaitFreed(ctx context.Context, freed <-chan struct{}, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-freed:
	case <-timer.C:
	case <-a.done:
	case <-ctx.Done():
	}
}

// wakeWaiters lets the requests in awaitFreed plan again. mu is held.
func (a *Account) wakeWaiters() {
	if a.freed != nil {
		close(a.freed)
		a.freed = nil
	}
}
