package upstream

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A subscriber is a caller of Store.WatchAccount.
type subscriber struct {
	names   map[string]bool
	all     bool
	changed func(name string)
	fresh   bool // no poll has run for it yet; guarded by accountWatcher.mu
}

func (sub *subscriber) wants(name string) bool { return sub.all || sub.names[name] }

// tell passes on the name of a mailbox that may have changed, or "" for any mailbox.
func (sub *subscriber) tell(name string) {
	if name == "" || sub.wants(name) {
		sub.changed(name)
	}
}

// WatchAccount implements mailstore.Backend.
func (r remote) WatchAccount(ctx context.Context, in mailstore.Interest, changed func(name string)) (stop func(), err error) {
	return r.store.WatchAccount(r.context(ctx), r.id, in, changed)
}

// WatchAccount is that of mailstore.Backend, for the credential that ctx names. If the server has no NOTIFY, the named
// mailboxes get IDLE, and the others are polled. Interest.All names INBOX.
func (s *Store) WatchAccount(
	ctx context.Context, account mailbox.AccountID, in mailstore.Interest, changed func(name string),
) (stop func(), err error) {
	sess := s.session(ctx, account)
	if sess == nil {
		return nil, s.noUser(ctx)
	}
	s.mu.Lock()
	a := s.useAccountWatcher(sess)
	s.mu.Unlock()

	sub := &subscriber{
		names:   sess.possibleNames(in.Names),
		all:     in.All,
		changed: changed,
		fresh:   true,
	}
	if in.All && !in.UnnamedInbox {
		sub.names[mailbox.Inbox] = true
	}
	a.subscribe(sub)
	return sync.OnceFunc(func() {
		a.unsubscribe(sub)
		s.releaseAccountWatcher(a)
	}), nil
}

// possibleNames returns the valid names of the mailboxes that a client may mean. It may have
// written the server's own delimiter between the levels; see shownName.
func (sess *session) possibleNames(written []string) map[string]bool {
	names := map[string]bool{}
	for _, name := range written {
		names[mailbox.CanonicalName(name)] = true
		if delimiter := sess.ownDelimiter(); delimiter != "" {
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
	a.subscribers = slices.DeleteFunc(a.subscribers, func(other *subscriber) bool { return other == sub })
	a.plan()
	a.mu.Unlock()
	a.releaseUnneeded()
}

// needsHolding reports whether a subscriber has named a mailbox. mu is held.
func (a *accountWatcher) needsHolding(name string) bool {
	named := slices.ContainsFunc(a.subscribers, func(sub *subscriber) bool { return sub.names[name] })
	return named && !a.closed
}

// holdFound watches the mailboxes of subscribers that a poll has found, like those that clients have
// selected. After a failure the mailbox stays in the polls, so the next one tries again.
func (a *accountWatcher) holdFound(ctx context.Context, p *statusPoll) {
	// The end of ctx must not cut off a command, since that would close the connection.
	lookups := mailbox.WithCredential(context.WithoutCancel(ctx), a.session.Credential)
	for _, name := range a.unheld(p) {
		if ctx.Err() != nil {
			return
		}
		info, err := a.store.Lookup(lookups, a.session.id, name)
		if err != nil || info.Name != name {
			continue
		}
		if b, err := a.store.box(lookups, info.ID, "watch mailbox"); err == nil {
			a.hold(name, b)
		}
	}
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
	a.store.mu.Lock()
	a.mu.Lock()
	needed := a.needsHolding(name)
	if needed {
		a.held[name] = b
	}
	a.mu.Unlock()
	if needed {
		b.held = true
		a.store.adjustWatcher(b)
	}
	a.store.mu.Unlock()
	// A watcher that was running already may have published a change since the poll.
	a.deliver(report{name, b.status.Load()})
}

// releaseUnneeded releases the held mailboxes that no subscriber names any more. It also releases
// those that were deleted, renamed or replaced, so that their names are polled again.
func (a *accountWatcher) releaseUnneeded() {
	s := a.store
	s.mu.Lock()
	defer s.mu.Unlock()
	var released []*box
	a.mu.Lock()
	for name, b := range a.held {
		if !a.needsHolding(name) || s.tracked[b.trackedID] != b {
			released = append(released, b)
			delete(a.held, name)
		}
	}
	a.mu.Unlock()
	for _, b := range released {
		b.held = false
		s.adjustWatcher(b)
	}
}
