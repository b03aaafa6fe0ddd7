package upstream

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/connpool/scheduler"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// An accountWatcher covers the mailboxes of a session that have no connection in IDLE: by NOTIFY if the
// server has it, and by polls with STATUS. The pool decides which mailboxes these are.
//
// It only finds out which mailboxes may have changed. Their watchers and the subscribers of
// Store.WatchAccount then find the changes, so a report that is lost, repeated or false costs time,
// but cannot produce wrong data. All names in it are Starling's, not the server's.
type accountWatcher struct {
	store   *Store
	session *session
	o       *connpool.Options
	idles   bool // IDLE is available

	// Store.mu guards these fields.
	users         int // watchers and subscribers
	stopListening func()

	mu          sync.Mutex
	members     []*member // in the order of their start
	subscribers []*subscriber
	mailboxes   map[string]*polledMailbox
	held        map[string]*box // that subscribers have named
	notify      notifyState
	nextPoll    time.Time
	restUntil   time.Time          // no poll begins earlier
	interval    time.Duration      // between polls; grows while nothing changes
	stop        context.CancelFunc // ends run; nil unless it is running
	closed      bool
	limitLogged bool
	alarm       alarm // of run
}

// A member is the watcher of one mailbox in an accountWatcher, whose lock guards the fields.
type member struct {
	*mailboxWatcher
	obstacle scheduler.Obstacle // None while it has a connection, or will have one in a moment
	retryAt  time.Time          // see scheduler.Degrade
	isPolled bool               // the last poll has included the mailbox, and the watcher has had no connection since
	hidden   bool               // the last poll has not found the mailbox
	reported time.Time
}

// useAccountWatcher returns the accountWatcher of sess. Each call needs one call of
// releaseAccountWatcher. mu is held.
func (s *Store) useAccountWatcher(sess *session) *accountWatcher {
	if sess.watcher == nil {
		sess.watcher = s.newAccountWatcher(sess)
	}
	sess.watcher.users++
	return sess.watcher
}

// newAccountWatcher returns an accountWatcher that receives hints. mu is held.
func (s *Store) newAccountWatcher(sess *session) *accountWatcher {
	o := &sess.server.o.Options
	a := &accountWatcher{
		store:     s,
		session:   sess,
		o:         o,
		idles:     sess.idles(),
		mailboxes: map[string]*polledMailbox{},
		held:      map[string]*box{},
		interval:  o.Current().PollMin,
		closed:    sess.boxes == nil,
	}
	s.hints.register(a)
	a.stopListening = a.listen()
	return a
}

func (s *Store) releaseAccountWatcher(a *accountWatcher) {
	s.mu.Lock()
	a.users--
	last := a.users == 0
	if last {
		a.session.watcher = nil
		s.hints.unregister(a)
		a.close()
	}
	s.mu.Unlock()
	if last {
		a.stopListening()
	}
}

// log returns a new logger, because one for each session would take much memory.
func (a *accountWatcher) log() *zerolog.Logger {
	return new(a.o.Log.With().Str("user", a.session.Name()).Logger())
}

// close ends NOTIFY and the polls for good.
func (a *accountWatcher) close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.closed = true
	a.alarm.ring()
	if a.stop != nil {
		a.stop()
	}
}

// add adds a watcher that is starting.
func (a *accountWatcher) add(w *mailboxWatcher) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.members = append(a.members, &member{mailboxWatcher: w})
}

// remove removes a watcher that has ended.
func (a *accountWatcher) remove(w *mailboxWatcher) {
	a.mu.Lock()
	a.members = slices.DeleteFunc(a.members, func(m *member) bool { return m.mailboxWatcher == w })
	if a.held[w.name] != nil { // its mailbox is gone
		a.pollAt(time.Now())
	}
	a.mu.Unlock()
	a.store.releaseAccountWatcher(a)
}

// member returns the entry of a watcher, or nil after remove. mu is held.
func (a *accountWatcher) member(w *mailboxWatcher) *member {
	if i := slices.IndexFunc(a.members, func(m *member) bool { return m.mailboxWatcher == w }); i >= 0 {
		return a.members[i]
	}
	return nil
}

// setObstacle records why w has no connection, or that it has one.
func (a *accountWatcher) setObstacle(w *mailboxWatcher, obstacle scheduler.Obstacle, retryAt time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	m := a.member(w)
	m.obstacle, m.retryAt = obstacle, retryAt
	if obstacle == scheduler.None {
		m.isPolled = false
	}
	// Other members may need polls from now on, because w takes the connection that they wait for. A poll
	// changes the obstacles too, so these do not show which poll is the first.
	needsFirstPoll := slices.ContainsFunc(a.members, func(m *member) bool { return a.polls(m) && !m.isPolled })
	if needsFirstPoll {
		a.interval = a.o.Current().PollMin
		a.pollAt(time.Now())
	}
	if slices.ContainsFunc(a.members, a.polls) || obstacle != scheduler.None {
		a.plan()
		a.alarm.ring()
	}
}

