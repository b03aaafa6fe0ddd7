package upstream

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/upstream/pool"
)

// A subscriber is a caller of Store.WatchAccount.
type subscriber struct {
	credential *pool.Credential // may be nil
	names      map[string]bool
	all        bool
	changed    func(name string)
	fresh      bool // no poll has run for it yet; guarded by accountWatcher.mu
}

func (sub *subscriber) wants(name string) bool { return sub.all || sub.names[name] }

// tell passes on the name of a mailbox that may have changed, or "" for any mailbox.
func (sub *subscriber) tell(name string) {
	if name == "" || sub.wants(name) {
		sub.changed(name)
	}
}

// A heldMailbox is a mailbox that a subscriber has named. It is watched like one that a client has
// selected: one node does so for all subscribers and clients, and publishes its changes.
type heldMailbox struct {
	box     *box
	unwatch func()
}

// WatchAccount implements mailstore.AccountWatcher. If the server has no NOTIFY, the named
// mailboxes get IDLE, and the others are polled. Interest.All names INBOX.
func (s *Store) WatchAccount(
	ctx context.Context, account mailbox.AccountID, in mailstore.Interest, changed func(name string),
) (stop func(), err error) {
	s.mu.Lock()
	acc := s.accounts[account]
	if acc == nil {
		s.mu.Unlock()
		return nil, s.noUser("watch mailboxes")
	}
	a := s.useAccountWatcher(acc)
	s.mu.Unlock()

	sub := &subscriber{
		credential: acc.CredentialFor(ctx, nil),
		names:      acc.possibleNames(in.Names),
		all:        in.All,
		changed:    changed,
		fresh:      true,
	}
	if in.All && !in.UnnamedInbox {
		sub.names[mailbox.Inbox] = true
	}
	stopListening := func() {}
	if s.o.Listen != nil {
		stopListening = s.o.Listen(account, func(events []mailbox.Event) { a.onEvents(events, sub) }, func() { sub.tell("") })
	}
	a.subscribe(sub)
	return sync.OnceFunc(func() {
		stopListening()
		a.unsubscribe(sub)
		s.releaseAccountWatcher(a)
	}), nil
}

// possibleNames returns the valid names of the mailboxes that a client may mean. It may have
// written the server's own delimiter between the levels; see shownName.
func (acc *openAccount) possibleNames(written []string) map[string]bool {
	names := map[string]bool{}
	for _, name := range written {
		names[mailbox.CanonicalName(name)] = true
		if delimiter := acc.ownDelimiter(); delimiter != "" {
			names[mailbox.CanonicalName(strings.ReplaceAll(name, delimiter, mailbox.Delimiter))] = true
		}
	}
	maps.DeleteFunc(names, func(name string, _ bool) bool { return mailbox.CheckName(name) != nil })
	return names
}

func (a *accountWatcher) subscribe(sub *subscriber) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.subscribers = append(a.subscribers, sub)
	a.pollAt(time.Now())
	a.plan()
}

func (a *accountWatcher) unsubscribe(sub *subscriber) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.subscribers = slices.DeleteFunc(a.subscribers, func(other *subscriber) bool { return other == sub })
	a.releaseHeld()
	a.plan()
}

// needsHolding reports whether a subscriber has named a mailbox. mu is held.
func (a *accountWatcher) needsHolding(name string) bool {
	named := slices.ContainsFunc(a.subscribers, func(sub *subscriber) bool { return sub.names[name] })
	return named && !a.closed
}

// holdFound holds the mailboxes of subscribers that a poll has found. After a failure the mailbox
// stays in the polls, so the next one tries again.
func (a *accountWatcher) holdFound(ctx context.Context, p *statusPoll) {
	for _, name := range a.unheld(p) {
		for _, credential := range a.credentialsNaming(name) {
			info, err := a.store.Lookup(mailbox.WithCredential(ctx, credential), a.account.id, name)
			b := a.store.knownBox(info.ID)
			if err == nil && b != nil && info.Name == name {
				b.grant(credential, nil) // the mailbox's watcher needs a credential that may read it
				a.hold(name, b)
				break
			}
		}
	}
}

// credentialsNaming returns the credentials of the subscribers that have named a mailbox.
func (a *accountWatcher) credentialsNaming(name string) []*pool.Credential {
	a.mu.Lock()
	defer a.mu.Unlock()
	var credentials []*pool.Credential
	for _, sub := range a.subscribers {
		if sub.names[name] && sub.credential != nil && !slices.Contains(credentials, sub.credential) {
			credentials = append(credentials, sub.credential)
		}
	}
	return credentials
}

// unheld returns the mailboxes that p has found and that must be held, INBOX first.
func (a *accountWatcher) unheld(p *statusPoll) []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	var names []string
	for name := range p.found {
		if _, held := a.held[name]; !held && a.needsHolding(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	if i := slices.Index(names, mailbox.Inbox); i > 0 {
		names[0], names[i] = names[i], names[0]
	}
	return names
}

func (a *accountWatcher) hold(name string, b *box) {
	a.mu.Lock()
	if a.needsHolding(name) {
		a.held[name] = heldMailbox{b, a.store.Watch(b.ID)}
	}
	a.mu.Unlock()
	// A watcher that was running already may have published a change since the poll.
	a.deliver(report{name, b.status.Load()})
}

// releaseHeld releases the mailboxes that need not be held any more. mu is held.
func (a *accountWatcher) releaseHeld() {
	for name, h := range a.held {
		if !a.needsHolding(name) {
			h.unwatch()
			delete(a.held, name)
		}
	}
}

// releaseDropped releases the held mailboxes that were deleted, renamed or replaced, so that their
// names are polled again.
func (a *accountWatcher) releaseDropped() {
	a.mu.Lock()
	held := maps.Clone(a.held)
	a.mu.Unlock()
	for name, h := range held {
		if !a.store.isCurrent(h.box) {
			a.release(name)
		}
	}
}

func (a *accountWatcher) release(name string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if h, held := a.held[name]; held {
		h.unwatch()
		delete(a.held, name)
		a.pollAt(time.Now())
	}
}

// onEvents tells subscribers of the published changes of held mailboxes.
func (a *accountWatcher) onEvents(events []mailbox.Event, subscribers ...*subscriber) {
	for _, e := range events {
		name, held := a.heldName(e.Mailbox)
		if !held {
			continue
		}
		for _, sub := range subscribers {
			sub.tell(name)
		}
		switch e.Kind {
		case mailbox.EventDeleted, mailbox.EventRenamed, mailbox.EventUIDValidityChanged:
			a.release(name)
		}
	}
}

func (a *accountWatcher) heldName(id mailbox.ID) (string, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for name, h := range a.held {
		if h.box.ID == id {
			return name, true
		}
	}
	return "", false
}

// tellSubscribers passes the events of this node on to the subscribers, in place of
// StoreOptions.Listen.
func (s *Store) tellSubscribers(events []mailbox.Event) {
	for i, e := range events {
		a := s.accountWatcher(e.Account)
		if a == nil {
			continue
		}
		a.mu.Lock()
		subscribers := slices.Clone(a.subscribers)
		a.mu.Unlock()
		a.onEvents(events[i:i+1], subscribers...)
	}
}

// accountWatcher returns the accountWatcher of an open account, or nil if nothing is watched.
func (s *Store) accountWatcher(account mailbox.AccountID) *accountWatcher {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.accountWatchers[s.accounts[account]]
}
