package imapserver

import (
	"cmp"
	"hash/maphash"
	"sync"
	"sync/atomic"

	"github.com/starling-mail/starling/internal/auth/logincheck"
	"github.com/starling-mail/starling/mailbox"
)

// userMarks tell sessions that their user has changed, without a query and without a list of sessions. Names
// share the slots, so a mark only means that the session must ask the store.
type userMarks struct {
	mu    sync.Mutex    // held by writers, so that the number in a slot never falls
	last  atomic.Uint64 // the number of the latest change
	slots [4096]atomic.Uint64
}

// markOf returns the number of the latest change that may concern the user with this name.
func (s *Server) markOf(name string) *atomic.Uint64 {
	return &s.marks.slots[maphash.String(s.seed, name)%uint64(len(s.marks.slots))]
}

// MarkUsers makes the sessions of changed users ask the store before they show or write anything more. It
// returns at once. Call it before the change is acknowledged, and after the Authenticator has got the events.
// OnEvents must follow, to end the sessions that wait.
func (s *Server) MarkUsers(events []mailbox.Event) {
	for i := range events {
		e := &events[i]
		if e.Kind != mailbox.EventCredentialsChanged {
			continue
		}
		s.marks.mu.Lock()
		change := s.marks.last.Load() + 1
		s.markOf(e.Name).Store(change)
		s.markOf(cmp.Or(e.OldUserName(), e.Name)).Store(change)
		s.marks.last.Store(change)
		s.marks.mu.Unlock()
	}
}

// A storedLogin is the state of a login on which the store decides.
type storedLogin struct {
	// hash is that of the password which the client has used. It is empty for users without one in the store.
	// Any goroutine may use it.
	hash atomic.Pointer[string]
	// userMark and agentMark are the results of Server.markOf. Without an agent they are the same.
	userMark, agentMark *atomic.Uint64
	// confirmed is the number of the latest change before the store was last asked. Only the owner may use it.
	confirmed uint64
}

func (s *Server) newStoredLogin(l *verifiedLogin) *storedLogin {
	stored := &storedLogin{userMark: s.markOf(l.Name), confirmed: l.lastChange}
	stored.hash.Store(new(l.Hash))
	stored.agentMark = stored.userMark
	if l.Agent != nil {
		stored.agentMark = s.markOf(l.Agent.Name)
	}
	return stored
}

func (l *storedLogin) isMarked() bool {
	return max(l.userMark.Load(), l.agentMark.Load()) > l.confirmed
}

// loggedInWith reports whether the client has logged in with the password of this hash.
func (c *client) loggedInWith(hash string) bool {
	if !c.passwordInStore() {
		return false
	}
	known := *c.stored.hash.Load()
	if hash == known {
		return true
	}
	isRehash := c.srv.opts.IsRehash
	if isRehash == nil || c.user.appPassword != nil || !isRehash(c.loginCtx(), hash, known) {
		return false
	}
	c.stored.hash.Store(new(hash)) // a later rehash refers to this one
	return true
}

// revocation returns the BYE if the login was revoked or an administrator has ended it. Any goroutine may
// call it.
func (c *client) revocation() error {
	why := c.leaving.Load()
	if why != nil && why.revokes {
		return why
	}
	return nil
}

// confirmLogin returns the BYE for a login that is no longer valid. Mail on a backend does not depend on the
// store, so its users are only rechecked.
func (c *conn) confirmLogin() error {
	if !c.srv.opts.SharedStore || !c.localUser() {
		return c.recheckLogin()
	}
	if err := c.revocation(); err != nil {
		return err
	}
	return c.readLogin()
}

// recheckLogin is confirmLogin for the changes of which this node has heard.
func (c *conn) recheckLogin() error {
	if err := c.revocation(); err != nil {
		return err
	}
	if c.passwordInStore() && c.stored.isMarked() {
		return c.readLogin()
	}
	return nil
}

var errAgentUnknown = &mailbox.Error{Kind: mailbox.Unavailable, Op: "read the administrator who has logged in"}

// readLogin compares the login with the store, and ends the connection if the login is no longer valid.
func (c *conn) readLogin() error {
	lastChange := c.srv.marks.last.Load()
	u, err := c.srv.opts.Store.User(c.ctx(), c.user.Name)
	verdict := c.checkLogin(u, err, c.loggedInWith)
	if verdict == logincheck.Unknown {
		return cmp.Or[error](err, errAgentUnknown)
	}
	why := c.applyVerdict(verdict, &u)
	if why == nil {
		c.stored.confirmed = lastChange
		return nil
	}
	if why == errRemoved && c.accountExists() {
		why = errRenamed
	}
	c.srv.userChanges.add(c, why)
	c.spot.Wake() // the caller may only postpone a notification
	return why
}

// accountExists reports whether the account of a local user is still in the store, under any name.
func (c *conn) accountExists() bool {
	if !c.localUser() {
		return false
	}
	_, err := c.srv.opts.Store.Lookup(c.ctx(), c.user.Account, mailbox.Inbox)
	return err == nil
}
