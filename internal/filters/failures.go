package filters

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/internal/base/lru"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/sieve"
	"github.com/starling-mail/starling/mailbox"
)

// An account has at most one entry with a Failure.
const (
	failureKind = "sieve-failure"
	failureKey  = "last"
)

const (
	// failureInterval is the shortest time between two writes of one node for the same scripts.
	failureInterval = time.Hour
	// failureLife is how long the Failure of a user's script is shown. A mail without one proves no repair.
	failureLife     = 7 * 24 * time.Hour
	siteFailureLife = time.Hour
	// maxRemembered limits the accounts for which a node knows the time of its last write.
	maxRemembered = 10_000
)

// A Fault is the reason why a script has kept a mail.
type Fault struct {
	Source sieve.Source
	Script string
	Err    error
}

func (f Fault) Error() string { return fmt.Sprintf("script %q: %v", f.Script, f.Err) }

// A Failure is a Fault at a delivery.
type Failure struct {
	Text string    `json:"text"` // it may contain text from the mail
	At   time.Time `json:"at"`
}

// A failureEntry is the stored form of a Failure.
type failureEntry struct {
	Failure
	Digest string `json:"digest"` // of the scripts that have failed, in hex
}

// parseFailure returns the entry with this value, and whether it is readable and recent.
func parseFailure(value []byte) (entry failureEntry, isRecent bool) {
	err := json.Unmarshal(value, &entry)
	return entry, err == nil && time.Since(entry.At) < failureLife
}

// A failureLog has what a node remembers of failures.
type failureLog struct {
	ofUsers, ofSite atomic.Uint64
	lastOfSite      atomic.Pointer[Failure]

	mu      sync.Mutex
	written lru.Map[failedScripts, time.Time]
}

type failedScripts struct {
	account mailbox.AccountID
	digest  mailstore.FilterDigest
}

// claimWrite reports whether a failure is to be written now. A write that fails is not repeated earlier.
func (l *failureLog) claimWrite(key failedScripts) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	at := l.written.Limited(key, maxRemembered)
	if time.Since(*at) < failureInterval {
		return false
	}
	*at = time.Now()
	return true
}

// RecordFault counts the fault of a delivery, and records it for the operator and the user.
func (r *Runner) RecordFault(ctx context.Context, to mailstore.Recipient, f Fault) error {
	failure := Failure{Text: f.Error(), At: time.Now().Truncate(time.Second)}
	if f.Source == sieve.SiteRules {
		r.failures.ofSite.Add(1)
		r.failures.lastOfSite.Store(&failure)
		return nil
	}
	r.failures.ofUsers.Add(1)
	if !r.failures.claimWrite(failedScripts{to.User.Account, to.Filter}) {
		return nil
	}
	value, err := json.Marshal(failureEntry{Failure: failure, Digest: hex.EncodeToString(to.Filter[:])})
	if err != nil {
		return err
	}
	return changeFailure(ctx, r.store, to.User.Account, func([]byte) []byte { return value })
}

func changeFailure(ctx context.Context, store mailstore.Entries, account mailbox.AccountID, next func(old []byte) []byte) error {
	return store.ChangeEntry(ctx, failureKind, account, failureKey, func(old []byte) ([]byte, []mailbox.Event, error) {
		return next(old), nil, nil
	})
}

// forgetFailure removes the Failure of an account, if it has one.
func forgetFailure(ctx context.Context, store EntryStore, account mailbox.AccountID) error {
	value, err := store.EntryValue(ctx, failureKind, account, failureKey)
	if err != nil || value == nil {
		return err
	}
	return changeFailure(ctx, store, account, func([]byte) []byte { return nil })
}

// FaultCounts returns how often users' scripts and the site's rules have failed at deliveries on this node.
func (r *Runner) FaultCounts() (ofUsers, ofSite uint64) {
	return r.failures.ofUsers.Load(), r.failures.ofSite.Load()
}

// SiteFailure returns a recent failure of the site's present rules on this node, or nil.
func (r *Runner) SiteFailure() *Failure {
	f := r.failures.lastOfSite.Load()
	if f == nil || time.Since(f.At) > siteFailureLife {
		return nil
	}
	return f
}

// FailingAccounts returns up to limit accounts whose scripts have recently failed on any node. Some may be removed.
func (r *Runner) FailingAccounts(ctx context.Context, limit int) ([]mailbox.AccountID, error) {
	var accounts []mailbox.AccountID
	for entry, err := range r.store.EachEntry(ctx, failureKind) {
		if err != nil {
			return nil, err
		}
		if _, isRecent := parseFailure(entry.Value); isRecent {
			accounts = append(accounts, entry.Account)
		}
		if len(accounts) == limit {
			break
		}
	}
	return accounts, nil
}

// PruneFailures removes the failures that are no longer shown, also those of removed accounts.
func (r *Runner) PruneFailures(ctx context.Context) error {
	keepRecent := func(value []byte) []byte {
		if _, isRecent := parseFailure(value); isRecent {
			return value
		}
		return nil
	}
	for entry, err := range r.store.EachEntry(ctx, failureKind) {
		if err == nil && keepRecent(entry.Value) == nil {
			err = changeFailure(ctx, r.store, entry.Account, keepRecent)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// LastFailure returns a recent failure of these scripts of an account, or nil.
func (s Scripts) LastFailure(ctx context.Context, store mailstore.EntryReader, account mailbox.AccountID) (*Failure, error) {
	value, err := store.EntryValue(ctx, failureKind, account, failureKey)
	entry, isRecent := parseFailure(value)
	digest := s.digest()
	if !isRecent || entry.Digest != hex.EncodeToString(digest[:]) {
		return nil, err
	}
	return &entry.Failure, nil
}
