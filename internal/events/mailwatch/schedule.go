package mailwatch

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/base/backoff"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

const (
	// maxHintedPolls and maxRegularPolls limit the simultaneous polls of a node, and so its
	// connections.
	maxHintedPolls, maxRegularPolls = 24, 8
	// spacing is the least time between regular polls. It leaves half of the default rate of logins
	// to clients and hints.
	spacing = 10 * time.Millisecond
	// maxAttempts is the number of polls that must fail in a row before a temporary failure is
	// reported.
	maxAttempts = 3
	// maxHintRetries limits the polls that one hint causes. Regular polls go on after that.
	maxHintRetries = 6
	// firstRetry and lastRetry bound the backoff after a temporary failure.
	firstRetry, lastRetry = 500 * time.Millisecond, 16 * time.Second
	// firstQuiet and lastQuiet bound the time after a refused login in which hints start no poll.
	// Otherwise anybody who sends mail could make the server lock the account.
	firstQuiet, lastQuiet = time.Minute, time.Hour
)

// A cause is the reason for a poll.
type cause int

const (
	regular cause = iota // the interval or the backoff has passed
	hinted               // there may be new mail
)

// A scope is the set of mailboxes that a poll compares. The zero value is empty.
type scope struct {
	all   bool
	names []string
}

var everything = scope{all: true}

// maxScope is the number of names beyond which a scope is widened to all mailboxes.
const maxScope = 32

func (s scope) empty() bool { return !s.all && len(s.names) == 0 }

func (s scope) has(name string) bool { return s.all || slices.Contains(s.names, name) }

func (s scope) union(other scope) scope {
	names := canonical(slices.Concat(s.names, other.names))
	if s.all || other.all || len(names) > maxScope {
		return everything
	}
	return scope{names: names}
}

// Hint says that a user may have new mail. It does not wait, and ignores users who are not watched.
func (w *Watcher) Hint(user string) { w.hint(user, everything) }

func (w *Watcher) hint(user string, changed scope) {
	w.mu.Lock()
	defer w.mu.Unlock()
	a := w.accounts[user]
	if a == nil {
		return
	}
	w.stats.Hints++
	if time.Now().After(a.quietUntil) {
		w.start(a, changed, hinted)
	} else if a.due.After(a.quietUntil) {
		a.due = a.quietUntil
	}
}

// Retry makes the failing accounts due, for example after a new password.
func (w *Watcher) Retry() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a := range w.accounts {
		if a.failures > 0 || a.busy {
			a.due, a.quietUntil = time.Time{}, time.Time{}
		}
	}
}

// IsPolling reports whether the poll of any account is running or waits for its turn.
func (w *Watcher) IsPolling() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a := range w.accounts {
		if a.busy {
			return true
		}
	}
	return false
}

// start makes a goroutine poll an account, now or after its present poll. mu is held.
func (w *Watcher) start(a *account, s scope, why cause) {
	a.pending = a.pending.union(s)
	if a.busy || w.ctx.Err() != nil {
		return
	}
	a.busy = true
	w.work.Go(func() {
		for w.pollInSlot(a, why) {
			why = hinted
		}
	})
}

// pollInSlot is pollOnce within the limit of simultaneous polls.
func (w *Watcher) pollInSlot(a *account, why cause) (again bool) {
	slots := w.regularSlots
	if why == hinted {
		slots = w.hintedSlots
	}
	slots <- struct{}{} // after Close, all polls end at once
	defer func() { <-slots }()
	return w.pollOnce(a, why)
}

// pollOnce polls an account, and reports whether another poll must follow.
func (w *Watcher) pollOnce(a *account, why cause) (again bool) {
	p := w.newPoll(a, why)
	err := p.run(w.ctx)
	if err != nil && w.ctx.Err() == nil {
		w.logFailure(a.user, err)
	}
	return w.finish(p, why, err)
}

// newPoll takes the pending work of an account.
func (w *Watcher) newPoll(a *account, why cause) *poll {
	w.mu.Lock()
	defer w.mu.Unlock()
	p := &poll{
		w:        w,
		account:  a,
		cause:    why,
		scope:    a.pending,
		names:    a.mailboxes,
		listed:   a.listed,
		failures: a.failures,
	}
	a.pending = scope{}
	if time.Now().After(a.due) { // a stream of hints must not displace the regular poll
		p.cause, p.scope = regular, everything
	}
	if p.scope.all {
		a.due = time.Now().Add(w.o.Interval) // not at the end: it may become due meanwhile
	}
	return p
}

