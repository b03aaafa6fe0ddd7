package imapserver

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// userChangeLife is how long the Server remembers a userChange, for logins in progress at that moment.
const userChangeLife = 2 * time.Minute

// userChangeSpan is the longest time between the first event and the end of one userChange. The
// removal of a user causes several events: for the mailboxes, and for the user.
const userChangeSpan = 10 * time.Second

// userChanges remembers the latest changes of users, such as new passwords, that may end connections.
type userChanges struct {
	mu     sync.Mutex
	all    time.Time // of the last CompareUsers
	byUser map[string]*userChange
	pruned time.Time
	news   chan struct{} // closed and replaced after each userChange
}

type userChange struct {
	account mailbox.AccountID
	at      time.Time
	done    bool // complete, and not reported by take yet
	ended   int  // number of connections
}

func newUserChanges() *userChanges {
	return &userChanges{byUser: make(map[string]*userChange), news: make(chan struct{})}
}

// begin records a change whose ended connections are still to be counted.
func (l *userChanges) begin(name string, account mailbox.AccountID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.record(name, account).done = false
}

// note records a change only for the logins in progress.
func (l *userChanges) note(name string, account mailbox.AccountID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.record(name, account)
}

// record returns the userChange of a user, with the present time. The caller holds mu.
func (l *userChanges) record(name string, account mailbox.AccountID) *userChange {
	now := time.Now()
	if now.Sub(l.pruned) > userChangeLife {
		l.pruned = now
		maps.DeleteFunc(l.byUser, func(_ string, o *userChange) bool { return now.Sub(o.at) > userChangeLife })
	}
	o := l.user(name)
	o.account, o.at = account, now
	return o
}

// add ends c with the given BYE and counts it for the user's change, unless c is already about to
// end.
func (l *userChanges) add(c *conn, why *byeError) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.leaving.CompareAndSwap(nil, why) {
		l.user(c.user.Name).ended++
	}
}

// user returns the current userChange of a user, or begins a new one. The caller holds mu.
func (l *userChanges) user(name string) *userChange {
	o, now := l.byUser[name], time.Now()
	if o == nil || now.Sub(o.at) > userChangeSpan {
		o = &userChange{at: now}
		l.byUser[name] = o
	}
	return o
}

func (l *userChanges) beginAll() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = time.Now()
}

func (l *userChanges) end(name string, ended int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	o := l.user(name)
	o.done = true
	o.ended += ended
	close(l.news)
	l.news = make(chan struct{})
}

// concern reports whether a login that began at the given time may have used an outdated password.
func (l *userChanges) concern(account mailbox.AccountID, name string, start time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	o := l.byUser[name]
	return !l.all.Before(start) || o != nil && o.account == account && !o.at.Before(start)
}

// take returns how many connections the user's latest change has ended. It reports only a complete
// change that began after the given time, and each change only once. If there is none to report,
// take returns a channel that is closed after the next change.
func (l *userChanges) take(name string, start time.Time) (ended int, next <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	o := l.byUser[name]
	if o == nil || !o.done || o.at.Before(start) {
		return 0, l.news
	}
	ended, o.ended, o.done = o.ended, 0, false
	return ended, nil
}

// LoggedOut returns how many connections of a user have ended because of a change that was made
// after the given time. It reports each change once. If there is none to report, it waits for the
// event of the next change, until ctx ends.
func (s *Server) LoggedOut(ctx context.Context, user string, start time.Time) (int, error) {
	for {
		n, next := s.userChanges.take(user, start)
		if next == nil {
			return n, nil
		}
		select {
		case <-next:
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
	}
}

// CountEnded adds connections of other protocols to the result of LoggedOut. Call it before OnEvents gets
// the event that has ended them.
func (s *Server) CountEnded(user string, connections int) {
	l := s.userChanges
	l.mu.Lock()
	defer l.mu.Unlock()
	l.user(user).ended += connections
}
