package grant

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/config"
)

const (
	heartbeat = 2 * time.Second
	// leaseTime is how long a node must see the same lease before it takes over. Nodes compare no
	// clocks, and the time does not run while the store is down.
	leaseTime = 10 * time.Second
	leasePoll = 100 * time.Millisecond
	// answerTimeout limits the wait for the answer to a refresh. It is long, because a provider that
	// stalls may still process the request, and would take a second one for a theft of the token.
	answerTimeout = 5 * time.Minute
	// savePause is the time between attempts to store the outcome of a refresh.
	savePause = time.Second
)

// A lease is the right to use a grant's refresh token. The zero value means that nobody has it.
type lease struct {
	Holder string `json:"holder"` // unique for each refresh
	Beats  int    `json:"beats"`  // grows while the holder is alive
}

// refreshGrant refreshes a grant, or waits until another node has done so. seen is the record that
// has refreshToken.
func (s *Service) refreshGrant(u *config.Upstream, seen *record, keys keyring, refreshToken string) error {
	p, err := s.providerOf(u)
	if err != nil {
		return err
	}
	holder := rand.Text()
	err = s.acquire(seen, holder)
	if errors.Is(err, errConflict) {
		return nil
	}
	if err != nil {
		return err
	}
	stopBeating := s.keepLease(seen, holder)
	defer stopBeating()

	ctx, cancel := context.WithTimeout(s.finishing, answerTimeout)
	defer cancel()
	answer, err := p.refresh(ctx, refreshToken, seen.Scope)
	now := time.Now().UTC()
	if err != nil {
		failure := failureOf(err, refreshToken, u.OAuth.ClientSecret)
		failure.User = seen.User
		failure.follow(seen.Failure, now)
		s.logChange(u, seen.User, seen.Failure, failure)
		return s.save(seen, failure, func(r *record) bool { return r.Lease.Holder == holder })
	}

	s.logChange(u, seen.User, seen.Failure, nil)
	box := keys.seal(seen.User, secrets{
		RefreshToken: cmp.Or(answer.RefreshToken, refreshToken), // some providers keep the old one
		AccessToken:  answer.AccessToken,
	})
	return s.save(seen, nil, func(r *record) bool {
		// The lease does not count here: even after a takeover, this may be the only valid token.
		if !r.Refreshed.Equal(seen.Refreshed) {
			return false
		}
		r.Secrets, r.Refreshed, r.Expiry = box, now, expiryOf(answer, now)
		return true
	})
}

// acquire gets the lease of a record. It returns errConflict if another refresh has ended since the
// record was read.
func (s *Service) acquire(seen *record, holder string) error {
	observed := seen.Lease
	var unchanged time.Duration
	for {
		if observed == (lease{}) || unchanged >= leaseTime {
			err := s.takeLease(seen, observed, holder)
			if !errors.Is(err, errConflict) {
				return err
			}
		}
		err := pause.Sleep(s.open, leasePoll)
		if err != nil {
			return err
		}
		r, err := s.read(s.open, seen.User)
		if err != nil {
			return err
		}
		if r == nil || r.ID != seen.ID || r.Attempts != seen.Attempts {
			return errConflict
		}
		unchanged += leasePoll
		if r.Lease != observed {
			observed, unchanged = r.Lease, 0
		}
	}
}

// takeLease replaces the observed lease, if nothing has changed.
func (s *Service) takeLease(seen *record, observed lease, holder string) error {
	err := s.update(s.finishing, seen, func(r *record) bool {
		if r.Attempts != seen.Attempts || r.Lease != observed {
			return false
		}
		r.Lease = lease{Holder: holder}
		return true
	})
	if err == nil && observed != (lease{}) {
		s.o.Log.Warn().Str("user", seen.User).
			Msg("a node has stopped during the refresh of an OAuth grant: trying the stored refresh token")
	}
	return err
}

// keepLease shows the other nodes that the holder is alive, until the result is called.
func (s *Service) keepLease(seen *record, holder string) (stop func()) {
	ctx, cancel := context.WithCancel(s.finishing)
	var beating sync.WaitGroup
	beating.Go(func() {
		for pause.Sleep(ctx, heartbeat) == nil {
			_ = s.update(ctx, seen, func(r *record) bool { // the next beat tries again
				r.Lease.Beats++
				return r.Lease.Holder == holder
			})
		}
	})
	return func() {
		cancel()
		beating.Wait()
	}
}

// save stores the outcome of a refresh, unless change returns false, and ends the lease. failure is
// nil after a success. While the store fails, save tries again: only this node has the new token.
func (s *Service) save(seen *record, failure *Failure, change func(*record) bool) error {
	for attempt := 1; ; attempt++ {
		ctx, cancel := context.WithTimeout(context.Background(), requestTimeout) // also the last one at Close
		err := s.update(ctx, seen, func(r *record) bool {
			if !change(r) {
				return false
			}
			r.Failure, r.Lease = failure, lease{}
			if stateOf(failure).NeedsSignIn() {
				r.Expiry = time.Time{} // a later failure of another kind must not bring the access token back
			}
			r.Attempts++
			return true
		})
		cancel()
		if err == nil || errors.Is(err, errConflict) {
			if stateOf(failure) != stateOf(seen.Failure) {
				pause.Wake(s.rescan)
			}
			return nil
		}
		if attempt == 1 && failure == nil {
			s.o.Log.Error().Err(err).Str("user", seen.User).
				Msg("a new OAuth refresh token cannot be stored yet: stopping this node now may lose the grant")
		}
		if pause.Sleep(s.finishing, savePause) != nil {
			return err
		}
	}
}

// logChange logs the outcome of a refresh if it differs from the previous one. Both may be nil.
func (s *Service) logChange(u *config.Upstream, user string, previous, next *Failure) {
	switch {
	case stateOf(previous) == stateOf(next):
	case next == nil:
		s.o.Log.Info().Str("upstream", u.Name).Str("user", user).Msg("the OAuth provider issues tokens again")
	default:
		s.o.Log.Warn().Err(next).Str("upstream", u.Name).Str("user", user).Str("remedy", next.Remedy()).
			Msg("the OAuth provider issues no token")
	}
}
