package health

import (
	"slices"
	"time"
)

const (
	// avoidFor is how long an account prefers other servers after a failure. It covers the next
	// attempt of the same login, and the retries of a client.
	avoidFor = 20 * time.Second
	// guessedFor covers the time limit of a login.
	guessedFor = time.Minute
	// maxAccounts limits the accounts with a history. Clients can log in with any name.
	maxAccounts = 10_000
)

type accountKey struct {
	upstream string
	service  Service
	account  string
}

// An accountHistory records where a service has failed for one account. It tells a broken account,
// which fails on every server, from a broken server.
type accountHistory struct {
	failedAt  map[*Server]time.Time
	succeeded bool // on any server, after the last failure
}

// recordFailure notes that a service has failed for an account. m.mu is held.
func (m *Monitor) recordFailure(key accountKey, s *Server, now time.Time) {
	history := m.accounts.Limited(key, maxAccounts)
	if history.failedAt == nil {
		history.failedAt = map[*Server]time.Time{}
	}
	for other, at := range history.failedAt {
		if now.Sub(at) > forgetAfter {
			delete(history.failedAt, other)
		}
	}
	history.failedAt[s] = now
	history.succeeded = false
	m.lastFailure = now
}

// recordSuccess notes that a service has worked for an account. m.mu is held.
func (m *Monitor) recordSuccess(key accountKey, s *Server) {
	history := m.accounts.Get(key)
	if history == nil {
		return
	}
	delete(history.failedAt, s)
	history.succeeded = true
	if len(history.failedAt) == 0 {
		m.accounts.Remove(key)
	}
}

// isBroken reports whether an account has failed on several servers, and not worked since. m.mu is
// held.
func (m *Monitor) isBroken(key accountKey) bool {
	history := m.accounts.Get(key)
	return history != nil && !history.succeeded && len(history.failedAt) > 1
}

// anyService is the service in the key of an account whose failure was not judged.
const anyService Service = ""

// SetGuessed says whether the latest IMAP login for an account is a guesser's, who may provoke a
// failure. For guessedFor, the account's failed logins then do not count against a server.
func (m *Monitor) SetGuessed(upstream, account string, guessed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	key := accountKey{upstream, IMAP, account}
	if !guessed {
		m.guessed.Remove(key)
		return
	}
	*m.guessed.Limited(key, maxAccounts) = time.Now()
}

// isGuessed reports whether SetGuessed concerns a result. m.mu is held.
func (m *Monitor) isGuessed(key accountKey) bool {
	at := m.guessed.Get(key)
	return at != nil && time.Since(*at) < guessedFor
}

// Avoid makes FailedFor true for a while, without counting against the server. It is for logins that
// have failed before they reached the server, or for an unknown reason.
func (s *Server) Avoid(account string) {
	s.monitor.mu.Lock()
	defer s.monitor.mu.Unlock()
	s.monitor.recordFailure(accountKey{s.key.upstream, anyService, account}, s, time.Now())
}

// FailedFor reports whether this server has just failed for an account.
func (s *Server) FailedFor(account string) bool {
	m := s.monitor
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.accounts.Size() == 0 {
		return false
	}
	failedLately := func(service Service) bool {
		history := m.accounts.Get(accountKey{s.key.upstream, service, account})
		limit := avoidFor
		if history != nil && service == LMTP && !s.hasWorked(LMTP, account) {
			limit = forgetAfter // the MTA's next attempt shows whether another server does better
		}
		return history != nil && time.Since(history.failedAt[s]) < limit
	}
	return failedLately(anyService) || slices.ContainsFunc(services[:], failedLately)
}
