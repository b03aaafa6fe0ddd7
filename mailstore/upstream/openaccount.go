package upstream

import (
	"context"
	"crypto/sha256"
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
	"github.com/starling-mail/starling/mailstore/upstream/pool"
)

// An openAccount is an account to which connections of this node are logged in, with its mailboxes
// and the server's capabilities. Fields without a note on locking never change.
type openAccount struct {
	*pool.Account // the connections; its Name is the server's name for the user
	id            mailbox.AccountID
	server        *server
	affinity      *affinity     // nil for a single server
	user          string        // RoutedLogin.User of the first login
	loginName     string        // its Name
	dropped       chan struct{} // closed when the account is no longer open
	caps          imap.CapSet   // after the login
	qresync       bool          // QRESYNC was enabled: the server numbers changes itself
	namesOnly     bool          // the server has no lasting mailbox IDs: names identify mailboxes
	delimiter     string        // one octet, or empty if the server's names have no levels
	spaces        *imap.NamespaceData
	inboxNames    atomic.Pointer[map[string]string] // see noteSpellings
	// owner is the Key of the first credential. It identifies the account in trackers, which outlive
	// it. IDs are not enough, because they stay the same when the name gets a new owner.
	owner uint64

	logins    int             // guarded by Store.mu
	closing   *time.Timer     // closes the account some time after the last logout; guarded by Store.mu
	boxes     map[string]*box // by the server's names; guarded by Store.mu
	missing   []*box          // not found under their names; guarded by Store.mu
	searching bool            // findMissing is running; guarded by Store.mu
}

// AccountID returns the ID of an account on an upstream, which is the same on all nodes.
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
func (s *Store) account(account mailbox.AccountID) *openAccount {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.accounts[account]
}

// HasAccount reports whether the account is open.
func (s *Store) HasAccount(account mailbox.AccountID) bool { return s.account(account) != nil }

// HasMailbox reports whether an open account has the mailbox.
func (s *Store) HasMailbox(id mailbox.ID) bool { return s.knownBox(id) != nil }

var errAccountClosed = errors.New("the account was closed during the login")

// beginLogin counts a login to an account, and opens the account unless it is open. EndLogin undoes
// it. An open account holds a once; beginLogin releases the login's own hold otherwise.
func (s *Store) beginLogin(ctx context.Context, sv *server, af *affinity, l *RoutedLogin, a *pool.Account, cr *pool.Credential) error {
	id := AccountID(sv.o.Name, a.Name())
	var newcomer *openAccount
	err := s.awaitMove(ctx, id, sv)
	for err == nil {
		previous := s.account(id)
		if previous != nil && previous.Account != a && !a.Closed() {
			// The name may have a new owner. Commands of the earlier clients find their account by
			// its ID, so they must have ended.
			err = previous.AwaitClients(ctx)
			if err != nil {
				err = unavailable(err)
				break
			}
		}
		var done bool
		done, err = s.addLogin(id, a, previous, newcomer)
		if done {
			return nil
		}
		if err == nil && newcomer == nil {
			newcomer = &openAccount{
				Account:   a,
				id:        id,
				server:    sv,
				affinity:  af,
				user:      l.User,
				loginName: l.Name,
				owner:     cr.Key(),
				dropped:   make(chan struct{}),
				boxes:     map[string]*box{},
			}
			err = Fault("login", newcomer.learnServer(mailbox.WithCredential(ctx, cr)), false)
		}
	}
	a.Release()
	return err
}

// addLogin counts a login to the open account of a, or else replaces previous by newcomer. Either may
// be nil. It returns false if it lacks a newcomer, or if previous is outdated.
func (s *Store) addLogin(id mailbox.AccountID, a *pool.Account, previous, newcomer *openAccount) (bool, error) {
	release := func() {}
	defer func() { release() }()
	s.mu.Lock()
	defer s.mu.Unlock()
	acc := s.accounts[id]
	switch {
	case s.closed:
		return false, unavailable(pool.ErrClosed)
	case a.Closed():
		return false, unavailable(errAccountClosed)
	case acc != nil && acc.Account == a:
		release = a.Release
	case acc != previous || newcomer == nil:
		return false, nil
	default:
		if acc != nil {
			newcomer.logins, release = acc.logins, acc.Release // calls of EndLogin that are still due
			s.dropAccount(acc)
		}
		acc, s.accounts[id] = newcomer, newcomer
	}
	acc.logins++
	acc.stopTimer()
	return true, nil
}