// lasting reports whether an obstacle will outlast the commands and logins in progress.
func lasting(obstacle scheduler.Obstacle) bool {
	return obstacle != scheduler.None && obstacle != scheduler.Busy && obstacle != scheduler.Connecting
}

// isDelayed reports whether w lacks a connection only until commands or logins have ended.
func (a *accountWatcher) isDelayed(w *mailboxWatcher) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	m := a.member(w)
	return m != nil && m.obstacle != scheduler.None && !lasting(m.obstacle)
}

// polls reports whether the mailbox of m needs polls. A watcher that only waits for the end of a command
// or a login would get that connection as soon as a poll. mu is held.
func (a *accountWatcher) polls(m *member) bool {
	if m.obstacle == scheduler.None || lasting(m.obstacle) {
		return m.obstacle != scheduler.None
	}
	return slices.ContainsFunc(a.members, func(other *member) bool { return other.obstacle == scheduler.None })
}

// isPolled reports whether the mailbox has a watcher, but no connection reports its changes.
func (b *box) isPolled() bool {
	w := b.currentWatcher()
	if w == nil {
		return false
	}
	a := w.group
	a.mu.Lock()
	defer a.mu.Unlock()
	m := a.member(w)
	return m != nil && a.limits(m)
}

// limits reports whether m would use IDLE, and not polls, if more connections were allowed. mu is held.
func (a *accountWatcher) limits(m *member) bool {
	return a.idles && lasting(m.obstacle) && !a.notifyCovers(m.name, m.hidden)
}

// plan starts NOTIFY and the polls if they are needed. mu is held.
func (a *accountWatcher) plan() {
	if a.stop == nil && !a.closed && a.hasWork() {
		ctx, stop := context.WithCancel(context.Background())
		a.stop = stop
		a.store.watchers.Go(func() { a.run(ctx) })
	}
}

// hasWork reports whether run is needed. mu is held.
func (a *accountWatcher) hasWork() bool {
	return len(a.subscribers) > 0 || slices.ContainsFunc(a.members, a.polls)
}

// run runs NOTIFY and the polls for as long as they are needed.
func (a *accountWatcher) run(ctx context.Context) {
	failures := 0
	for a.proceed() {
		err := a.step(ctx)
		if err == nil || ctx.Err() != nil {
			failures = 0
			continue
		}
		a.log().Debug().Err(err).Msg("cannot watch the mailboxes of an account")
		_ = pause.Sleep(ctx, a.o.Current().Backoff(failures)) // proceed sees the end of ctx
		failures++
	}
}

// proceed reports whether run must go on. If not, plan may start it again.
func (a *accountWatcher) proceed() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.alarm.reset()
	// NOTIFY ends only when a poll is due, since starting it again may cost a login.
	pollIsDue := !time.Now().Before(a.nextPoll)
	if a.closed || pollIsDue && !a.keepsNotify() {
		a.endNotify()
	}
	if !a.closed && (a.hasWork() || a.notify.on()) {
		return true
	}
	a.stop()
	a.stop = nil
	return false
}

// step starts NOTIFY, runs the next poll, or waits.
func (a *accountWatcher) step(ctx context.Context) error {
	wait := a.untilPoll()
	if untilNotify, wanted := a.untilNotify(); wanted && untilNotify <= 0 {
		return a.startNotify(ctx)
	} else if wanted {
		wait = min(wait, untilNotify)
	}
	if wait <= 0 {
		a.logLimits()
		return a.poll(ctx)
	}
	a.mu.Lock()
	until := a.alarm.wait(time.Now().Add(wait))
	a.mu.Unlock()
	if until != nil {
		<-until.Done()
	}
	return nil
}

// logLimits logs once that mailboxes are polled because of a limit of connections.
func (a *accountWatcher) logLimits() {
	const text = "too few connections to the backend are allowed: some mailboxes are only polled"
	a.mu.Lock()
	defer a.mu.Unlock()
	limited := slices.ContainsFunc(a.members, func(m *member) bool { return a.limits(m) && isLimit(m.obstacle) })
	if !limited || a.limitLogged {
		return
	}
	a.limitLogged = true
	if due, others := a.session.server.lines.Due(text); due {
		a.log().Warn().Stringer("poll_max", a.o.Current().PollMax).Int("and_before", others).Msg(text)
	}
}

func isLimit(obstacle scheduler.Obstacle) bool {
	return obstacle == scheduler.BackendLimit || obstacle == scheduler.OwnLimit
}

// isPersonal reports whether a name is outside the namespaces of other users' and shared mailboxes.
func (sess *session) isPersonal(name string) bool {
	if sess.spaces == nil || name == mailbox.Inbox {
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
	return longestPrefix(sess.spaces.Personal) >= max(longestPrefix(sess.spaces.Other), longestPrefix(sess.spaces.Shared))
}

// A report says that a mailbox may have changed.
type report struct {
	name   string                 // empty: any mailbox
	status *imapclient.StatusData // some of its counts; nil if they are unknown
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
				m.scheduleResync(nil)
			}
		}
		for _, sub := range subscribers {
			sub.tell(r.name)
		}
	}
}
