package health

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/backoff"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
)

const (
	// minAccounts is the number of accounts that must fail in a row before the server is blamed.
	minAccounts = 3
	// maxFailures limits the accounts that a breaker remembers.
	maxFailures = 100
	// retryTime is how long a failure does not count yet. Meanwhile the login is repeated on another
	// server, and the other nodes say what they know of the account and the server.
	retryTime = 5 * time.Second
	// A breaker stays open for firstOpen, and twice as long after each failed trial.
	firstOpen = 15 * time.Second
	maxOpen   = 2 * time.Minute
	// forgetAfter is the age at which a failure says nothing about the present.
	forgetAfter = clientstage.OutageLife
)

// A breaker is the circuit breaker for the logins, commands or deliveries of one service.
//
// It is closed until the handshakes have failed, or minAccounts accounts whose failures are
// decisive. It is then open until openUntil, and afterwards half-open: traffic returns, and one such
// failure opens it again. Any success closes it. The zero value is closed.
type breaker struct {
	failures   map[string]failure // by account, since the last success
	handshakes int                // that have failed since the last success
	handshake  Outcome            // of the last of them
	err        error              // of the last failure
	last       time.Time          // its time
	trips      int                // how often it has opened since the last success
	openUntil  time.Time
}

// A failure sums up the failures of one account.
type failure struct {
	first, last time.Time
	Result           // of the last one
	elsewhere   bool // on another node
}

// A weight says how much a failure tells about the server.
type weight uint8

const (
	weightless weight = iota // the account has never worked, or a callout decides
	reportable               // operators are told, but another server would do no better
	decisive                 // a pool prefers its other servers
)

// A scale returns the weight of an account's failure.
type scale func(account string, f failure) weight

// fail records the failure of an account.
func (b *breaker) fail(now time.Time, account string, r Result, weigh scale) {
	b.note(now, r.Err)
	f, known := b.failures[account]
	if !known || f.elsewhere {
		f = failure{first: now}
	}
	f.last = now
	f.Result = r
	if !known && len(b.failures) >= maxFailures { // spam must not crowd out the users
		maps.DeleteFunc(b.failures, func(other string, old failure) bool { return weigh(other, old) == weightless })
	}
	if b.failures == nil {
		b.failures = map[string]failure{}
	}
	if known || len(b.failures) < maxFailures {
		b.failures[account] = f
	}
	if b.trips > 0 && weigh(account, f) == decisive {
		b.open(now)
	}
}

// note records the time and the cause of any failure.
func (b *breaker) note(now time.Time, err error) {
	b.expire(now)
	b.err = err
	b.last = now
}

// expire forgets old failures. Without any, the breaker is closed.
func (b *breaker) expire(now time.Time) {
	maps.DeleteFunc(b.failures, func(_ string, f failure) bool { return now.Sub(f.last) > forgetAfter })
	if now.Sub(b.last) > forgetAfter {
		*b = breaker{}
	}
}

// forgetBefore is for a success that another node has had at a time.
func (b *breaker) forgetBefore(success time.Time) {
	maps.DeleteFunc(b.failures, func(_ string, f failure) bool { return f.last.Before(success) })
	if b.last.Before(success) && b.handshakes == 0 { // these may be faults of this node
		*b = breaker{}
	}
}

// addElsewhere adds the failure of an account on another node.
func (b *breaker) addElsewhere(account string, at time.Time, outcome Outcome) {
	_, known := b.failures[account]
	if known || len(b.failures) == 0 || len(b.failures) >= maxFailures { // alone, they are that node's matter
		return
	}
	b.failures[account] = failure{first: at, last: at, Outcome: outcome, elsewhere: true}
}

// forgetElsewhereBefore is for a success that another node has had at a time.
func (b *breaker) forgetElsewhereBefore(success time.Time) {
	maps.DeleteFunc(b.failures, func(_ string, f failure) bool { return f.elsewhere && f.last.Before(success) })
}

// update opens a closed breaker if enough failures are decisive.
func (b *breaker) update(now time.Time, weigh scale) {
	b.expire(now)
	if b.trips > 0 {
		return
	}
	counts := func(account string, f failure) bool {
		return now.Sub(f.first) >= retryTime && weigh(account, f) == decisive
	}
	if b.mailboxes(counts) >= minAccounts {
		b.open(now)
	}
}

// mailboxes counts the failures that match. Names that differ only in their domains count once, since
// a server may ignore the domain.
func (b *breaker) mailboxes(match func(account string, f failure) bool) int {
	localParts := map[string]bool{}
	for account, f := range b.failures {
		if match(account, f) {
			localPart, _, _ := strings.Cut(account, "@")
			localParts[localPart] = true
		}
	}
	return len(localParts)
}

// accounts returns the accounts that have failed after a time, sorted.
func (b *breaker) accounts(after time.Time) (list []string) {
	for account, f := range b.failures {
		if f.last.After(after) {
			list = append(list, account)
		}
	}
	slices.Sort(list)
	return list
}

// open opens the breaker, unless it is open.
func (b *breaker) open(now time.Time) {
	if b.isOpen(now) {
		return
	}
	b.trips++
	b.openUntil = now.Add(backoff.Delay(firstOpen, maxOpen, b.trips))
}

func (b *breaker) isOpen(now time.Time) bool { return now.Before(b.openUntil) }

// hasProblem reports whether operators should know of the failures, even if they move no user.
func (b *breaker) hasProblem(weigh scale) bool {
	counts := func(account string, f failure) bool { return weigh(account, f) >= reportable }
	return b.trips > 0 || b.mailboxes(counts) >= minAccounts
}

// has reports whether the last failure of the handshake, or of any account, had an outcome.
func (b *breaker) has(outcome Outcome) bool {
	return b.handshake == outcome || b.mailboxes(func(_ string, f failure) bool { return f.Outcome == outcome }) > 0
}

// mayBeFull reports whether a lack of room can explain the failures. Errors of a few or of broken
// accounts do not contradict this: they must not cost a full server its sessions.
func (b *breaker) mayBeFull(weigh scale) bool {
	failed := b.mailboxes(func(account string, f failure) bool {
		return !f.Outcome.mayMeanFull() && weigh(account, f) == decisive
	})
	return (b.has(Busy) || b.has(Unexplained)) && failed < minAccounts
}
