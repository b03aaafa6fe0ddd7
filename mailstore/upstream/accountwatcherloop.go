package upstream

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/starling-mail/starling/internal/pause"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
	"github.com/starling-mail/starling/mailstore/upstream/pool"
)

// maxNotifyFailures is the number of connections in a row that may break soon after NOTIFY. Then
// the server's NOTIFY counts as not working.
const maxNotifyFailures = 3

// errNotifyOverflow means that the server has ended its notifications (RFC 5465 §5.8).
var errNotifyOverflow = errors.New("server has sent NOTIFICATIONOVERFLOW")

// run runs NOTIFY and the polls for as long as they are needed.
func (a *accountWatcher) run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	a.store.watchers.Go(func() {
		select {
		case <-a.account.dropped:
			a.close()
		case <-ctx.Done():
		}
	})
	failures := 0
	var escalated time.Time
	for a.proceed() {
		begun := time.Now()
		err := a.step(ctx)
		if err == nil || time.Since(begun) >= a.o.BackoffMax {
			failures = 0
		}
		if err == nil || ctx.Err() != nil {
			continue
		}
		failures++
		a.log.Debug().Err(err).Msg("cannot watch the mailboxes of an account")
		if failures > 1 && time.Since(escalated) >= a.o.PollMax {
			// The watchers try themselves. If they fail too, they log it and let other nodes take
			// over.
			escalated = time.Now()
			a.deliver(report{})
		}
		_ = pause.Sleep(ctx, a.o.Backoff(failures-1))
	}
}

// proceed reports whether run must go on. If not, plan may start it again.
func (a *accountWatcher) proceed() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.closed && a.hasWork() {
		return true
	}
	a.releaseHeld()
	a.stop()
	a.stop = nil
	return false
}

// step uses NOTIFY until that ends. Without NOTIFY it runs the next poll, or waits for it.
func (a *accountWatcher) step(ctx context.Context) error {
	if retry, wanted := a.untilNotifyConn(); wanted && retry <= 0 {
		l, err := a.account.Get(ctx, pool.Want{Mailbox: mailbox.Inbox, ReadOnly: true, Watch: true})
		if err == nil {
			return a.watchByNotify(ctx, l)
		}
		if !connectionLimited(err) {
			return err
		}
		a.limitNotify()
	}
	if wait := a.untilPoll(); wait > 0 {
		if retry, wanted := a.untilNotifyConn(); wanted {
			wait = min(wait, retry)
		}
		return a.pause(ctx, wait, func(until context.Context) error {
			<-until.Done()
			return nil
		})
	}
	done, ok := a.awaitTurn(ctx)
	if !ok {
		return nil
	}
	defer done()
	credential := a.account.CredentialFor(ctx, nil)
	return a.poll(ctx, credential, func(p *statusPoll) error { return p.runWith(ctx, credential) })
}

// connectionLimited reports whether a watcher has got no connection because there are too many.
func connectionLimited(err error) bool {
	return errors.Is(err, pool.ErrWatchers) || conn.ConnectionLimit(err)
}

// connectRetry returns the time after which a watcher without a connection asks for one again.
func connectRetry(o *pool.Options) time.Duration {
	return o.BackoffMax/2 + rand.N(o.BackoffMax/2+1)
}

// untilNotifyConn returns the time until the connection for NOTIFY should be requested, if it is
// wanted.
func (a *accountWatcher) untilNotifyConn() (wait time.Duration, wanted bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.notify == notifyLimited {
		return time.Until(a.retryNotifyAt), true
	}
	return 0, a.notify != notifyOff
}

// limitNotify records that there is no connection for NOTIFY.
func (a *accountWatcher) limitNotify() {
	a.mu.Lock()
	defer a.mu.Unlock()
	delay := connectRetry(a.o)
	if a.notify != notifyLimited { // watchers may be about to give their connections back
		delay = a.o.BackoffMin
	} else if !a.limitLogged {
		a.limitLogged = true
		a.logLimit()
	}
	a.notify = notifyLimited
	a.retryNotifyAt = time.Now().Add(delay)
}

func (a *accountWatcher) notifyState() notifyState {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.notify
}

// setNotify changes the state of NOTIFY, unless it is off: only plan switches it on.
func (a *accountWatcher) setNotify(state notifyState) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.notify != notifyOff {
		a.notify = state
	}
}

// watchByNotify uses NOTIFY on l until it is no longer needed or fails, and releases l.
func (a *accountWatcher) watchByNotify(ctx context.Context, l *pool.Lease) error {
	stopping, end := context.WithCancel(ctx)
	defer end()
	defer onPreemption(l, end)()
	// Operations end a little later, so that the server sees an orderly end.
	operations, cancel := withGrace(stopping, a.o.CheckTimeout)
	defer cancel()
	begun := time.Now()
	err := a.receiveNotifications(operations, stopping, l)
	if l.Err() == nil { // see conn.Notify for why nobody else can use the connection
		_ = l.Logout(operations)
	}
	l.Release()
	a.setNotify(notifyStarting)

	if l.Outdated() {
		return nil
	}
	if preempted(l) {
		a.notifyFailures = 0
		_ = pause.Sleep(ctx, roomPause)
		return nil
	}
	_, refused := errors.AsType[*conn.StatusError](err)
	if err == nil || time.Since(begun) >= a.o.BackoffMax {
		a.notifyFailures = 0
	} else {
		a.notifyFailures++
	}
	if refused || errors.Is(err, errNotifyOverflow) || a.notifyFailures == maxNotifyFailures {
		a.abandonNotify(err)
		return nil
	}
	return err
}