func (w *Watcher) logFailure(user string, err error) {
	due, others := w.lines.Due("failed")
	if due {
		w.o.Log.Warn().Err(err).Str("user", user).Int("and_before", others).
			Msg("cannot look for new mail of a watched account")
	}
}

// finish counts a poll and plans the next one. It reports whether that one must follow at once.
func (w *Watcher) finish(p *poll, why cause, err error) (again bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stats.Looks++
	w.stats.Messages += p.savedMails
	w.stats.Resets += p.savedResets

	a := p.account
	a.lastError = err
	if err == nil {
		a.failures = 0
	} else {
		a.failures++
	}
	if temporary(err) {
		w.planRetry(a, why)
		w.downSince = cmp.Or(w.downSince, time.Now())
	} else {
		w.downSince = time.Time{}
	}
	if p.unfinished {
		a.pending = a.pending.union(p.scope)
	}
	a.quietUntil = time.Time{}
	if p.refused {
		a.quietUntil = time.Now().Add(backoff.Delay(firstQuiet, lastQuiet, a.failures))
		a.pending = scope{} // the hints during this poll
	}
	a.busy = !a.pending.empty() && w.ctx.Err() == nil
	return a.busy
}

// planRetry makes an account due after the backoff. Only the leader polls accounts that are due, so
// a node that has got a hint also sets a timer. mu is held.
func (w *Watcher) planRetry(a *account, why cause) {
	delay := min(w.o.Interval, backoff.Delay(firstRetry, lastRetry, a.failures))
	a.due = time.Now().Add(delay)
	if why == hinted && a.failures <= maxHintRetries {
		time.AfterFunc(delay, func() { w.Hint(a.user) })
	}
}

// temporary reports whether a poll may succeed later without any help.
func temporary(err error) bool {
	switch mailbox.KindOf(err) {
	case mailbox.Unavailable, mailbox.Limit, mailbox.InUse, mailbox.Unknown:
		return true
	}
	_, network := errors.AsType[*imapclient.NetworkError](err) // also of package tokenfile
	return network || errors.Is(err, context.Canceled)
}

// Lead polls all accounts regularly, and subscribes to some, until ctx ends. If giveUp is not 0,
// Lead also returns when this node has reached no account for that long: another one may do better.
func (w *Watcher) Lead(ctx context.Context, giveUp time.Duration) {
	w.setLeading(true)
	defer w.setLeading(false)
	for range pause.Ticks(ctx, min(time.Second, w.o.Interval)/2) {
		for _, a := range w.dueAccounts() {
			if !w.awaitRegularSlot(ctx, giveUp) {
				return
			}
			w.startIfDue(a)
		}
	}
}

// awaitRegularSlot waits until a regular poll may start. It returns false if Lead must end.
func (w *Watcher) awaitRegularSlot(ctx context.Context, giveUp time.Duration) bool {
	for {
		err := pause.Sleep(ctx, spacing)
		if err != nil || w.downFor(giveUp) {
			return false
		}
		if len(w.regularSlots) < maxRegularPolls {
			return true
		}
	}
}

func (w *Watcher) startIfDue(a *account) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !a.busy && time.Now().After(a.due) {
		w.start(a, everything, regular)
	}
}

// downFor reports whether this node has reached no account for longer than limit, unless that is 0.
func (w *Watcher) downFor(limit time.Duration) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return limit > 0 && !w.downSince.IsZero() && time.Since(w.downSince) > limit
}

// setLeading makes all accounts due, and lets those with a subscription notice the change.
func (w *Watcher) setLeading(leading bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.leading, w.downSince = leading, time.Time{}
	for _, a := range w.accounts {
		a.due = time.Time{}
	}
	for _, list := range w.subscriptions {
		for _, s := range list {
			w.start(s.account, everything, hinted)
		}
	}
}

// dueAccounts returns the accounts to poll. After a failure these include one that has worked so
// far, which shows whether the failure concerns all.
func (w *Watcher) dueAccounts() (list []*account) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	needProbe := !w.downSince.IsZero()
	for _, a := range w.accounts {
		if needProbe && a.failures == 0 {
			a.due = time.Time{}
			needProbe = false
		}
		if !a.busy && now.After(a.due) {
			list = append(list, a)
		}
	}
	return list
}
