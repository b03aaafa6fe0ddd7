package upstream

import (
	"slices"
)

// A Usage says where a user is logged in through this node.
type Usage struct {
	Upstream, Address string
	User              string
	// Polled counts the user's mailboxes that this node only polls because too few connections are
	// allowed.
	Polled int
	// Unwatched counts the open mailboxes whose changes this node does not find at present.
	Unwatched int
}

// Usages returns the accounts with a login, in any order.
func (s *Store) Usages() []Usage {
	list := s.relays.Load().usages()
	s.mu.Lock()
	defer s.mu.Unlock()
	list = slices.Grow(list, len(s.accounts))
	for _, account := range s.accounts {
		if account.logins == 0 { // it stays open for a while after the last logout
			continue
		}
		u := Usage{Upstream: account.server.o.Name, Address: account.server.o.Dialer.Addr, User: account.user}
		if account.affinity != nil && account.affinity.place.Address != "" {
			u.Address = account.affinity.place.Address
		}
		for _, sess := range account.sessions {
			if sess.watcher != nil {
				sess.watcher.countDegraded(&u)
			}
		}
		list = append(list, u)
	}
	return list
}

// countDegraded adds the mailboxes that are polled or unwatched to u, without the garbage of a list: the
// node's status asks regularly for all accounts.
func (a *accountWatcher) countDegraded(u *Usage) {
	connected := a.session.Connected()
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, m := range a.members {
		state := a.stateOf(m)
		switch {
		case m.stopping.Err() != nil:
		case state.Limited:
			u.Polled++
		case state.Failing, !connected:
			u.Unwatched++
		}
	}
}

// RateLimited returns the number of logins that wait because of Options.LoginInterval, by
// ServerOptions.Name. Backends without any are left out.
func (s *Store) RateLimited() map[string]int {
	logins := make(map[string]int)
	for _, sv := range s.serverList() {
		if n := sv.rateLimited(); n > 0 {
			logins[sv.o.Name] = n
		}
	}
	return logins
}

func (sv *server) rateLimited() (n int) {
	if sv.placed == nil {
		return sv.RateLimited()
	}
	sv.placed.mu.Lock()
	defer sv.placed.mu.Unlock()
	for _, p := range sv.placed.all {
		n += p.RateLimited()
	}
	return n
}