// stopTimer cancels the closing after the last logout. Store.mu is held.
func (acc *openAccount) stopTimer() {
	if acc.closing != nil {
		acc.closing.Stop()
		acc.closing = nil
	}
}

// learnServer learns the server's capabilities, hierarchy delimiter and namespaces.
func (acc *openAccount) learnServer(ctx context.Context) error {
	return acc.Run(ctx, pool.Want{}, true, func(c *conn.Conn) error {
		acc.caps, acc.qresync = c.Caps(), c.QResync()
		lasting, err := lastingIDs(ctx, c)
		if err != nil {
			return err
		}
		acc.namesOnly = !lasting
		if ns := c.Namespaces(); len(ns.Personal) > 0 {
			acc.delimiter = ns.Personal[0].Delimiter
			acc.spaces = acc.namespaces(&ns)
		} else {
			acc.delimiter = c.Delimiter()
		}
		return nil
	})
}

// lastingIDs reports whether the server has reliable mailbox IDs (RFC 8474). Cyrus 3.6 answers
// STATUS with random IDs unless the mailbox is selected. The greeting shows whether a server is
// Cyrus, so all nodes get the same result. But an administrator may have changed the greeting. So
// lastingIDs also compares the IDs in the answers to STATUS and EXAMINE.
func lastingIDs(ctx context.Context, c *conn.Conn) (bool, error) {
	if !c.Caps().Has(imap.CapObjectID) || c.IsCyrus() {
		return false, nil
	}
	status := conn.Status{Mailbox: mailbox.Inbox, Items: conn.StatusMailboxID}
	inbox := conn.Select{Mailbox: mailbox.Inbox, ReadOnly: true}
	err := conn.IgnoreRefusal(c.Do(ctx, &status, &inbox))
	return inbox.MailboxID == "" || inbox.MailboxID == status.Data.MailboxID, err
}

// EndLogin implements mailstore.Logins. After the last logout the account stays open while the pool
// trusts the user's password. So a client that connects again, as telephones do all the time, need not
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
	if left := acc.Trusted(); closes && left > 0 && (acc.affinity == nil || !acc.affinity.leaving.Load()) {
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
func (s *Store) closeAccount(acc *openAccount) {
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
func (s *Store) dropAccount(acc *openAccount) {
	acc.stopTimer()
	if s.accounts[acc.id] == acc {
		delete(s.accounts, acc.id)
		close(acc.dropped)
	}
	for _, b := range acc.boxes {
		s.drop(b)
	}
}

// Traits implements mailstore.Distinguisher. An account that is not open lacks all abilities.
func (s *Store) Traits(account mailbox.AccountID) mailstore.Traits {
	acc := s.account(account)
	if acc == nil {
		return mailstore.Traits{Lacks: ^mailstore.Ability(0)}
	}
	return mailstore.Traits{
		Lacks:            acc.lacks(),
		Late:             true,
		DeletedUncounted: true,
		Namespaces:       acc.spaces,
		AppendLimit:      acc.appendLimit(),
		Delimiter:        acc.ownDelimiter(),
		Receiver:         accountReceiver{s.spool, acc.id},
		Relay:            &relay{find: s.readTarget, cache: s.cache, caps: acc.caps, owner: acc.owner, receiver: s},
		Searcher:         &searcher{find: s.readTarget},
		Remote:           remote{store: s, account: acc},
		Passer:           s,
	}
}

// idleRecord returns the record of the account's server.
func (acc *openAccount) idleRecord() *idleRecord {
	if acc.affinity != nil {
		return &acc.affinity.server.idle
	}
	return &acc.server.idle
}

// lacks returns the abilities that the server lacks and Starling cannot emulate. AccountEvents is
// always among them: Starling watches only the mailboxes that clients have selected.
func (acc *openAccount) lacks() mailstore.Ability {
	return mailstore.AccountEvents | missingAbilities(func(c imap.Cap) bool {
		switch c {
		case imap.CapQResync:
			return acc.qresync // a server may have QRESYNC and refuse to enable it
		case imap.CapObjectID:
			return acc.can(c) && !acc.namesOnly // the IDs of mailboxes must outlive a RENAME
		}
		return acc.can(c)
	})
}

// can reports whether the server has a capability.
func (acc *openAccount) can(c imap.Cap) bool { return acc.caps.Has(c) }
