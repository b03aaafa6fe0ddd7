package mailwatch

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/mailbox"
)

// A subscription keeps an account open, as a client would, and starts a poll whenever the backend
// store says that a mailbox may have changed. The store chooses NOTIFY, IDLE or STATUS, and shares
// its connections with real clients.
//
// Only the goroutine that polls the account changes the fields.
type subscription struct {
	w        *Watcher
	account  *account
	names    []string // and patterns
	reserved int      // connections
	user     auth.Login
	ended    atomic.Bool // it must log in again

	stop func() // nil until a poll has succeeded
}

// commandConnections are reserved for each subscription: one for polls, and one with which listeners
// find names.
const commandConnections = 2

// connections returns the number of connections that a subscription to these names and patterns may
// need. Until a poll has shown otherwise, the server is taken to have NOTIFY.
func (a *account) connections(names []string) int {
	if a.lacksNotify {
		return commandConnections + len(names)
	}
	return commandConnections + 1
}

// Revoked implements mailbox.CredentialHolder.
func (s *subscription) Revoked(*mailbox.Error) {
	s.ended.Store(true)
	s.w.Hint(s.account.user)
}

// LogOut makes the watch of an account log in again, like the account's clients.
func (w *Watcher) LogOut(id mailbox.AccountID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.subscriptions[id] {
		s.ended.Store(true)
		w.start(s.account, everything, hinted)
	}
}

// adjustSubscription ends an outdated subscription of the account. It begins one if this node leads
// and has connections left.
func (w *Watcher) adjustSubscription(ctx context.Context, a *account, names []string) error {
	wanted := w.leads() && names != nil
	old := a.subscription
	if old != nil && (!wanted || old.ended.Load() || !slices.Equal(old.names, names)) {
		old.end()
	}
	if a.subscription != nil || !wanted {
		return nil
	}
	s := &subscription{w: w, account: a, names: names, reserved: a.connections(names)}
	if !w.reserve(s.reserved) {
		return nil
	}
	err := w.o.Route(ctx, a.user, func(login upstream.RoutedLogin) (err error) {
		s.user, err = w.o.Store.LogIn(ctx, login)
		return err
	})
	if err != nil {
		w.release(s.reserved)
		return err
	}
	s.user.Credential.Hold(s)
	if w.o.Opened != nil {
		w.o.Opened(s.user.Account, a.user)
	}
	w.register(s)
	return nil
}

func (w *Watcher) leads() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.leading
}

// reserve counts connections for a subscription, unless they exceed the limit.
func (w *Watcher) reserve(n int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n > w.o.Connections-w.stats.Connections {
		return false
	}
	w.stats.Connections += n
	return true
}

func (w *Watcher) release(n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stats.Connections -= n
}

func (w *Watcher) register(s *subscription) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s.account.subscription = s
	w.subscriptions[s.user.Account] = append(w.subscriptions[s.user.Account], s)
	if !w.leading { // setLeading has not seen s, so another poll must end it
		s.account.pending = everything
	}
}

func (w *Watcher) unregister(s *subscription) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s.account.subscription = nil
	id := s.user.Account
	w.subscriptions[id] = slices.DeleteFunc(w.subscriptions[id], func(other *subscription) bool { return other == s })
	if len(w.subscriptions[id]) == 0 {
		delete(w.subscriptions, id)
	}
}

// peek calls f on a connection of the open account.
func (s *subscription) peek(ctx context.Context, f func(*upstream.Peeker) error) error {
	return s.w.o.Store.PeekOpen(mailbox.WithCredential(ctx, s.user.Credential), s.user.Account, f)
}

// listen asks the store for news of the mailboxes, unless it has done so. The store begins with
// news of each mailbox, so nothing is lost since the last poll.
func (s *subscription) listen(ctx context.Context) (err error) {
	if s.stop != nil {
		return nil
	}
	interest := mailstore.Interest{
		Names: slices.DeleteFunc(slices.Clone(s.names), isPattern),
		All:   slices.ContainsFunc(s.names, isPattern),
		// Otherwise webhooks would get the mail of an INBOX that is not watched.
		UnnamedInbox: !selects(s.names, mailbox.Inbox),
	}
	s.stop, err = s.w.o.Store.WatchAccount(mailbox.WithCredential(ctx, s.user.Credential), s.user.Account, interest, s.changed)
	return err
}

// changed starts a poll of one mailbox, or of all if the name is empty.
func (s *subscription) changed(name string) {
	changed := scope{names: []string{name}}
	switch {
	case name == "":
		changed = everything
	case !selects(s.names, name):
		return
	}
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	s.w.start(s.account, changed, hinted)
}

func (s *subscription) end() {
	if s.stop != nil {
		s.stop()
	}
	s.user.Credential.Release(s)
	s.w.o.Store.EndLogin(s.user.Account)
	s.w.release(s.reserved)
	s.w.unregister(s)
}
