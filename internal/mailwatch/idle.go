package mailwatch

import (
	"context"
	"sync/atomic"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream"
)

// An idler keeps an account open and its mailboxes watched, as a client in IDLE would. So real
// clients share the connections that watch the mailboxes.
type idler struct {
	w     *Watcher
	name  string
	user  mailbox.User
	cost  int // connections: one for each mailbox, one for looks, and one with which listeners find names
	stops map[mailbox.ID]func()
	ended atomic.Bool // it must log in again
}

// Revoked implements mailbox.CredentialHolder.
func (i *idler) Revoked(*mailbox.Error) {
	i.ended.Store(true)
	i.w.Hint(i.name)
}

// LogOut makes the watch of an account log in again, like the account's clients.
func (w *Watcher) LogOut(id mailbox.AccountID) {
	w.mu.Lock()
	i := w.idling[id]
	w.mu.Unlock()
	if i != nil {
		i.Revoked(nil)
	}
}

// OnEvents must get the events of the upstream store, from all nodes. It does not wait.
func (w *Watcher) OnEvents(events []mailbox.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range events {
		if c := e.Change; e.Kind != mailbox.EventWatched && (c == nil || c.Truncated || len(c.Added) > 0) {
			if i := w.idling[e.Account]; i != nil && w.accounts[i.name] != nil {
				w.start(w.accounts[i.name], w.hinted)
			}
		}
	}
}

// OnLoss must be called if OnEvents has missed events.
func (w *Watcher) OnLoss() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, i := range w.idling {
		if a := w.accounts[i.name]; a != nil {
			w.start(a, w.hinted)
		}
	}
}

// adjustIdler gives the account an idler if this node leads and has connections left, and takes an
// outdated one away.
func (l *look) adjustIdler(ctx context.Context) error {
	i := &idler{w: l.Watcher, name: l.user, cost: len(l.names) + 2}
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
	l.idler, l.idling[i.user.Account] = i, i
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
	delete(l.idling, i.user.Account)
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