// abandonNotify falls back to IDLE and polling for Options.IdleTime.
func (a *accountWatcher) abandonNotify(reason error) {
	const text = "NOTIFY does not work on the upstream: using IDLE and polling"
	if due, others := a.account.server.lines.Due(text); due {
		a.log.Warn().Err(reason).Int("and_before", others).Msg(text)
	}
	a.notifyFailures = 0
	a.mu.Lock()
	defer a.mu.Unlock()
	a.notify = notifyOff
	a.refusedAt = time.Now()
	a.pollAt(time.Now())
	a.plan()
}

// receiveNotifications starts NOTIFY on l. It then waits in IDLE and polls, until stopping ends or
// NOTIFY is switched off.
//
// INBOX is selected, since servers watch the selected mailbox more closely. For example, Dovecot
// notices files that other programs put into a Maildir only there.
func (a *accountWatcher) receiveNotifications(ctx, stopping context.Context, l *pool.Lease) error {
	c := l.Conn
	overflow := false
	inbox := conn.Select{Mailbox: mailbox.Inbox, ReadOnly: true}
	if err := conn.IgnoreRefusal(c.Do(ctx, &inbox)); err != nil {
		return err
	}
	c.Updates = func(u conn.Update) {
		overflow = overflow || u.Code == "NOTIFICATIONOVERFLOW"
		a.onNotification(u)
	}
	if err := c.Do(ctx, &conn.Notify{}); err != nil {
		return err
	}
	a.notifyStarted(&inbox)

	for stopping.Err() == nil && a.notifyState() == notifyOn {
		var err error
		wait := min(a.untilPoll(), a.o.IdleTime)
		switch {
		case overflow:
			err = errNotifyOverflow
		case wait > 0:
			err = a.pause(stopping, wait, func(until context.Context) error { return a.idle(ctx, until, c) })
		default:
			err = a.poll(ctx, l.Credential(), func(p *statusPoll) error { return p.runBesideInbox(ctx, c) })
		}
		if err != nil {
			return fmt.Errorf("watch by NOTIFY: %w", err)
		}
	}
	return nil
}

// notifyStarted catches up with the changes before NOTIFY.
func (a *accountWatcher) notifyStarted(inbox *conn.Select) {
	a.mu.Lock()
	a.notify = notifyOn
	a.limitLogged = false
	a.pollAt(time.Now())
	a.mu.Unlock()
	status := &conn.StatusData{UIDValidity: inbox.UIDValidity, UIDNext: inbox.UIDNext, HighestModSeq: inbox.HighestModSeq}
	a.deliver(report{mailbox.Inbox, status})
}

// idle waits in IDLE until the context until ends.
func (a *accountWatcher) idle(ctx, until context.Context, c *conn.Conn) error {
	err := c.Idle(ctx, until)
	if err == nil { // if the server has ended IDLE by itself, do not repeat it at once
		_ = pause.Sleep(until, a.o.PollMin)
	}
	return err
}

// onNotification handles an unsolicited response on the connection with NOTIFY.
func (a *accountWatcher) onNotification(u conn.Update) {
	r := report{name: mailbox.Inbox}
	switch u.Kind {
	case conn.Exists, conn.Expunged, conn.Vanished:
	case conn.Fetched:
		r.status = &conn.StatusData{HighestModSeq: u.Row.ModSeq}
	case conn.Counted:
		r = report{mailbox.CanonicalName(swapDelimiters(u.Mailbox, a.account.delimiter)), u.Status}
	case conn.Listed:
		a.mu.Lock()
		defer a.mu.Unlock()
		a.pollAt(time.Now()) // the poll finds out what has appeared or vanished
		return
	case conn.Notice:
		if u.Code != "UIDVALIDITY" && u.Code != "NOTIFICATIONOVERFLOW" {
			return
		}
		a.mu.Lock()
		a.interrupt()
		a.mu.Unlock()
	default:
		return
	}
	a.noteNotified(r)
	a.deliver(r)
}

// pause runs f with a context that ends with ctx, after d, or when interrupt is called.
func (a *accountWatcher) pause(ctx context.Context, d time.Duration, f func(until context.Context) error) error {
	until, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	a.mu.Lock()
	woken := a.woken
	a.woken = false
	a.wake = cancel
	a.mu.Unlock()
	if woken {
		return nil
	}
	return f(until)
}

// interrupt ends the current or the next pause. mu is held.
func (a *accountWatcher) interrupt() {
	a.woken = true
	if a.wake != nil {
		a.wake()
	}
}

// withGrace returns a context that ends a while after ctx.
func withGrace(ctx context.Context, grace time.Duration) (context.Context, context.CancelFunc) {
	later, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		timer := time.AfterFunc(grace, cancel)
		context.AfterFunc(later, func() { timer.Stop() })
	})
	return later, func() {
		stop()
		cancel()
	}
}
