package upstream

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/connpool/scheduler"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// NOTIFY needs no connection of its own. It is switched on for one of the session's connections, which
// goes on serving commands and watchers. Polls continue, since no answer of a server shows that it
// reports everything.

// maxNotifyFailures is the number of attempts in a row that may fail for a temporary reason, or break
// their connection. Then the server's NOTIFY counts as not working, for Options.IdleTime.
const maxNotifyFailures = 3

// errNotifyOverflow means that the server has ended its notifications (RFC 5465 §5.8).
var errNotifyOverflow = errors.New("server has sent NOTIFICATIONOVERFLOW")

// A notifyState is the state of NOTIFY in a session.
type notifyState struct {
	end      context.CancelCauseFunc // ends the present use; nil while there is none
	failures int                     // in a row
	retryAt  time.Time
}

func (n *notifyState) on() bool { return n.end != nil }

// notifyWorks reports whether NOTIFY is in use, or worth a try.
func (a *accountWatcher) notifyWorks() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	abandoned := a.notify.failures >= maxNotifyFailures && !a.notify.on()
	return a.idles && a.session.can(imap.CapNotify) && !abandoned
}

// wantsNotify reports whether NOTIFY would cover a mailbox that is otherwise polled. mu is held.
func (a *accountWatcher) wantsNotify() bool {
	if !a.idles || !a.session.can(imap.CapNotify) {
		return false
	}
	uncovered := func(m *member) bool {
		return lasting(m.obstacle) && m.obstacle != scheduler.Unreachable && a.session.isPersonal(m.name)
	}
	return len(a.members) > 1 && slices.ContainsFunc(a.members, uncovered) ||
		slices.ContainsFunc(a.subscribers, func(sub *subscriber) bool { return sub.all })
}

// keepsNotify reports whether NOTIFY must stay on. A watcher whose login is in progress may still be
// refused. mu is held.
func (a *accountWatcher) keepsNotify() bool {
	connecting := func(m *member) bool { return m.obstacle == scheduler.Connecting }
	return a.wantsNotify() || slices.ContainsFunc(a.members, connecting)
}

// notifyCovers reports whether NOTIFY reports the changes of a mailbox. Mailboxes of other users do not
// count: servers accept NOTIFY for them, but may not report the changes that their owners make. mu is
// held.
func (a *accountWatcher) notifyCovers(name string, hidden bool) bool {
	return a.notify.on() && !hidden && a.session.isPersonal(name)
}

// untilNotify returns the time until NOTIFY should be started, if that is wanted.
func (a *accountWatcher) untilNotify() (wait time.Duration, wanted bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return time.Until(a.notify.retryAt), !a.notify.on() && a.wantsNotify()
}

// startNotify switches NOTIFY on. It returns an error only if there is no connection.
func (a *accountWatcher) startNotify(ctx context.Context) error {
	l, err := a.session.Request(scheduler.Request{Kind: scheduler.Resync, Background: true}).Await(ctx)
	if err != nil {
		return err
	}
	defer l.Release()
	c, began := l.Conn, time.Now()
	using, end := context.WithCancelCause(context.Background())
	c.Notified = func(u imapclient.Update) {
		if u.Code == "NOTIFICATIONOVERFLOW" {
			end(errNotifyOverflow)
			c.Close() // it would report nothing any more, not even of its selected mailbox
		}
		if using.Err() == nil {
			a.onNotification(u, c.Selected().Name)
		}
	}
	if err := c.Do(context.WithoutCancel(ctx), &imapclient.Notify{}); err != nil {
		end(err)
		a.notifyEnded(context.Cause(using), began)
		return nil
	}
	retire := a.session.Pin(l, func() { end(imapclient.ErrClosed) })
	a.mu.Lock()
	a.notify.end = end
	a.pollAt(time.Now()) // for the changes before NOTIFY
	a.mu.Unlock()
	a.wakeMembers()
	context.AfterFunc(using, func() {
		retire() // NOTIFY cannot be undone, and keeps Dovecot from hibernating the connection
		a.notifyEnded(context.Cause(using), began)
	})
	return nil
}

// endNotify ends the use of NOTIFY. mu is held.
func (a *accountWatcher) endNotify() {
	if a.notify.on() {
		a.notify.end(context.Canceled)
		a.notify = notifyState{}
	}
}

// notifyEnded plans the next attempt after one that began at the given time.
func (a *accountWatcher) notifyEnded(cause error, began time.Time) {
	if cause == context.Canceled { // by endNotify
		return
	}
	defer a.wakeMembers()
	a.mu.Lock()
	defer a.mu.Unlock()
	n := &a.notify
	n.end = nil
	_, refused := errors.AsType[*imapclient.StatusError](cause)
	switch {
	case refused && !imapclient.Transient(cause), cause == errNotifyOverflow:
		n.failures = maxNotifyFailures
	case time.Since(began) >= a.o.Current().BackoffMax:
		n.failures = 0
	default:
		n.failures++
	}
	n.retryAt = time.Now().Add(a.o.Current().Backoff(n.failures))
	if n.failures >= maxNotifyFailures {
		n.retryAt = time.Now().Add(a.o.Current().IdleTime)
		const text = "NOTIFY does not work on the backend: using IDLE and polling"
		if due, others := a.session.server.lines.Due(text); due {
			a.log().Warn().Err(cause).Int("and_before", others).Msg(text)
		}
	}
	a.pollAt(time.Now())
	a.alarm.ring()
}

// wakeMembers lets the watchers adapt their requests to the result of notifyWorks.
func (a *accountWatcher) wakeMembers() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, m := range a.members {
		m.wakeUp()
	}
}

// onNotification handles an unsolicited response on the connection with NOTIFY, which has selected a
// mailbox that no watcher follows there, or none.
func (a *accountWatcher) onNotification(u imapclient.Update, selected string) {
	var r report
	switch u.Kind {
	case imapclient.Exists, imapclient.Expunged, imapclient.Vanished, imapclient.Fetched:
		r = report{selected, &imapclient.StatusData{HighestModSeq: u.Row.ModSeq}}
	case imapclient.Counted:
		r = report{u.Mailbox, u.Status}
	case imapclient.Listed:
		a.mu.Lock()
		defer a.mu.Unlock()
		a.pollAt(time.Now()) // the poll finds out what has appeared or vanished
		return
	}
	if r.name == "" {
		return
	}
	r.name = mailbox.CanonicalName(toLocalName(r.name, a.session.delimiter))
	a.noteNotified(r)
	a.deliver(r)
}
