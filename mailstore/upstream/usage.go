package upstream

import "slices"

// A Usage says where a user is logged in through this node.
type Usage struct {
	Upstream, Address string
	User              string
	// Polled counts the user's mailboxes that this node only polls because too few connections are
	// allowed.
	Polled int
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
		u.Polled = account.countLimited()
		list = append(list, u)
	}
	return list
}

// countLimited returns Usage.Polled. Store.mu is held.
func (acc *userAccount) countLimited() (n int) {
	for _, sess := range acc.sessions {
		if sess.watcher != nil {
			n += sess.watcher.countLimited()
		}
	}
	return n
}

// countLimited counts the states that are limited, without the garbage of a list: the node's status
// asks regularly for all accounts.
func (a *accountWatcher) countLimited() (n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, m := range a.members {
		if m.stopping.Err() == nil && a.stateOf(m).Limited {
			n++
		}
	}
	return n
}
