package upstream

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
	"github.com/starling-mail/starling/mailstore/upstream/pool"
)

// An accountWatcher decides how this node watches the mailboxes of one account (ADR 0074):
//
//   - by NOTIFY on one connection, if the server has it and there is more than one mailbox;
//   - otherwise by IDLE on a connection of the mailbox's watcher, INBOX first;
//   - the remaining mailboxes by polling with STATUS.
//
// It runs NOTIFY and the polls itself, but only finds out which mailboxes may have changed. Their
// watchers and the subscribers of Store.WatchAccount then find the changes. All names in it are
// Starling's, not the server's.
type accountWatcher struct {
	store   *Store
	account *openAccount
	o       *pool.Options
	log     zerolog.Logger
	idles   bool          // IDLE is available
	turn    chan struct{} // has a value while it is somebody's turn; see awaitTurn
	users   int           // watchers and subscribers; guarded by Store.mu

	// Owned by the goroutine in run.
	notifyFailures int // see maxNotifyFailures

	mu            sync.Mutex
	members       []*member // in the order of their start
	yielding      *member   // gives up its connection for INBOX; nil if none does
	subscribers   []*subscriber
	mailboxes     map[string]*polledMailbox
	held          map[string]heldMailbox
	notify        notifyState
	retryNotifyAt time.Time // when to ask for a connection again, in the state notifyLimited
	limitLogged   bool      // the state notifyLimited was logged
	refusedAt     time.Time // when NOTIFY has last turned out not to work
	hinted        bool      // the next poll also covers the mailboxes in IDLE
	nextPoll      time.Time
	restUntil     time.Time          // no poll begins earlier
	interval      time.Duration      // between polls; grows while nothing changes
	stop          context.CancelFunc // ends run; nil unless it is running
	closed        bool
	woken         bool               // something has changed since run last waited
	wake          context.CancelFunc // ends IDLE or a pause of run; may be nil
}

// A member is the watcher of one mailbox in an accountWatcher, whose lock guards the fields.
type member struct {
	*mailboxWatcher
	name   string
	reader *pool.Credential // with which the watcher has started; may be nil
	state  memberState
	// hidden is set if the last poll has not found the mailbox. It may be deleted, or be visible
	// only with other credentials.
	hidden   bool
	reported time.Time
}

type memberState uint8

const (
	memberStarting  memberState = iota
	memberConnected             // it has a connection of its own
	memberSharing               // it relies on the accountWatcher's reports
)

type notifyState uint8

const (
	notifyOff      notifyState = iota
	notifyStarting             // also while the connection is broken
	notifyLimited              // there is no connection to spare
	notifyOn
)

func newAccountWatcher(s *Store, acc *openAccount) *accountWatcher {
	o := &acc.server.o.Options
	return &accountWatcher{
		store:     s,
		account:   acc,
		o:         o,
		log:       o.Log.With().Str("user", acc.Name()).Logger(),
		idles:     acc.can(imap.CapIdle) && !o.NoIdle,
		turn:      make(chan struct{}, 1),
		mailboxes: map[string]*polledMailbox{},
		held:      map[string]heldMailbox{},
		interval:  o.PollMin,
	}
}

// useAccountWatcher returns the accountWatcher of acc. Each call needs one call of
// releaseAccountWatcher. mu is held.
func (s *Store) useAccountWatcher(acc *openAccount) *accountWatcher {
	a := s.accountWatchers[acc]
	if a == nil {
		a = newAccountWatcher(s, acc)
		s.accountWatchers[acc] = a
		s.hints.register(a)
	}
	a.users++
	return a
}

func (s *Store) releaseAccountWatcher(a *accountWatcher) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a.users--
	if a.users == 0 {
		delete(s.accountWatchers, a.account)
		s.hints.unregister(a)
		a.close()
	}
}

// close ends NOTIFY and the polls for good.
func (a *accountWatcher) close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.closed = true
	if a.stop != nil {
		a.stop()
	}
}

