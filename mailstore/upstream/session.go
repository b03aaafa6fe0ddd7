package upstream

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// A session is an account as the clients of one credential on this node see it: their
// connections, the server's capabilities, and the mailboxes with their watchers.
//
// Sessions of one account share nothing but hints. They may have different rights, or even different
// mail, if the name has a new owner. Fields without a note on locking never change.
type session struct {
	connpool.Session
	of     *userAccount
	id     mailbox.AccountID
	server *server
	// scope makes the IDs under which trackers know the session's mailboxes. A later session with the
	// same password and address has the same scope, and so finds their data.
	scope string

	caps       imap.CapSet // after the login
	qresync    bool        // QRESYNC was enabled: the server numbers changes itself
	namesOnly  bool        // the server has no lasting mailbox IDs: names identify mailboxes
	noSizes    bool        // see StoreOptions.SizesOnDemand
	noCounts   bool        // see StoreOptions.NoWebhooks
	delimiter  string      // one octet, or empty if the server's names have no levels
	spaces     *imap.NamespaceData
	inboxNames atomic.Pointer[map[string]string] // see noteSpellings

	// Store.mu guards these fields.
	boxes     map[string]*box // by the server's names; nil after the session's end
	missing   []*box          // not found under their names
	searching bool            // findMissing is running
	watcher   *accountWatcher // nil while nothing is watched
}

var (
	errSessionEnded = errors.New("the client's login has ended")
	errNoCredential = errors.New("the request belongs to no login")
)

// Name returns the user name that the server knows.
func (acc *session) Name() string { return acc.of.Name() }

// openSession makes the session of a credential the account's latest one, and creates it if necessary.
func (s *Store) openSession(ctx context.Context, of *userAccount, cr *connpool.Credential, remote netip.Addr) error {
	if s.addSession(of, cr, nil) {
		return nil
	}
	acc := &session{
		Session:  connpool.Session{Credential: cr},
		of:       of,
		id:       of.id,
		server:   of.server,
		noSizes:  s.o.SizesOnDemand,
		noCounts: s.o.NoWebhooks,
		scope:    fmt.Sprint(cr.Key(), " ", remote),
		boxes:    map[string]*box{},
	}
	if err := acc.learnServer(ctx); err != nil {
		// Exchange accepts a wrong password, and then refuses each command.
		if _, refused := errors.AsType[*conn.StatusError](err); refused {
			acc.Discard()
		}
		return Fault("login", err, false)
	}
	if !s.addSession(of, cr, acc) {
		return unavailable(errAccountClosed)
	}
	return nil
}

// addSession moves the session of cr to the end of the account's list. If there is none, it adds
// newcomer, unless that is nil or the account is closed. It reports whether there is a session now.
func (s *Store) addSession(of *userAccount, cr *connpool.Credential, newcomer *session) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.IndexFunc(of.sessions, func(acc *session) bool { return acc.Credential == cr }); i >= 0 {
		known := of.sessions[i]
		of.sessions = append(slices.Delete(of.sessions, i, i+1), known)
		return true
	}
	if newcomer == nil || s.accounts[of.id] != of {
		return false
	}
	if slices.ContainsFunc(of.sessions, func(acc *session) bool { return acc.scope == newcomer.scope }) {
		newcomer.scope = fmt.Sprint(rand.Uint64())
	}
	of.sessions = append(of.sessions, newcomer)
	newcomer.OnEnd(func() { s.endSession(newcomer) })
	return true
}

// session returns the session that a call with ctx may use, or nil.
func (s *Store) session(ctx context.Context, account mailbox.AccountID) *session {
	return s.sessionOf(mailbox.CredentialOf(ctx), account)
}

// sessionOf returns the latest session that a call with this credential may use, or nil.
func (s *Store) sessionOf(credential mailbox.Credential, account mailbox.AccountID) *session {
	return s.findSession(account, func(acc *session) bool { return s.mayUse(credential, acc) })
}

// latestSession is for facts about the server, which are the same in all sessions.
func (s *Store) latestSession(account mailbox.AccountID) *session {
	return s.findSession(account, func(*session) bool { return true })
}

// mayUse reports whether a call with this credential, which may be nil, may use a session.
func (s *Store) mayUse(credential mailbox.Credential, acc *session) bool {
	if credential == nil {
		return !s.o.RequireCredential
	}
	return credential == mailbox.Credential(acc.Credential)
}

func (s *Store) findSession(account mailbox.AccountID, matches func(*session) bool) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	of := s.accounts[account]
	if of == nil {
		return nil
	}
	for _, acc := range slices.Backward(of.sessions) {
		if matches(acc) {
			return acc
		}
	}
	return nil
}

// endSession follows the end of a session's credential, which has told its clients. Callers that watch
// mailboxes without holding a credential are told by an event.
func (s *Store) endSession(acc *session) {
	var events []mailbox.Event
	refused := acc.of.NeedsLogin()
	s.mu.Lock()
	for _, b := range acc.boxes {
		if refused && s.watches[b.ID] > 0 {
			events = append(events, b.event(mailbox.EventUIDValidityChanged))
		}
	}
	s.dropSession(acc)
	s.mu.Unlock()
	if len(events) > 0 && s.o.Here != nil {
		s.o.Here(events)
	}
}

// dropSession forgets a session and stops its watchers. mu is held.
func (s *Store) dropSession(acc *session) {
	acc.of.sessions = slices.DeleteFunc(acc.of.sessions, func(other *session) bool { return other == acc })
	for _, b := range acc.boxes {
		s.drop(b)
	}
	acc.boxes = nil
	if acc.watcher != nil {
		acc.watcher.close()
	}
}

// learnServer learns the server's capabilities, hierarchy delimiter and namespaces.
func (acc *session) learnServer(ctx context.Context) error {
	return acc.Run(ctx, connpool.Want{}, true, func(c *conn.Conn) error {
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

// Traits implements mailstore.Distinguisher. An account that is not open lacks all abilities.
func (s *Store) Traits(account mailbox.AccountID) mailstore.Traits {
	acc := s.latestSession(account)
	if acc == nil {
		return mailstore.Traits{Lacks: ^mailstore.Ability(0)}
	}
	latest := remote{store: s, id: account}
	if s.mayUse(nil, acc) {
		latest.client = acc.Credential
		latest.account = acc
	}
	return mailstore.Traits{
		Lacks:            acc.lacks(),
		Late:             true,
		DeletedUncounted: true,
		Namespaces:       acc.spaces,
		AppendLimit:      acc.appendLimit(),
		Delimiter:        acc.ownDelimiter(),
		Receiver:         accountReceiver{s.spool, acc.id},
		Relay:            &relay{find: s.readTarget, cache: s.cache, caps: acc.caps, receiver: s},
		Searcher:         &searcher{find: s.readTarget},
		Remote:           latest,
		Passer:           s,
	}
}

// idleRecord returns the record of the account's server.
func (acc *session) idleRecord() *idleRecord {
	if af := acc.of.affinity; af != nil {
		return &af.server.idle
	}
	return &acc.server.idle
}

// lacks returns the abilities that the server lacks and Starling cannot emulate. AccountEvents is
// always among them: Starling watches only the mailboxes that clients have selected.
func (acc *session) lacks() mailstore.Ability {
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
func (acc *session) can(c imap.Cap) bool { return acc.caps.Has(c) }
