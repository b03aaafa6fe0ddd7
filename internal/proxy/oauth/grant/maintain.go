package grant

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/mailbox"
)

const (
	// scanInterval is the time between two readings of all grants, unless an event comes.
	scanInterval = 30 * time.Second
	// scanPause is the least time between two readings.
	scanPause = 250 * time.Millisecond
	// keepAlive is the age at which an unused grant is refreshed. Providers end grants after some
	// months without use, and the administrator learns of a revocation before the next client does.
	keepAlive = 24 * time.Hour
	// loginTime is longer than any login takes after it has got its token.
	loginTime = 2 * time.Minute
	// refusalLife is how long a problem is reported that only another login could test again.
	refusalLife = 15 * time.Minute
)

// Hooks tell the server about grants that end and begin. They are called one at a time.
type Hooks struct {
	// Ended must end the clients of a user, for the given reason. It may be called again.
	Ended func(user string, why *mailbox.Error)
	// Restored means that a user may have access again.
	Restored func()
}

// Start begins the work in the background.
func (s *Service) Start(h Hooks) {
	s.background.Go(func() {
		for {
			s.scan(h)
			_ = pause.Sleep(s.open, scanPause)
			select {
			case <-s.rescan:
			case <-time.After(scanInterval):
			case <-s.open.Done():
				return
			}
		}
	})
	s.background.Go(func() {
		for range pause.Ticks(s.open, scanInterval) {
			s.refreshApplications()
			s.refreshUnused()
		}
	})
}

// OnEvents must get the events of all accounts. It returns immediately.
func (s *Service) OnEvents(events []mailbox.Event) {
	for i := range events {
		e := &events[i]
		if e.Kind == mailbox.EventCredentialsChanged && e.Account == accountOf(e.Name) {
			s.Rescan()
		}
	}
}

// Rescan reads the grants again soon. Call it when events may have been lost.
func (s *Service) Rescan() { pause.Wake(s.rescan) }

// configured reports whether a backend has login = "oauth".
func (s *Service) configured() bool {
	return slices.ContainsFunc(s.o.Config().Upstreams, func(u config.Upstream) bool { return u.Login == config.LoginOAuth })
}

// scan reads all grants, and ends the clients that have lost theirs.
func (s *Service) scan(h Hooks) {
	s.mu.Lock()
	inUse := maps.Clone(s.inUse) // first: later logins may have grants that this scan does not see
	previous := s.scanned
	s.mu.Unlock()
	if !s.configured() && len(previous) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(s.open, scanInterval)
	defer cancel()
	all, err := s.readAll(ctx)
	if err != nil {
		return // the store reports its own outages
	}
	now := s.describe(all)
	s.mu.Lock()
	s.scanned = now
	maps.DeleteFunc(s.refusals, func(l login, f *Failure) bool {
		before, hadGrant := previous[l.user]
		signedIn := hadGrant && before.id != now[l.user].id
		return signedIn || time.Since(f.RetryAt) > refusalLife
	})
	maps.DeleteFunc(s.replacements, func(_ subject, r replacement) bool { return r.pauseOver() })
	maps.DeleteFunc(s.accepted, func(_ login, at time.Time) bool { return time.Since(at) >= serverPause })
	s.mu.Unlock()

	for user, last := range inUse {
		failure := s.endOf(user, now[user])
		if failure != nil {
			s.forget(user, last)
			h.Ended(user, failure.forClient())
		}
	}
	for user, st := range now {
		if st.State == OK && previous[user].State != OK {
			h.Restored()
			return
		}
	}
}

// noticeKey brings the reported problems up to date if a login finds that the key file has changed.
func (s *Service) noticeKey(user string, readable bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	wasReadable := s.scanned[user].State != NoKey
	if readable != wasReadable {
		s.Rescan()
	}
}

// endOf returns the reason why a user's clients must end, or nil. st is zero without a grant.
func (s *Service) endOf(user string, st Status) *Failure {
	u := s.upstreamOf(user)
	switch {
	case u == nil || u.OAuth.Application:
		return nil
	case st.User == "":
		return &Failure{State: Missing, User: user}
	case st.State.NeedsSignIn():
		return st.failure
	}
	return nil
}

// forget drops the last token of a user without a grant. The user stays listed while a login that
// has got this token may still be in progress.
func (s *Service) forget(user string, last use) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.inUse[user] != last:
	case time.Since(last.at) > loginTime:
		delete(s.inUse, user)
	default:
		s.inUse[user] = use{at: last.at}
	}
}

// refreshApplications tests the applications' credentials without a client: at the start, after a
// failure, and when the token is due. It forgets tokens that nobody needs.
func (s *Service) refreshApplications() {
	c := s.o.Config()
	for i := range c.Upstreams {
		u := &c.Upstreams[i]
		if u.Login != config.LoginOAuth || !u.OAuth.Application || u.OAuth.ServiceAccountFile != "" {
			continue
		}
		t := s.loadApplication(u, "")
		if t.due("") {
			<-s.join(t).done
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.applications, func(_ subject, t tokenState) bool {
		reported := t.failure != nil && time.Since(t.failure.RetryAt) < refusalLife
		return !reported && time.Now().After(t.expiry)
	})
}

// refreshUnused refreshes the grants that are old or have failed for a reason that may have passed.
// It also moves grants to the first key.
func (s *Service) refreshUnused() {
	if !s.configured() {
		return
	}
	all, err := s.readAll(s.open)
	if err != nil {
		return
	}
	keys, err := s.keys()
	if err != nil {
		return // Problems reports it
	}
	down := make(map[string]bool) // by backend
	for _, r := range all {
		if !r.hasSecrets() {
			continue
		}
		s.reseal(r, keys)
		u := s.upstreamOf(r.User)
		wanted := r.Failure != nil || time.Since(r.Refreshed) >= keepAlive
		if !wanted || stateOf(r.Failure).NeedsSignIn() || u == nil || u.OAuth.Application || down[u.Name] {
			continue
		}
		t, err := s.loadGrant(s.open, u, r.User)
		if err == nil && t.due("") {
			t, _ = s.renew(s.open, r.User, t, "") // the next round tries again
		}
		down[u.Name] = stateOf(t.failure) == Unreachable
	}
}

// reseal encrypts a grant with the first key, if it has another one.
func (s *Service) reseal(seen *record, keys keyring) {
	_, err := keys.open(seen.User, seen.Secrets)
	if err != nil || seen.Secrets.Key == keys[0].id {
		return
	}
	_ = s.update(s.open, seen, func(r *record) bool { // the next round tries again
		plain, err := keys.open(r.User, r.Secrets)
		r.Secrets = keys.seal(r.User, plain)
		return err == nil
	})
}
