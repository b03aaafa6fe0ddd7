// Package mailwatch finds new mail in accounts on upstreams, without any client (ADR 0071).
//
// Only a look finds mail: it compares the mailboxes with their stored positions, and stores the new
// positions together with an event for each new message. Any node may look at any time, and of two
// simultaneous looks only one is stored. All else decides when to look: hints, IDLE, and the regular
// comparison of all accounts by the node that leads.
package mailwatch

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/pause"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/upstream"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
	"github.com/starling-mail/starling/seldom"
)

// Options of a Watcher.
type Options struct {
	Store   *upstream.Store
	Entries Entries
	// Route calls connect with the login for a user.
	Route func(ctx context.Context, user string, connect func(upstream.RoutedLogin) error) error
	// Interval is the time between two comparisons of an account.
	Interval time.Duration
	// Connections limits the connections of the accounts that are watched by IDLE.
	Connections int
	// Opened, if set, learns the accounts that are open for IDLE: the store publishes their changes.
	Opened func(account mailbox.AccountID, user string)
	Log    zerolog.Logger
}

// Entries keep the positions and publish the events, like mailstore.Entries.
type Entries interface {
	EntriesOf(ctx context.Context, kind string, account mailbox.AccountID) ([]mailstore.Entry, error)
	ChangeEntry(ctx context.Context, kind string, account mailbox.AccountID, key string, change mailstore.EntryChange) error
}

const (
	// hintedLooks and regularLooks limit the simultaneous looks of a node, and so its connections.
	hintedLooks, regularLooks = 24, 8
	// spacing is the least time between regular looks. It leaves half of the default rate of logins
	// to clients and hints.
	spacing = 10 * time.Millisecond
	// A temporary failure is reported when this number of looks has failed in a row.
	patience = 3
	// retries limits the looks that one hint causes. The comparisons go on after that.
	retries = 6
)

// A Watcher watches accounts. Any number of goroutines may use it.
type Watcher struct {
	o               Options
	ctx             context.Context
	end             context.CancelFunc
	work            sync.WaitGroup
	hinted, regular chan struct{} // a value for each running look
	lines           seldom.Lines
	removed         atomic.Int64 // when the last watch of a mailbox ended, in Unix seconds

	mu        sync.Mutex
	accounts  map[string]*account            // by user
	idling    map[mailbox.AccountID][]*idler // a lookup may give several users the same account
	leading   bool
	unreached time.Time // of the first temporary failure since the last successful look
	stats     Stats
}

// An account is the watch of one user.
type account struct {
	user string

	// Guarded by Watcher.mu.
	mailboxes   []string  // nil: the account is no longer watched
	added       time.Time // when mailboxes was set
	due         time.Time // of the next comparison
	busy, again bool      // a goroutine looks; it must look once more
	failures    int       // in a row

	// Owned by the goroutine that looks.
	looked   time.Time      // the start of the last complete look
	idler    *idler         // nil without IDLE
	misreads map[string]int // by mailbox: the failed attempts in a row to read its new messages
}

// Stats count the work of one node.
type Stats struct {
	Accounts, Failing              int // 0 unless this node leads
	Connections                    int // reserved for IDLE
	Hints, Looks, Messages, Resets uint64
}

// New returns a Watcher without accounts. The caller must Close it.
func New(o Options) *Watcher {
	w := &Watcher{o: o, hinted: make(chan struct{}, hintedLooks), regular: make(chan struct{}, regularLooks),
		accounts: map[string]*account{}, idling: map[mailbox.AccountID][]*idler{}}
	w.ctx, w.end = context.WithCancel(context.Background())
	return w
}

// Close ends all looks. Lead must have returned.
func (w *Watcher) Close() {
	w.mu.Lock()
	w.end()
	w.mu.Unlock()
	w.work.Wait()
}

// Set watches the users and mailboxes of a list that was read at the given time. If the list is
// complete, all others are no longer watched. Set reports whether it has removed mailboxes.
func (w *Watcher) Set(list map[string][]string, read time.Time, complete bool) (removed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for user, a := range w.accounts {
		if complete && list[user] == nil && a.added.Before(read) {
			delete(w.accounts, user)
			if a.mailboxes, removed = nil, true; a.busy || a.idler != nil {
				w.start(a, w.hinted)
			}
		}
	}
	for user, names := range list {
		a := cmp.Or(w.accounts[user], &account{user: user, misreads: map[string]int{}})
		if !complete || a.added.After(read) {
			names = slices.Concat(a.mailboxes, names)
		}
		if w.accounts[user], names = a, canonical(names); !slices.Equal(a.mailboxes, names) {
			removed = removed || slices.ContainsFunc(a.mailboxes, func(name string) bool { return !slices.Contains(names, name) })
			a.mailboxes, a.added, a.due = names, read, time.Time{}
		}
	}
	if removed {
		w.removed.Store(time.Now().Unix())
	}
	return removed
}

