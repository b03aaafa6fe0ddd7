package mailwatch

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream"
)

// An idler keeps an account open and its mailboxes watched, as a client in IDLE would. So real
// clients share the connections that watch the mailboxes.
type idler struct {
	w       *Watcher
	account *account
	user    mailbox.User
	cost    int // connections: one for each mailbox, one for looks, and one with which listeners find names
	stops   map[mailbox.ID]func()
	ended   atomic.Bool // it must log in again
}

// Revoked implements mailbox.CredentialHolder.
func (i *idler) Revoked(*mailbox.Error) {
	i.ended.Store(true)
	i.w.Hint(i.account.user)
}

// LogOut makes the watch of an account log in again, like the account's clients.
func (w *Watcher) LogOut(id mailbox.AccountID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, i := range w.idling[id] {
		i.ended.Store(true)
		w.start(i.account, w.hinted)
	}
}

// OnEvents must get the events of the upstream store, from all nodes. It does not wait.
func (w *Watcher) OnEvents(events []mailbox.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range events {
		if c := e.Change; e.Kind != mailbox.EventWatched && (c == nil || c.Truncated || len(c.Added) > 0) {
			for _, i := range w.idling[e.Account] {
				w.start(i.account, w.hinted)
			}
		}
	}
}

// OnLoss must be called if OnEvents has missed events.
func (w *Watcher) OnLoss() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, list := range w.idling {
		for _, i := range list {
			w.start(i.account, w.hinted)
		}
	}
}

// adjustIdler gives the account an idler if this node leads and has connections left, and takes an
// outdated one away.
func (l *look) adjustIdler(ctx context.Context) error {
	i := &idler{w: l.Watcher, account: l.account, cost: len(l.names) + 2}
	l.mu.Lock()
	wanted := l.leading && l.names != nil
	l.mu.Unlock()
	if old := l.idler; old != nil && (!wanted || old.ended.Load() || old.cost != i.cost) {
		l.endIdler()
	}
	if l.idler != nil || !wanted || !l.reserve(i.cost) {
		return nil
	}
	if err := l.o.Route(ctx, l.user, func(login upstream.RoutedLogin) (err error) {
		i.user, err = l.o.Store.LogIn(ctx, login)
		return err
	}); err != nil {
		l.reserve(-i.cost)
		return err
	}
	if i.user.Credential.Hold(i); l.o.Opened != nil {
		l.o.Opened(i.user.Account, l.user)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.idler, l.idling[i.user.Account] = i, append(l.idling[i.user.Account], i)
	l.again = l.again || !l.leading // setLeading has not seen i
	return nil
}

// reserve counts connections for IDLE, unless they exceed the limit.
func (w *Watcher) reserve(n int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stats.Connections+n > w.o.Connections {
		return false
	}
	w.stats.Connections += n
	return true
}

func (l *look) endIdler() {
	i := l.idler
	i.watch(nil)
	i.user.Credential.Release(i)
	l.o.Store.EndLogin(i.user.Account)
	l.reserve(-i.cost)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.idler = nil
	l.idling[i.user.Account] = slices.DeleteFunc(l.idling[i.user.Account], func(other *idler) bool { return other == i })
	if len(l.idling[i.user.Account]) == 0 {
		delete(l.idling, i.user.Account)
	}
}

// watch replaces the watched mailboxes. Those that stay are watched without a gap.
func (i *idler) watch(boxes []mailbox.ID) {
	old := i.stops
	i.stops = map[mailbox.ID]func(){}
	for _, id := range boxes {
		if i.stops[id] == nil {
			i.stops[id] = i.w.o.Store.Watch(id)
		}
	}
	for _, stop := range old {
		stop()
	}
}
