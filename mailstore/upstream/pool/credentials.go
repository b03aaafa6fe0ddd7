package pool

import (
	"context"
	"errors"
	"hash/maphash"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// A Login has the credentials for an account.
type Login struct {
	Auth conn.Auth // the client's credentials, which the server verifies
	// Pool has the credentials for further connections, such as a master user's. If it is nil, Auth
	// is used.
	Pool *conn.Auth
	// Verified says that the caller has verified Auth itself. Then even the first connection uses Pool.
	Verified bool
	// Acting says that Auth belongs to another user with the right to act for the account's user.
	// That user may have fewer rights than the master user, so Pool is used only with Verified.
	Acting bool
	// Remote is the client's address. It is sent to the server if Options.Forward is set or the
	// server is Dovecot.
	Remote netip.Addr
	// Verifier, if not nil, must accept Auth too when the pool verifies it again. With Verified, it
	// decides alone.
	Verifier Verifier
	// Fence, if not nil, is asked before each write to the server.
	Fence Fence
}

// A Verifier verifies the credentials of one login without the server, for example in a directory.
type Verifier interface {
	// Accepts reports whether the login would succeed again. The error means that this is unknown.
	Accepts(context.Context) (bool, error)
}

// A Fence keeps a node from writing to a server that it must not use any more.
type Fence interface {
	// Held returns nil while the node may write.
	Held() error
}

func (l *Login) pool() conn.Auth {
	if l.Pool != nil {
		return *l.Pool
	}
	return l.Auth
}

// own returns the credentials for a connection that verifies the login.
func (l *Login) own() conn.Auth {
	if l.Verified {
		return l.pool()
	}
	return l.Auth
}

// A Credential is one password or token that the server has accepted for an account, with its
// connections. It implements mailbox.Credential. Any number of goroutines may use it.
//
// If the server or a Verifier learns the clients' addresses, each address has a Credential of its
// own: they may kick, refuse or restrict one address alone.
//
// A credential is logged in while it has an open connection of its present generation. Otherwise
// the server could not end its clients, so it must log in again.
type Credential struct {
	account   *Account
	number    int    // in the order of admission
	key       uint64 // see Key
	alerts    *conn.Alerts
	loggingIn chan struct{} // has a value during a login again; shared by the addresses of a password
	seeking   atomic.Int32  // commands that have no connection yet

	// account.mu guards the other fields.
	login      Login     // the latest one
	accepted   time.Time // the last login of a client; zero after requireLogin
	generation int       // grows with requireLogin
	renewed    time.Time // connections opened earlier are not leased again
	released   time.Time // the end of its last lease
	holders    []mailbox.CredentialHolder

	hadClients    bool
	masterRefused bool      // further connections use login.Auth instead of login.Pool
	lookupPending bool      // the Verifier has not answered at the last login again
	maintaining   bool      // a goroutine of maintain works for the credential
	failures      int       // consecutive temporary failures to log in again
	lastFailure   error     // the last of them
	retryAt       time.Time // only the commands of clients try earlier

	revoked *mailbox.Error // for its clients; nil while it is valid
	refusal error          // the server's answer, if that has revoked it
}

// Hold implements mailbox.Credential.
func (cr *Credential) Hold(h mailbox.CredentialHolder) {
	a := cr.account
	a.mu.Lock()
	revoked := cr.revoked
	if revoked == nil {
		cr.holders = append(cr.holders, h)
		cr.hadClients = true
		a.clients++
		if a.clients == 1 {
			a.vacated = make(chan struct{})
		}
		a.scheduleMaintenance()
	}
	a.mu.Unlock()
	if revoked != nil {
		h.Revoked(revoked)
	}
}

// Release implements mailbox.Credential.
func (cr *Credential) Release(h mailbox.CredentialHolder) {
	a := cr.account
	a.mu.Lock()
	defer a.mu.Unlock()
	i := slices.Index(cr.holders, h)
	if i < 0 {
		return
	}
	cr.holders = slices.Delete(cr.holders, i, i+1)
	a.clients--
	if a.clients == 0 {
		close(a.vacated)
		a.vacated = nil
	}
	a.scheduleMaintenance()
}

// Key identifies the credential in caches that outlive it. Later logins with the same password get
// the same key, except for logins of somebody who acts for the user: those stay valid when the name
// gets a new owner.
func (cr *Credential) Key() uint64 { return cr.key }

// Alerts returns the ALERTs that the server has sent on the credential's connections.
func (cr *Credential) Alerts() *conn.Alerts { return cr.alerts }

// Renew is Account.Renew for the connections of one credential.
func (cr *Credential) Renew() {
	cr.account.mu.Lock()
	defer cr.account.mu.Unlock()
	cr.renewBefore(time.Now())
}

// renewBefore replaces the connections that were opened before t. account.mu is held.
func (cr *Credential) renewBefore(t time.Time) {
	if t.After(cr.renewed) {
		cr.renewed = t
	}
	cr.account.closeIdle(func(c *connection) bool { return !c.reusable() })
	cr.account.scheduleMaintenance()
}

// err returns the reason why the credential gets no connections, or nil. account.mu is held.
func (cr *Credential) err() error {
	switch {
	case cr.refusal != nil:
		return cr.refusal
	case cr.account.closed:
		return cr.account.errClosed()
	case cr.revoked != nil:
		return unavailable(cr.revoked)
	}
	return nil
}

// ownsIdle reports whether c is an idle connection of cr. account.mu is held.
func (cr *Credential) ownsIdle(c *connection) bool { return c.idle && c.credential == cr }

// runsCommand reports whether a command has a connection of cr. account.mu is held.
func (cr *Credential) runsCommand() bool {
	running := func(c *connection) bool { return c.credential == cr && c.runsCommand() }
	return cr.account.findConnection(running) != nil
}

// AwaitClients waits until no client holds one of the account's credentials.
func (a *Account) AwaitClients(ctx context.Context) error {
	a.mu.Lock()
	vacated := a.vacated
	a.mu.Unlock()
	if vacated == nil {
		return nil
	}
	select {
	case <-vacated:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Credential returns the credential of the latest login with auth, or nil if the account has none.
func (a *Account) Credential(auth conn.Auth) mailbox.Credential {
	a.mu.Lock()
	defer a.mu.Unlock()
	if cr := a.find(auth, nil); cr != nil {
		return cr
	}
	return nil // a nil *Credential would not be a nil interface
}

// CredentialOf returns the credential of a login that has returned the account, or nil if it has
// been revoked since.
func (a *Account) CredentialOf(l Login) *Credential {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.find(l.Auth, &l.Remote)
}

// CredentialFor returns the credential whose connections Get leases: the client's, if ctx names one
// (mailbox.WithCredential). Other work uses preferred, unless that is nil or no longer valid, and
// else the latest of the user's own credentials. The result is nil if Get would fail.
func (a *Account) CredentialFor(ctx context.Context, preferred *Credential) *Credential {
	cr, _ := a.credentialFor(ctx, preferred)
	return cr
}

var errOtherAccount = errors.New("the client's login does not belong to this account")

func (a *Account) credentialFor(ctx context.Context, preferred *Credential) (*Credential, error) {
	if named := mailbox.CredentialOf(ctx); named != nil {
		cr, ok := named.(*Credential)
		if !ok || cr.account != a {
			return nil, unavailable(errOtherAccount)
		}
		return cr, nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if preferred != nil && preferred.account == a && preferred.err() == nil {
		return preferred, nil
	}
	if cr := a.latest(); cr != nil {
		return cr, nil
	}
	return nil, a.errClosed()
}

// Oldest returns the valid credential of candidates that the account has had for longest, or nil.
// Credentials with clients come before those without.
func (a *Account) Oldest(candidates []*Credential) *Credential {
	if len(candidates) == 0 {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	var best *Credential
	for _, cr := range candidates {
		if cr.err() == nil && (best == nil || cr.precedes(best)) {
			best = cr
		}
	}
	return best
}

// precedes is the order of Oldest. account.mu is held.
func (cr *Credential) precedes(other *Credential) bool {
	held, otherHeld := len(cr.holders) > 0, len(other.holders) > 0
	if held != otherHeld {
		return held
	}
	return cr.number < other.number
}

// Valid reports whether the credential still gets connections.
func (cr *Credential) Valid() bool {
	cr.account.mu.Lock()
	defer cr.account.mu.Unlock()
	return cr.err() == nil
}

// AllCredentials returns the account's valid credentials.
func (a *Account) AllCredentials() []*Credential {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.credentials)
}

// Shared reports whether the account has had more than one credential. Then the things that one of
// them has seen say nothing about the rights of another.
func (a *Account) Shared() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.admitted > 1
}

// find returns the latest credential with auth for a client at remote, or nil. If remote is nil,
// the address does not count. mu is held.
func (a *Account) find(auth conn.Auth, remote *netip.Addr) *Credential {
	if a.closed {
		return nil
	}
	for _, cr := range slices.Backward(a.credentials) {
		if cr.login.Auth.Equal(auth) && (remote == nil || cr.covers(*remote)) {
			return cr
		}
	}
	return nil
}

// covers reports whether the verdicts on cr also hold for a client at remote. account.mu is held.
func (cr *Credential) covers(remote netip.Addr) bool {
	addressKnown := cr.account.forwards || cr.login.Verifier != nil
	return !addressKnown || cr.login.Remote == remote || cr.account.server.o.ShareAddresses
}

// latest returns the latest of the user's own credentials, or else of somebody who acts for the
// user. It is nil if the account is closed. mu is held.
func (a *Account) latest() *Credential {
	if a.closed || len(a.credentials) == 0 {
		return nil
	}
	for _, cr := range slices.Backward(a.credentials) {
		if !cr.login.Acting {
			return cr
		}
	}
	return a.credentials[len(a.credentials)-1]
}

// Credentials returns the credentials for further connections of the latest login.
func (a *Account) Credentials() conn.Auth {
	a.mu.Lock()
	defer a.mu.Unlock()
	if cr := a.latest(); cr != nil {
		return cr.login.pool()
	}
	return conn.Auth{}
}

// Trusted returns how long the account still accepts the latest credentials without asking the
// server.
func (a *Account) Trusted() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	if cr := a.latest(); cr != nil {
		return max(time.Until(cr.accepted.Add(a.server.o.Trust)), 0)
	}
	return 0
}

// trusts reports whether the server accepted auth less than Options.Trust ago. remote is as in
// find.
func (a *Account) trusts(auth conn.Auth, remote *netip.Addr) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	cr := a.find(auth, remote)
	if cr == nil {
		return false
	}
	cr.retestIdle()
	cr.checkLoggedIn() // a kick ends the trust
	if remote != nil && a.forwards && *remote != cr.login.Remote {
		return false // even with ShareAddresses, the server decides on each new address
	}
	return recent(cr.accepted, a.server.o.Trust)
}

// justAnswered is the time after its last use in which a connection needs no test for a new client.
const justAnswered = time.Second

// retestIdle is called for a login that makes no connection. Users log in again to get rid of a
// connection that fails or hangs, so the former are closed, and the others get a NOOP before their
// next use. account.mu is held.
func (cr *Credential) retestIdle() {
	a := cr.account
	a.closeIdle(func(c *connection) bool { return c.credential == cr && c.failures > 0 })
	for _, c := range a.connections {
		if cr.ownsIdle(c) && !recent(c.checked, justAnswered) {
			c.suspect = true
		}
	}
}

// adopt adds the login l and its connection to the account. It returns false if the account is
// closed. mu is held.
func (a *Account) adopt(c *conn.Conn, l Login) bool {
	if a.closed {
		return false
	}
	o := &a.server.o
	a.forwards = o.Forward || o.Dialer.SendProxy || c.IsDovecot()
	cr := a.find(l.Auth, &l.Remote)
	if cr == nil {
		cr = a.newCredential(l)
	}
	cr.login = l
	cr.masterRefused = false
	cr.lookupPending = false
	cr.accepted = time.Now()
	cr.resetFailures()
	a.removeCredential(cr)
	a.credentials = append(a.credentials, cr) // the latest login comes last
	a.forgetUnused()

	// Servers learn a user's groups and home at the login. The new client must not get older ones.
	cr.renewBefore(time.Now().Add(-o.Trust))
	// A device that has moved will not come back to its earlier address.
	a.closeIdle(func(other *connection) bool {
		earlier := other.credential
		return earlier != cr && len(earlier.holders) == 0 && earlier.login.Auth.Equal(l.Auth) && !other.awaitsClient()
	})
	added := cr.add(c, cr.generation)
	added.verified = true
	a.putBack(added)
	return true
}

// newCredential returns the credential for a login. mu is held.
func (a *Account) newCredential(l Login) *Credential {
	a.admitted++
	cr := &Credential{account: a, number: a.admitted, alerts: &a.Alerts, loggingIn: make(chan struct{}, 1)}
	if sibling := a.find(l.Auth, nil); sibling != nil {
		cr.loggingIn = sibling.loggingIn
	}
	if cr.number > 1 {
		cr.alerts = new(conn.Alerts)
	}
	if l.Acting {
		cr.key = rand.Uint64()
	} else {
		_, secret, _ := l.Auth.SASL()
		cr.key = maphash.Bytes(a.server.seed, secret)
	}
	return cr
}

// add puts a new connection into the pool. It is the caller's until putBack. account.mu is held.
func (cr *Credential) add(c *conn.Conn, generation int) *connection {
	c.ShareAlerts(cr.alerts)
	now := time.Now()
	added := &connection{Conn: c, credential: cr, generation: generation, opened: now, idleSince: now}
	cr.account.connections = append(cr.account.connections, added)
	return added
}

// removeCredential takes cr out of the list. mu is held.
func (a *Account) removeCredential(cr *Credential) {
	a.credentials = slices.DeleteFunc(a.credentials, func(other *Credential) bool { return other == cr })
}

const (
	// unusedLife is the least time for which a credential without clients is kept: its client may
	// still be completing the login.
	unusedLife = time.Minute
	// maxUnused limits the credentials without clients. Some clients use each token only once.
	maxUnused = 32
)

// forgetUnused removes old credentials that no client holds. mu is held.
func (a *Account) forgetUnused() {
	latest := a.latest()
	life := max(a.server.o.Trust, unusedLife)
	unused := 0
	for _, cr := range slices.Backward(slices.Clone(a.credentials)) {
		if cr == latest || len(cr.holders) > 0 {
			continue
		}
		unused++
		if unused > maxUnused || !recent(cr.accepted, life) {
			cr.end(errUnconfirmed)
		}
	}
}
