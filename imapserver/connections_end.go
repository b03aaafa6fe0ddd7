package imapserver

import (
	"context"
	"hash/maphash"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/mailbox"
)

// These errors end the connections of a user whose account was changed, or whom an administrator
// disconnects. RFC 5530 has the codes.
var (
	// errNewPassword is also used if the password was removed.
	errNewPassword = &byeError{code: imap.ResponseCodeExpired, text: "the password was changed, log in again"}
	errRenamed     = &byeError{code: imap.ResponseCodeExpired, text: "this user has a new name, log in with it"}
	errAgent       = &byeError{code: imap.ResponseCodeExpired, text: "the administrator's login is no longer valid"}
	errDisabled    = &byeError{code: imap.ResponseCodeContactAdmin, text: "this account was disabled"}
	errRemoved     = &byeError{code: imap.ResponseCodeContactAdmin, text: "this account was removed"}
	errMoved       = byeFor(frontend.Moved)
	errKicked      = &byeError{text: string(frontend.Kicked)}
	// errChanged is used if the store cannot tell how the user was changed.
	errChanged = &byeError{code: imap.ResponseCodeUnavailable, text: string(frontend.Changed), fault: true}
)

// byeWithin is how long a connection that must end may take to complete the command in progress and
// to send BYE. After this time the connection is closed, because a FETCH can last for hours.
const byeWithin = 500 * time.Millisecond

// leave ends the connection with the given BYE. It returns false if the connection is already about
// to end.
func (c *conn) leave(why *byeError) bool {
	if !c.leaving.CompareAndSwap(nil, why) { // before Wake, so that the connection sees it
		return false
	}
	c.spot.Wake()
	time.AfterFunc(byeWithin, func() { c.closeSockets() })
	return true
}

// Release sends BYE to up to n clients that have been silent for two seconds, so that they connect to
// other nodes. It returns their number.
func (s *Server) Release(n int) int {
	silent := time.Now().Add(-2 * time.Second).UnixNano()
	chosen := s.present(func(c *conn) bool {
		if n <= 0 || c.active.Load() > silent || !c.spot.Parked() {
			return false
		}
		n--
		return true
	})
	for _, c := range chosen {
		(*frontendClient)(c).Leave(frontend.Rebalanced)
	}
	return len(chosen)
}

// Disconnect ends the selected connections, for an administrator, and returns their number.
func (s *Server) Disconnect(which Selection) (n int) {
	for _, c := range s.chosen(which) {
		if c.leave(errKicked) {
			n++
		}
	}
	return n
}

// LogOut ends the connections of an account whose mail must be reached in another way from now on.
func (s *Server) LogOut(account mailbox.AccountID) {
	for _, c := range s.present(func(c *conn) bool { return c.user.Account == account }) {
		c.leave(errMoved)
	}
}

// OnEvents ends the connections of users with a new password or name, and of disabled and removed
// users. Connections whose login would still succeed stay.
func (s *Server) OnEvents(events []mailbox.Event) {
	for i := range events {
		if e := &events[i]; e.EndsConnections() {
			if oldName := e.OldUserName(); oldName != "" {
				s.userChanges.begin(oldName, e.Account) // for logins in progress with this name
				s.endBridged(oldName)
			}
			s.endOutdated(e.Name, e.Account)
		}
	}
}

func (s *Server) endOutdated(name string, account mailbox.AccountID) {
	s.userChanges.begin(name, account) // before the other steps, so that logins in progress notice the change
	n := 0
	if s.frontend.Set().HasUser(account) {
		u, err := s.opts.Store.User(s.commands, name)
		for _, c := range s.present(func(c *conn) bool { return c.user.Account == account }) {
			if c.leaveIfOutdated(u, err) {
				n++
			}
		}
	}
	n += s.endBridged(name)
	if s.agents.Load() {
		for _, c := range s.present(func(c *conn) bool { return c.user.Agent != nil && c.user.Agent.Account == account }) {
			if c.leaveIfOutdated(s.opts.Store.User(s.commands, c.user.Name)) {
				n++
			}
		}
	}
	s.userChanges.end(name, n)
}

// leaveIfOutdated makes the connection end if its client could not log in again in the same way. u
// and err are the result of looking up the user's name in the store.
func (c *conn) leaveIfOutdated(u mailbox.User, err error) bool {
	why := c.outdated(u, err)
	return why != nil && c.leave(why)
}