// add adds a watcher that is starting.
func (a *accountWatcher) add(w *mailboxWatcher) {
	m := &member{mailboxWatcher: w, name: swapDelimiters(w.box.name, a.account.delimiter), reader: w.box.reader()}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.members = append(a.members, m)
	a.plan()
}

// remove removes a watcher that has ended.
func (a *accountWatcher) remove(w *mailboxWatcher) {
	a.mu.Lock()
	a.finishYielding(a.member(w))
	a.members = slices.DeleteFunc(a.members, func(m *member) bool { return m.mailboxWatcher == w })
	a.plan()
	a.mu.Unlock()
	a.store.releaseAccountWatcher(a)
}

// member returns the entry of a watcher between add and remove. mu is held.
func (a *accountWatcher) member(w *mailboxWatcher) *member {
	i := slices.IndexFunc(a.members, func(m *member) bool { return m.mailboxWatcher == w })
	return a.members[i]
}

// connected records that w has a connection of its own.
func (a *accountWatcher) connected(w *mailboxWatcher) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.member(w).state = memberConnected
	a.plan()
}

// share records that w has no connection of its own. If w watches INBOX, it gets that of another
// watcher.
func (a *accountWatcher) share(w *mailboxWatcher) {
	a.mu.Lock()
	defer a.mu.Unlock()
	m := a.member(w)
	a.finishYielding(m)
	if m.state == memberStarting {
		a.interval = a.o.PollMin
	}
	if m.state != memberSharing {
		m.state = memberSharing
		a.pollAfterInterval()
	}
	if a.idles && a.yielding == nil && m == a.waitingInbox() {
		a.yielding = a.lastConnected()
	}
	a.plan()
}

// limits reports whether w would use IDLE if more connections were allowed.
func (a *accountWatcher) limits(w *mailboxWatcher) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	m := a.member(w)
	return a.idles && !a.notifyCovers(m.name, m.hidden)
}

// isFirst reports whether the connection of w is the most important one of its credential: that of
// INBOX, or else of the oldest watcher. The connection for NOTIFY comes before all of them.
func (a *accountWatcher) isFirst(w *mailboxWatcher) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	reader := a.member(w).reader
	var first *member
	for _, m := range a.members {
		if m.reader == reader && (first == nil || m.name == mailbox.Inbox) {
			first = m
		}
	}
	return a.notify == notifyOff && first.mailboxWatcher == w
}

// lastConnected returns the newest watcher that has a connection, or nil. mu is held.
func (a *accountWatcher) lastConnected() *member {
	for _, m := range slices.Backward(a.members) {
		if m.state == memberConnected {
			return m
		}
	}
	return nil
}

// finishYielding passes on the connection that m may have given back. mu is held.
func (a *accountWatcher) finishYielding(m *member) {
	if m != a.yielding {
		return
	}
	a.yielding = nil
	if inbox := a.waitingInbox(); inbox != nil {
		inbox.connectNow()
	}
}

// waitingInbox returns the watcher of INBOX if it needs a connection, or nil. mu is held.
func (a *accountWatcher) waitingInbox() *member {
	for _, m := range a.members {
		if m.name == mailbox.Inbox && m.state == memberSharing && !a.notifyCovers(m.name, m.hidden) {
			return m
		}
	}
	return nil
}

// plan tells each watcher whether it may have a connection, and starts NOTIFY and the polls if they
// are needed. It follows each change of the members, the subscribers or notify. mu is held.
func (a *accountWatcher) plan() {
	if a.notify == notifyOff && a.wantsNotify() {
		a.notify = notifyStarting
		a.interrupt()
	}
	inboxWaits := a.waitingInbox() != nil
	for _, m := range a.members {
		m.allowConn(a.allowsConn(m, inboxWaits))
	}
	if a.stop == nil && !a.closed && a.hasWork() {
		ctx, stop := context.WithCancel(context.Background())
		a.stop = stop
		a.store.watchers.Go(func() { a.run(ctx) })
	}
}

// allowsConn reports whether m may have a connection of its own. mu is held.
func (a *accountWatcher) allowsConn(m *member, inboxWaits bool) bool {
	switch {
	case !a.idles:
		// NOOP shows more than STATUS, so one mailbox is worth a connection.
		return m == a.members[0]
	case a.notifyCovers(m.name, m.hidden) || m == a.yielding:
		return false
	}
	return !inboxWaits || m.name == mailbox.Inbox || m.state == memberConnected
}

