package upstream

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// A session is an account as the clients of one credential on this node see it: their
// connections, the server's capabilities, and the mailboxes with their watchers.
//
// Sessions of one account share nothing but hints. They may have different rights, or even different
// mail, if the name has a new owner. Fields without a note on locking never change.
type session struct {
	connpool.Session
	account *userAccount
	id      mailbox.AccountID
	server  *server
	scope   trackerScope // set by addSession
	// generation is nil outside of a pool. addSession sets it, and each move replaces it.
	generation atomic.Pointer[generation]

	// remainingCaps replaces caps after a restart of the server. It is nil until then. See capabilities.
	remainingCaps atomic.Pointer[imap.CapSet]

	caps          imap.CapSet // after the login
	qresync       bool        // QRESYNC was enabled: the server numbers changes itself
	namesOnly     bool        // the server has no lasting mailbox IDs: names identify mailboxes
	unstableUIDs  bool        // see server.hasUnstableUIDs
	noCounts      bool        // see StoreOptions.NoWebhooks
	hasListeners  func() bool // see StoreOptions.HasListeners; may be nil
	delimiter     string      // one octet, or empty if the server's names have no levels
	spaces        *imap.NamespaceData
	inboxNames    atomic.Pointer[map[string]string] // see noteSpellings
	takesKeywords atomic.Bool                       // the server has accepted an APPEND with keywords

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
func (sess *session) Name() string { return sess.account.Name() }

// openSession makes the session of a credential the account's latest one, and creates it if necessary.
func (s *Store) openSession(ctx context.Context, acc *userAccount, cr *connpool.Credential, remote netip.Addr) error {
	if s.addSession(acc, cr, remote, nil) {
		return nil
	}
	sess := &session{
		Credential: cr,
		account:    acc,
		id:         acc.id,
		server:     acc.server,
		noCounts:   s.o.NoWebhooks,
		boxes:      map[string]*box{},

		hasListeners: s.o.HasListeners,
	}
	if err := sess.learnServer(ctx); err != nil {
		// Exchange accepts a wrong password, and then refuses each command.
		if _, refused := errors.AsType[*imapclient.StatusError](err); refused {
			sess.Discard()
		}
		return Fault("login", err, false)
	}
	if !s.addSession(acc, cr, remote, sess) {
		return unavailable(errAccountClosed)
	}
	return nil
}

// addSession moves the session of cr to the end of the account's list. If there is none, it adds
// newcomer, unless that is nil or the account is closed. It reports whether there is a session now.
func (s *Store) addSession(acc *userAccount, cr *connpool.Credential, remote netip.Addr, newcomer *session) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.IndexFunc(acc.sessions, func(sess *session) bool { return sess.Credential == cr }); i >= 0 {
		known := acc.sessions[i]
		acc.sessions = append(slices.Delete(acc.sessions, i, i+1), known)
		return true
	}
	if newcomer == nil || s.accounts[acc.id] != acc {
		return false
	}
	newcomer.scope = s.chooseScope(acc, cr, remote)
	newcomer.generation.Store(s.firstGeneration(acc))
	acc.sessions = append(acc.sessions, newcomer)
	newcomer.OnEnd(func() { s.endSession(newcomer) })
	newcomer.OnOtherServer(newcomer.adaptTo)
	return true
}

// session returns the session that a call with ctx may use, or nil.
func (s *Store) session(ctx context.Context, account mailbox.AccountID) *session {
	return s.sessionOf(mailbox.CredentialOf(ctx), account)
}

// sessionOf returns the session of a credential, or nil.
func (s *Store) sessionOf(credential mailbox.Credential, account mailbox.AccountID) *session {
	return s.findSession(account, func(sess *session) bool { return sess.belongsTo(credential) })
}

// latestSession is for facts about the server, which are the same in all sessions.
func (s *Store) latestSession(account mailbox.AccountID) *session {
	return s.findSession(account, func(*session) bool { return true })
}

// belongsTo reports whether the session is that of a credential, which may be nil.
func (sess *session) belongsTo(credential mailbox.Credential) bool {
	return credential == mailbox.Credential(sess.Credential)
}

func (s *Store) findSession(account mailbox.AccountID, matches func(*session) bool) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	acc := s.accounts[account]
	if acc == nil {
		return nil
	}
	for _, sess := range slices.Backward(acc.sessions) {
		if matches(sess) {
			return sess
		}
	}
	return nil
}

// endSession follows the end of a session's credential, which has told its clients.
func (s *Store) endSession(sess *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropSession(sess)
}

