package clientstage

import (
	"errors"
	"net/netip"
	"slices"
	"time"
)

// This file keeps the slow logins of single users, and notes whether the node itself has delayed them.

const (
	// keptSlowLogins limits the slow logins of one user.
	keptSlowLogins = 5
	// slowLoginLife is how long a slow login is kept.
	slowLoginLife = time.Hour
	// minThrottleDelay leaves out the short delay after a mistyped password.
	minThrottleDelay = time.Second
)

// ThrottleRemedy is the remedy for logins that the node's throttle delays or refuses.
const ThrottleRemedy = "Starling throttles these logins, because of wrong passwords from the same address or for the same user. " +
	"If ADDRESS is a webmail server or a NAT gateway, add it to auth.throttle_exempt. " +
	`To lift a throttle now, run "imapd auth unlock".`

// A SlowLogin is a login with a valid password that took SlowAfter or longer.
type SlowLogin struct {
	User      string
	Protocol  string
	Address   netip.Addr
	Ended     time.Time
	Took      time.Duration
	Throttled bool // the node's throttle has delayed it
}

// isThrottled reports whether the node's throttle is about to delay an attempt. r.mu is not held.
func (r *Recorder) isThrottled(a Attempt) bool {
	return a.Stage == Login && r.ThrottleDelay != nil && r.ThrottleDelay(a.User, a.Address) >= minThrottleDelay
}

// blameThrottle returns the result of a slow or refused login that the throttle has delayed.
func blameThrottle(result Result) Result {
	result.Remedy = ThrottleRemedy
	if slow, ok := errors.AsType[slowError](result.Err); ok {
		slow.throttled = true
		result.Err = slow
	}
	return result
}

// addSlowLogin keeps a slow login. r.mu is held.
func (r *Recorder) addSlowLogin(login SlowLogin) {
	kept := r.slowLogins.Limited(login.User, maxClients)
	if len(*kept) == keptSlowLogins {
		*kept = slices.Delete(*kept, 0, 1)
	}
	*kept = append(*kept, login)
}

// SlowLogins returns the slow logins of the last hour, at most a few for each user, in any order.
func (r *Recorder) SlowLogins() (list []SlowLogin) {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, kept := range r.slowLogins.All() {
		for _, login := range *kept {
			if now.Sub(login.Ended) < slowLoginLife {
				list = append(list, login)
			}
		}
	}
	return list
}