// hasWork reports whether run is needed. mu is held.
func (a *accountWatcher) hasWork() bool {
	sharing := slices.ContainsFunc(a.members, func(m *member) bool { return m.state == memberSharing })
	return sharing || a.hinted || a.notify != notifyOff || len(a.subscribers) > 0
}

// wantsNotify reports whether NOTIFY is available and saves connections. Each credential keeps one
// connection anyway, which can as well wait in IDLE for a single mailbox. mu is held.
func (a *accountWatcher) wantsNotify() bool {
	if !a.idles || !a.account.can(imap.CapNotify) || time.Since(a.refusedAt) < a.o.IdleTime {
		return false
	}
	readers := map[*pool.Credential]bool{}
	for _, m := range a.members {
		ending := m.stopping.Err() != nil // its client may just have selected another mailbox
		if ending || m.hidden || !a.account.isPersonal(m.name) {
			continue
		}
		if readers[m.reader] {
			return true
		}
		readers[m.reader] = true
	}
	return slices.ContainsFunc(a.subscribers, func(sub *subscriber) bool { return sub.all || len(sub.names) > 1 })
}

// notifyCovers reports whether a mailbox is left to NOTIFY. Mailboxes of other users are not:
// servers accept NOTIFY for them, but may not report the changes that their owners make. mu is
// held.
func (a *accountWatcher) notifyCovers(name string, hidden bool) bool {
	return a.notify != notifyOff && !hidden && a.account.isPersonal(name)
}

// isPersonal reports whether a name is outside the namespaces of other users' and shared mailboxes.
func (acc *openAccount) isPersonal(name string) bool {
	if acc.spaces == nil || name == mailbox.Inbox {
		return true
	}
	longestPrefix := func(spaces []imap.NamespaceDescriptor) int {
		longest := -1
		for _, space := range spaces {
			if strings.HasPrefix(name, space.Prefix) {
				longest = max(longest, len(space.Prefix))
			}
		}
		return longest
	}
	return longestPrefix(acc.spaces.Personal) >= max(longestPrefix(acc.spaces.Other), longestPrefix(acc.spaces.Shared))
}

// A report says that a mailbox may have changed.
type report struct {
	name   string           // empty: any mailbox
	status *conn.StatusData // some of its counts; nil if they are unknown
}

// deliver passes reports on to the watchers and subscribers of their mailboxes.
func (a *accountWatcher) deliver(reports ...report) {
	a.mu.Lock()
	members := slices.Clone(a.members)
	subscribers := slices.Clone(a.subscribers)
	a.mu.Unlock()
	for _, r := range reports {
		for _, m := range members {
			if (r.name == "" || r.name == m.name) && !m.knows(r.status) {
				m.remind(nil)
			}
		}
		for _, sub := range subscribers {
			sub.tell(r.name)
		}
	}
}

// maxTurn is the time after which a slow resync no longer delays the others. Its mailbox may be
// locked.
const maxTurn = 2 * time.Second

// awaitTurn lets the resyncs and polls for which no client waits run one at a time, so that they
// leave the other connections to commands and logins. The result ok is false if ctx ends first.
func (a *accountWatcher) awaitTurn(ctx context.Context) (done func(), ok bool) {
	select {
	case a.turn <- struct{}{}:
	case <-ctx.Done():
		return nil, false
	}
	pass := sync.OnceFunc(func() { <-a.turn })
	overdue := time.AfterFunc(maxTurn, pass)
	return func() {
		overdue.Stop()
		pass()
	}, true
}

// logLimit logs that mailboxes are polled because of a limit of connections.
func (a *accountWatcher) logLimit() {
	const text = "too few connections to the upstream are allowed: some mailboxes are only polled"
	if due, others := a.account.server.lines.Due(text); due {
		a.log.Warn().Stringer("poll_max", a.o.PollMax).Int("and_before", others).Msg(text)
	}
}