// outdated returns the BYE for a login that is no longer valid, otherwise nil.
func (c *conn) outdated(u mailbox.User, err error) *byeError {
	switch {
	case mailbox.KindOf(err) == mailbox.NonExistent, err == nil && u.Account != c.user.Account && !c.bridged():
		return errRemoved
	case err != nil:
		return errChanged
	case u.Disabled, u.Locked():
		return errDisabled
	case u.Name != c.user.Name:
		return errRenamed
	case c.user.Agent != nil:
		return c.agentOutdated()
	case !c.loggedInWith(&u):
		return errNewPassword
	}
	return nil
}

// agentOutdated returns the BYE if the administrator who has logged in for the user could no longer
// do this, otherwise nil.
func (c *conn) agentOutdated() *byeError {
	a, err := c.srv.opts.Store.User(c.ctx(), c.user.Agent.Name)
	switch {
	case err != nil && mailbox.KindOf(err) != mailbox.NonExistent:
		return errChanged
	case err != nil, a.Account != c.user.Agent.Account, a.Disabled, !a.Admin, !c.loggedInWith(&a):
		return errAgent
	}
	return nil
}

// loggedInWith reports whether u has the password with which the client has logged in.
func (c *conn) loggedInWith(u *mailbox.User) bool {
	wasUsed := func(hash string) bool { return c.srv.passwordFingerprint(hash) == c.password }
	return wasUsed(u.Password) ||
		slices.ContainsFunc(u.AppPasswords, func(p mailbox.AppPassword) bool { return wasUsed(p.Hash) })
}

// mailboxGone returns the reason to end a connection whose selected mailbox was deleted. It asks
// the store whether the user was removed too, because the event of the user may come later.
func (c *conn) mailboxGone() error {
	if c.localUser() {
		if _, err := c.srv.opts.Store.User(c.ctx(), c.user.Name); mailbox.KindOf(err) == mailbox.NonExistent {
			c.srv.userChanges.add(c, errRemoved)
			return c.leaving.Load()
		}
	}
	c.recordLostInbox()
	return &byeError{text: "the selected mailbox is no longer available"}
}

// passwordFingerprint returns a number that differs for different password hashes, and is never 0.
// The hash may be empty, as for users who log in only with tokens.
func (s *Server) passwordFingerprint(hash string) uint64 { return maphash.String(s.seed, hash) | 1 }

// CompareUsers ends the same connections as OnEvents. Call it when events may have been lost: it
// compares the users of all connections with the store. It returns when the store has answered, or
// at Shutdown.
func (s *Server) CompareUsers() {
	s.userChanges.beginAll()
	var users []mailbox.User
	for {
		var err error
		users, err = s.opts.Store.UserList(s.commands)
		if err == nil {
			break
		}
		if ok, _ := s.logLimiter.Due("compare users"); ok {
			s.opts.Log.Warn().Err(err).Msg("cannot compare the users of open connections with the store; trying again")
		}
		if pause.Sleep(s.closing, retryAfter) != nil {
			return
		}
	}
	byAccount := make(map[mailbox.AccountID]*mailbox.User, len(users))
	for i := range users {
		byAccount[users[i].Account] = &users[i]
	}
	for _, c := range s.present((*conn).passwordInStore) {
		name := c.user.Name
		if u := byAccount[c.user.Account]; u != nil {
			if c.outdated(*u, nil) == nil {
				continue
			}
			name = u.Name
		}
		c.leaveIfOutdated(s.opts.Store.User(s.commands, name)) // the list may be older than the login
	}
}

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

func (l *userChanges) begin(name string, account mailbox.AccountID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if now.Sub(l.pruned) > userChangeLife {
		l.pruned = now
		maps.DeleteFunc(l.byUser, func(_ string, o *userChange) bool { return now.Sub(o.at) > userChangeLife })
	}
	o := l.user(name)
	o.account, o.at, o.done = account, now, false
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

// errCertificate ends a connection whose client has logged in with a certificate.
var errCertificate = &byeError{code: imap.ResponseCodeExpired, text: "the certificate is no longer valid"}

// CompareCertificates ends the connections of clients that have logged in with a certificate that
// is no longer valid. Call it when certificates were revoked, or their authorities have changed.
func (s *Server) CompareCertificates() {
	for _, c := range s.present(func(c *conn) bool { return c.certified != nil }) {
		state, _ := c.stream.TLS()
		if name, err := s.opts.ClientUser(state); err != nil || name != *c.certified {
			c.leave(errCertificate)
		}
	}
}