// dropSession forgets a session and stops its watchers. mu is held.
func (s *Store) dropSession(sess *session) {
	sess.account.sessions = slices.DeleteFunc(sess.account.sessions, func(other *session) bool { return other == sess })
	for _, b := range sess.boxes {
		s.drop(b)
	}
	sess.boxes = nil
	if sess.watcher != nil {
		sess.watcher.close()
	}
}

// learnServer learns the server's capabilities, hierarchy delimiter and namespaces.
func (sess *session) learnServer(ctx context.Context) error {
	return sess.Run(ctx, connpool.Need{}, func(c *imapclient.Conn) error { return sess.learnFrom(ctx, c) })
}

// learnFrom is learnServer on a given connection.
func (sess *session) learnFrom(ctx context.Context, c *imapclient.Conn) error {
	sess.caps, sess.qresync = c.Caps(), c.QResync()
	sess.unstableUIDs = sess.server.hasUnstableUIDs(c)
	lasting, err := lastingIDs(ctx, c)
	if err != nil {
		return err
	}
	sess.namesOnly = !lasting
	if ns := c.Namespaces(); len(ns.Personal) > 0 {
		sess.delimiter = ns.Personal[0].Delimiter
		sess.spaces = sess.namespaces(&ns)
	} else {
		sess.delimiter = c.Delimiter()
	}
	return nil
}

// lastingIDs reports whether the server has reliable mailbox IDs (RFC 8474). Cyrus 3.6 answers
// STATUS with random IDs unless the mailbox is selected. The greeting shows whether a server is
// Cyrus, so all nodes get the same result. But an administrator may have changed the greeting. So
// lastingIDs also compares the IDs in the answers to STATUS and EXAMINE.
func lastingIDs(ctx context.Context, c *imapclient.Conn) (bool, error) {
	if !c.Caps().Has(imap.CapObjectID) || c.IsCyrus() {
		return false, nil
	}
	status := imapclient.Status{Mailbox: mailbox.Inbox, Items: imapclient.StatusMailboxID}
	inbox := imapclient.Select{Mailbox: mailbox.Inbox, ReadOnly: true}
	err := imapclient.IgnoreRefusal(c.Do(ctx, &status, &inbox))
	return inbox.MailboxID == "" || inbox.MailboxID == status.Data.MailboxID, err
}

// Traits implements mailstore.TraitsProvider. An account that is not open lacks all abilities.
func (s *Store) Traits(account mailbox.AccountID, credential mailbox.Credential) mailstore.Traits {
	sess := s.latestSession(account)
	if sess == nil {
		return mailstore.Traits{Lacks: ^mailstore.Ability(0)}
	}
	return mailstore.Traits{
		Lacks:       sess.lacks(),
		NoUTF8:      !sess.offersUTF8(),
		Namespaces:  sess.spaces,
		AppendLimit: sess.appendLimit(),
		Delimiter:   sess.ownDelimiter(),
		Backend: &backend{
			remote:          s.newRemote(account, credential),
			fetcher:         s.newFetcher(sess.capabilities()),
			searcher:        &searcher{find: s.readTarget},
			accountReceiver: accountReceiver{s.spool, sess.id},
		},
	}
}

// idleRecord returns the record of the account's server. Store.mu is held.
func (sess *session) idleRecord() *idleRecord {
	if af := sess.account.affinity; af != nil {
		return &af.server.idle
	}
	return &sess.server.idle
}

// lacks returns the abilities that the server lacks and Starling cannot emulate. AccountEvents is
// always among them: Starling watches only the mailboxes that clients have selected.
func (sess *session) lacks() mailstore.Ability {
	return mailstore.AccountEvents | missingAbilities(func(c imap.Cap) bool {
		switch c {
		case imap.CapQResync:
			return sess.qresync // a server may have QRESYNC and refuse to enable it
		case imap.CapObjectID:
			return sess.can(c) && !sess.namesOnly // the IDs of mailboxes must outlive a RENAME
		}
		return sess.can(c)
	})
}

// offersUTF8 reports whether clients get UTF8=ACCEPT. Starling converts the names itself, so a client
// that has enabled the extension can stay if the server loses it.
func (sess *session) offersUTF8() bool {
	emulates := sess.server != nil && sess.server.o.EmulateUTF8
	return emulates || sess.can(imap.CapUTF8Accept)
}

// idles reports whether watchers may use IDLE.
func (sess *session) idles() bool { return sess.can(imap.CapIdle) && !sess.server.o.NoIdle }

// can reports whether the server has a capability.
func (sess *session) can(c imap.Cap) bool { return sess.capabilities().Has(c) }
