package upstream

import (
	"context"
	"crypto/sha256"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/mailbox"
)

// A userAccount is an account to which clients of this node are logged in. Fields without a note on
// locking never change.
type userAccount struct {
	*connpool.Account // the connections; its Name is the server's name for the user
	id                mailbox.AccountID
	server            *server
	user              string        // RoutedLogin.User of the first login
	loginName         string        // its Name
	dropped           chan struct{} // closed when the account is no longer open

	hasMaster atomic.Bool // a login has had connpool.Login.Pool, whose connections may still be open

	// Store.mu guards these fields.
	affinity   *affinity   // nil for a single server; a relocation replaces it
	relocation *relocation // nil unless the account is moving to another server of its pool
	mustEnd    bool        // its clients must log in again, so no relocation may begin
	outdated   bool        // SetServers or a failed relocation has made the clients leave
	logins     int
	closing    *time.Timer // closes the account some time after the last logout
	sessions   []*session  // in the order of their last logins
}

// AccountID returns the ID of an account on a backend, which is the same on all nodes.
func AccountID(upstream, account string) mailbox.AccountID {
	return mailbox.AccountID(hash("starling upstream account", upstream, account))
}

// hash returns the hash of several strings, which must not contain NUL.
func hash(parts ...string) (id [16]byte) {
	sum := sha256.Sum256([]byte(strings.Join(parts, "\x00")))
	copy(id[:], sum[:])
	return id
}

// account returns an open account, or nil.
func (s *Store) account(account mailbox.AccountID) *userAccount {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.accounts[account]
}

// HasAccount reports whether the account is open.
func (s *Store) HasAccount(account mailbox.AccountID) bool { return s.account(account) != nil }

// HasMailbox reports whether an open account has the mailbox.
func (s *Store) HasMailbox(id mailbox.ID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.boxes[id]) > 0 || s.tracked[id] != nil
}

var errAccountClosed = errors.New("the account was closed during the login")

// beginLogin counts a login to an account, and opens the account and the credential's session unless
// they are open. EndLogin undoes it. beginLogin takes over the caller's hold of a.
func (s *Store) beginLogin(ctx context.Context, sv *server, af *affinity, l *RoutedLogin, a *connpool.Account, cr *connpool.Credential) error {
	id := AccountID(sv.o.Name, a.Name())
	if err := s.awaitMove(ctx, id, sv); err != nil {
		a.Release()
		return err
	}
	acc, err := s.addLogin(&userAccount{
		Account:   a,
		id:        id,
		server:    sv,
		affinity:  af,
		user:      l.User,
		loginName: l.Name,
		dropped:   make(chan struct{}),
	})
	if err != nil {
		return err
	}
	if l.Pool != nil {
		acc.hasMaster.Store(true)
	}
	if err := s.openSession(ctx, acc, cr, l.Remote); err != nil {
		s.EndLogin(id)
		return err
	}
	return nil
}

// addLogin counts a login to the open account with the connections of newcomer. If there is none,
// newcomer becomes the open account. An open account holds its connections once.
func (s *Store) addLogin(newcomer *userAccount) (*userAccount, error) {
	release := newcomer.Release
	defer func() { release() }()
	s.mu.Lock()
	defer s.mu.Unlock()
	acc := s.accounts[newcomer.id]
	switch {
	case s.closed:
		return nil, unavailable(connpool.ErrClosed)
	case acc.suspendedRelocation() != nil:
		return nil, ErrMoved
	case newcomer.Closed():
		return nil, unavailable(errAccountClosed)
	case acc == nil:
		release = func() {}
		acc, s.accounts[newcomer.id] = newcomer, newcomer
	case acc.Account != newcomer.Account:
		newcomer.logins, release = acc.logins, acc.Release // calls of EndLogin that are still due
		s.dropAccount(acc)
		acc, s.accounts[newcomer.id] = newcomer, newcomer
	}
	acc.logins++
	acc.stopTimer()
	return acc, nil
}

// isLeaving reports whether the account must close with its last logout. Store.mu is held.
func (acc *userAccount) isLeaving() bool {
	return acc.outdated || acc.affinity != nil && acc.affinity.isLeaving()
}

// stopTimer cancels the closing after the last logout. Store.mu is held.
func (acc *userAccount) stopTimer() {
	if acc.closing != nil {
		acc.closing.Stop()
		acc.closing = nil
	}
}

// EndLogin implements mailstore.Logins. After the last logout the account stays open while the pool
// trusts the user's password. So a client that connects again, as mobile clients often do, need not
// wait for the server.
func (s *Store) EndLogin(account mailbox.AccountID) {
	s.mu.Lock()
	acc := s.accounts[account]
	if acc == nil || acc.logins == 0 {
		s.mu.Unlock()
		return
	}
	acc.logins--
	closes := acc.logins == 0
	if left := acc.Trusted(); closes && left > 0 && !acc.isLeaving() {
		acc.closing, closes = time.AfterFunc(left, func() { s.closeAccount(acc) }), false
	} else if closes {
		s.dropAccount(acc)
	}
	s.mu.Unlock()
	if closes {
		acc.Release()
	}
}

// closeAccount closes an account, unless a user has logged in to it again.
func (s *Store) closeAccount(acc *userAccount) {
	s.mu.Lock()
	if acc.closing == nil {
		s.mu.Unlock()
		return
	}
	s.dropAccount(acc)
	s.mu.Unlock()
	acc.Release()
}

// dropAccount removes an account before its connections close. So a later login finds an open account
// with connections, or no open account. mu is held.
func (s *Store) dropAccount(acc *userAccount) {
	acc.stopTimer()
	acc.forbidRelocation()
	if s.accounts[acc.id] == acc {
		delete(s.accounts, acc.id)
		close(acc.dropped)
	}
	for _, sess := range slices.Clone(acc.sessions) {
		s.dropSession(sess)
	}
}
