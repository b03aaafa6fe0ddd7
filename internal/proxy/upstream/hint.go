package upstream

import (
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/format/changeform"
	"github.com/starling-mail/starling/mailbox"
)

// Hint says that a user may have new mail. All nodes then check the user's watched mailboxes at
// once, instead of waiting for the server's report. Hint does not wait.
func (s *Store) Hint(user string) {
	if s.isAlone() {
		s.hintHere(user)
		return
	}
	var events []mailbox.Event
	for _, name := range hintedNames(user) {
		events = append(events, deliveryHint(name))
	}
	s.o.Hints(events)
}

func deliveryHint(name string) mailbox.Event {
	return mailbox.ChangeEvent(changeform.DeliveryHint(hintKey(name), rand.Uint64()))
}

// isAlone reports whether the node is in no cluster. Events may reach nodes that take no requests.
func (s *Store) isAlone() bool {
	_, isAlone := s.o.Peers.(alone)
	return isAlone
}

// hintedNames returns the names of the users that a hint may mean, in lower case. A server with one
// domain may let the recipient of an address log in without it.
func hintedNames(user string) []string {
	user = strings.ToLower(user)
	if localPart, _, hasDomain := strings.Cut(user, "@"); hasDomain {
		return []string{user, localPart}
	}
	return []string{user}
}

// hintKey returns the made-up account whose events are the hints for a name. As events, hints reach
// only the nodes with an interest in them at once.
func hintKey(name string) mailbox.AccountID { return hash("starling hint", name) }

// hintHere hints at the accounts on this node.
func (s *Store) hintHere(user string) {
	for _, name := range hintedNames(user) {
		for _, a := range s.hints.find(name) {
			a.hint()
		}
	}
}

// listen passes the events of the account, and the hints for its user, to a until stop is called.
func (a *accountWatcher) listen() (stop func()) {
	o := &a.store.o
	if o.Listen == nil {
		return func() {}
	}
	var stops []func()
	if !a.store.isAlone() {
		onHint := func([]mailbox.Event) { a.hint() }
		ignoreLoss := func() {} // the listener of the account learns of it too
		for _, name := range a.session.userNames() {
			stops = append(stops, o.Listen(hintKey(name), onHint, ignoreLoss))
		}
	}
	stops = append(stops, o.Listen(a.session.id, a.onEvents, a.checkAll))
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}

func (a *accountWatcher) hint() {
	a.session.Hint()
	a.checkAllBy(resyncRequest{urgency: urgent, hinted: true})
}

// checkAll checks all watched mailboxes of the session. Most mail goes to INBOX, so its watcher resyncs
// at once, like all watchers with a connection. The remaining mailboxes are polled.
func (a *accountWatcher) checkAll() { a.checkAllBy(resyncRequest{urgency: urgent}) }

// checkAllBy is checkAll with the request for the watchers.
func (a *accountWatcher) checkAllBy(r resyncRequest) {
	a.mu.Lock()
	defer a.mu.Unlock()
	poll := len(a.subscribers) > 0
	for _, m := range a.members {
		if m.name != mailbox.Inbox && a.polls(m) {
			poll = true
		} else {
			m.request(r)
		}
	}
	if poll {
		a.pollAt(time.Now())
	}
}

// userNames returns the names by which a hint may mean the account, in lower case.
func (sess *session) userNames() []string {
	names := []string{strings.ToLower(sess.account.loginName), strings.ToLower(sess.account.user), strings.ToLower(sess.Name())}
	slices.Sort(names)
	return slices.Compact(names)
}

// A hintRouter finds the watched accounts on this node that a hint means. The zero value is ready.
type hintRouter struct {
	mu      sync.Mutex
	watched map[string][]*accountWatcher // by each name of the user, in lower case
}

func (r *hintRouter) register(a *accountWatcher) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.watched == nil {
		r.watched = map[string][]*accountWatcher{}
	}
	for _, name := range a.session.userNames() {
		r.watched[name] = append(r.watched[name], a)
	}
}

func (r *hintRouter) unregister(a *accountWatcher) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range a.session.userNames() {
		r.watched[name] = slices.DeleteFunc(r.watched[name], func(other *accountWatcher) bool { return other == a })
		if len(r.watched[name]) == 0 {
			delete(r.watched, name)
		}
	}
}

func (r *hintRouter) find(name string) []*accountWatcher {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.watched[name])
}
