package mailwatch

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/internal/telemetry/loglimit"
	"github.com/starling-mail/starling/mailbox"
)

// Options of a Watcher.
type Options struct {
	Store   *upstream.Store
	Journal Journal
	// Route calls connect with the login for a user.
	Route func(ctx context.Context, user string, connect func(upstream.RoutedLogin) error) error
	// Interval is the time between two regular polls of an account.
	Interval time.Duration
	// Connections limits the connections of the accounts that have a subscription.
	Connections int
	// Opened, if set, learns the accounts that have a subscription. The store publishes all changes
	// of their named mailboxes, also flags and expunges.
	Opened func(account mailbox.AccountID, user string)
	Log    zerolog.Logger

	Start Start
	// TextLimit, if not 0, adds the text of each message to its Mail, up to this many bytes.
	TextLimit int
	// SaveEach saves each report on its own, so that the Journal may stop after any of them.
	SaveEach bool
}

// A Start says which messages are new in a mailbox that has no position yet.
type Start int

const (
	// StartAtListing chooses the messages that were received since the mailbox was given to Set.
	// The first poll may come much later than that.
	StartAtListing Start = iota
	// StartAtFirstPoll chooses none.
	StartAtFirstPoll
	// StartWithUnseen chooses the unread messages.
	StartWithUnseen
)

// A Watcher watches accounts. Any number of goroutines may use it.
type Watcher struct {
	o                         Options
	ctx                       context.Context
	end                       context.CancelFunc
	work                      sync.WaitGroup
	hintedSlots, regularSlots chan struct{} // have a value for each running poll
	lines                     loglimit.Lines

	mu            sync.Mutex
	accounts      map[string]*account                   // by user
	subscriptions map[mailbox.AccountID][]*subscription // a lookup may give several users one account
	leading       bool
	downSince     time.Time // of the first temporary failure since the last poll without one
	lastRemoval   time.Time // when the watch of a mailbox last ended
	stats         Stats
}

// An account is the watch of one user.
type account struct {
	user string

	// Guarded by Watcher.mu.
	mailboxes  []string  // names and patterns; nil: the account is no longer watched
	listed     time.Time // when mailboxes was set
	due        time.Time // of the next regular poll
	busy       bool      // a goroutine polls, or waits for a slot
	pending    scope     // of the next poll of that goroutine
	failures   int       // in a row
	lastError  error     // of the last poll
	quietUntil time.Time // hints start no poll before this, because a login was refused

	// Owned by the goroutine that polls.
	polled       time.Time           // the start of the last successful poll of all mailboxes
	subscription *subscription       // nil: the account relies on hints and regular polls
	lacksNotify  bool                // the server needs a connection in IDLE for each mailbox
	suspects     map[string]*suspect // by mailbox
}

// Stats count the work of one node.
type Stats struct {
	Accounts, Failing              int    // 0 unless this node leads
	Connections                    int    // reserved for subscriptions
	Hints, Looks, Messages, Resets uint64 // Looks counts polls
}

// New returns a Watcher without accounts. The caller must Close it.
func New(o Options) *Watcher {
	w := &Watcher{
		o:             o,
		hintedSlots:   make(chan struct{}, maxHintedPolls),
		regularSlots:  make(chan struct{}, maxRegularPolls),
		accounts:      map[string]*account{},
		subscriptions: map[mailbox.AccountID][]*subscription{},
	}
	w.ctx, w.end = context.WithCancel(context.Background())
	return w
}

// Close ends all polls. Lead must have returned.
func (w *Watcher) Close() {
	w.mu.Lock()
	w.end() // under the lock, so that no poll starts after it
	w.mu.Unlock()
	w.work.Wait()
}

// An Extent says whether a list has all users and mailboxes that are to be watched.
type Extent int

// The extents of a list.
const (
	Incomplete Extent = iota
	Complete
)

// Set watches the users of a list that was read at the given time, each with names or patterns of
// mailboxes. If the list is complete, all others are no longer watched. An incomplete list only
// adds mailboxes, and so does a list that is older than the account's last change. Set reports
// whether it has removed mailboxes.
func (w *Watcher) Set(list map[string][]string, read time.Time, extent Extent) (removed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for user, a := range w.accounts {
		if extent == Complete && list[user] == nil && a.listed.Before(read) {
			w.remove(a)
			removed = true
		}
	}
	for user, names := range list {
		a := w.accounts[user]
		if a == nil {
			a = &account{user: user}
			w.accounts[user] = a
		}
		if extent == Incomplete || a.listed.After(read) {
			names = slices.Concat(a.mailboxes, names)
		}
		names = canonical(names)
		if slices.Equal(a.mailboxes, names) {
			continue
		}
		dropped := func(name string) bool { return !slices.Contains(names, name) }
		removed = removed || slices.ContainsFunc(a.mailboxes, dropped)
		a.mailboxes, a.listed = names, read
		a.due = time.Time{} // at once
	}
	if removed {
		w.lastRemoval = time.Now()
	}
	return removed
}

// remove ends the watch of an account. mu is held.
func (w *Watcher) remove(a *account) {
	delete(w.accounts, a.user)
	a.mailboxes = nil
	if a.busy || a.subscription != nil {
		w.start(a, everything, hinted) // the poll ends the subscription
	}
}

// Mailboxes returns the watched names and patterns of a user, which the caller must not change.
func (w *Watcher) Mailboxes(user string) []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	a := w.accounts[user]
	if a == nil {
		return nil
	}
	return a.mailboxes
}

// Stats returns the counts of this node.
func (w *Watcher) Stats() Stats {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.stats
	if !w.leading {
		return s
	}
	s.Accounts = len(w.accounts)
	for _, a := range w.accounts {
		if a.failures > 0 {
			s.Failing++
		}
	}
	return s
}