// canonical returns each name once, in its canonical form. INBOX comes first, so that a message with
// a copy in another mailbox arrives there.
func canonical(names []string) []string {
	list := make([]string, len(names))
	for i, name := range names {
		list[i] = mailbox.CanonicalName(name)
	}
	slices.Sort(list)
	list = slices.Compact(list)
	if i := slices.Index(list, mailbox.Inbox); i > 0 {
		list[0], list[i] = list[i], list[0]
	}
	return list
}

// Mailboxes returns the watched mailboxes of a user, which the caller must not change.
func (w *Watcher) Mailboxes(user string) []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return cmp.Or(w.accounts[user], new(account)).mailboxes
}

// Hint says that a user may have new mail. It does not wait, and ignores users who are not watched.
func (w *Watcher) Hint(user string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if a := w.accounts[user]; a != nil {
		w.stats.Hints++
		w.start(a, w.hinted)
	}
}

// Retry makes the failing accounts due, for example after a new password.
func (w *Watcher) Retry() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a := range w.accounts {
		if a.failures > 0 || a.busy {
			a.due = time.Time{}
		}
	}
}

// start makes a goroutine look at an account when slots has room. mu is held.
func (w *Watcher) start(a *account, slots chan struct{}) {
	if a.again = true; a.busy || w.ctx.Err() != nil {
		return
	}
	a.busy = true
	w.work.Go(func() {
		for again := true; again; slots = w.hinted {
			slots <- struct{}{} // after Close, all looks end at once
			again = w.run(a, slots == w.hinted)
			<-slots
		}
	})
}

// run looks at an account, and reports whether another look must follow.
func (w *Watcher) run(a *account, hinted bool) (again bool) {
	w.mu.Lock()
	l := look{Watcher: w, account: a, names: a.mailboxes, since: a.added, patient: a.failures+1 < patience}
	a.again, a.due = false, time.Now().Add(w.o.Interval) // not at the end: it may become due meanwhile
	w.mu.Unlock()
	more, err := l.run(w.ctx)
	if err != nil && w.ctx.Err() == nil {
		if due, others := w.lines.Due("failed"); due {
			w.o.Log.Warn().Err(err).Str("user", a.user).Int("and_before", others).Msg("cannot look for new mail of a watched account")
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stats.Looks++
	w.stats.Messages, w.stats.Resets = w.stats.Messages+l.messages, w.stats.Resets+l.resets
	if a.failures++; err == nil {
		a.failures = 0
	}
	if temporary(err) {
		rest := min(w.o.Interval, 250*time.Millisecond<<min(a.failures, retries))
		a.due, w.unreached = time.Now().Add(rest), cmp.Or(w.unreached, time.Now())
		if hinted && a.failures <= retries {
			time.AfterFunc(rest, func() { w.Hint(a.user) })
		}
	} else {
		w.unreached = time.Time{}
	}
	a.busy = (a.again || more) && w.ctx.Err() == nil
	return a.busy
}

// temporary reports whether a look may succeed later without any help.
func temporary(err error) bool {
	_, network := errors.AsType[*conn.NetworkError](err) // also of package tokenfile
	kind := mailbox.KindOf(err)
	return network || kind == mailbox.Unavailable || kind == mailbox.Limit || kind == mailbox.InUse || kind == mailbox.Unknown || errors.Is(err, context.Canceled)
}

// Lead compares all accounts regularly, and watches some by IDLE, until ctx ends. If giveUp is not 0,
// Lead also returns when this node has reached no account for that long: another one may do better.
func (w *Watcher) Lead(ctx context.Context, giveUp time.Duration) {
	w.setLeading(true)
	defer w.setLeading(false)
	for range pause.Ticks(ctx, min(time.Second, w.o.Interval)/2) {
		for _, a := range w.dueAccounts() {
			for room := false; !room; room = len(w.regular) < regularLooks {
				if pause.Sleep(ctx, spacing) != nil || w.cutOff(giveUp) {
					return
				}
			}
			w.mu.Lock()
			if !a.busy && time.Now().After(a.due) {
				w.start(a, w.regular)
			}
			w.mu.Unlock()
		}
	}
}

func (w *Watcher) cutOff(limit time.Duration) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return limit > 0 && !w.unreached.IsZero() && time.Since(w.unreached) > limit
}

// setLeading makes all accounts due, and lets those with IDLE notice the change.
func (w *Watcher) setLeading(leading bool) {
	defer w.OnLoss()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.leading, w.unreached = leading, time.Time{}
	for _, a := range w.accounts {
		a.due = time.Time{}
	}
}

// dueAccounts returns the accounts to compare. After a failure these include one that has worked so
// far, which shows whether the failure concerns all.
func (w *Watcher) dueAccounts() (list []*account) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now, probe := time.Now(), !w.unreached.IsZero()
	for _, a := range w.accounts {
		if probe && a.failures == 0 {
			a.due, probe = time.Time{}, false
		}
		if !a.busy && now.After(a.due) {
			list = append(list, a)
		}
	}
	return list
}

// Stats returns the counts of this node.
func (w *Watcher) Stats() Stats {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.stats
	for _, a := range w.accounts {
		if w.leading {
			s.Accounts++
			s.Failing += min(a.failures, 1)
		}
	}
	return s
}
