package scheduler

import (
	"maps"
	"time"

	"github.com/starling-mail/starling/internal/base/backoff"
)

const (
	// maxUserBackoff bounds the back-off that a backend can demand for one user.
	maxUserBackoff = 10 * time.Minute
	// maxTemporaryBackoff bounds the back-off after a temporary error. Its cause may be one message or
	// mailbox, while all others work.
	maxTemporaryBackoff = time.Second
)

// A Refusal is a backend's answer that asks a user to try again later.
type Refusal struct {
	User       string
	OfLogin    bool          // it delays only the user's logins, since anybody can cause it
	Throttled  bool          // the user sends too many requests; otherwise the error is temporary
	RetryAfter time.Duration // as the backend suggests; may be 0
}

type backoffKey struct {
	user    string
	ofLogin bool
}

// A userBackoff is a period in which no requests of a user are sent.
type userBackoff struct {
	until    time.Time
	duration time.Duration
}

// Refused begins a user's back-off. Each refusal in a row doubles it.
func (b *Backend) Refused(now time.Time, r Refusal) {
	if b.backoffs == nil {
		b.backoffs = map[backoffKey]userBackoff{}
	}
	maps.DeleteFunc(b.backoffs, func(_ backoffKey, old userBackoff) bool { return now.Sub(old.until) > b.limits.BackoffMax })
	key := backoffKey{r.User, r.OfLogin}
	before := b.backoffs[key]
	if now.Before(before.until) {
		return // r answers a request that was sent before the back-off began
	}
	longest := b.limits.BackoffMax
	if !r.Throttled {
		longest = min(longest, maxTemporaryBackoff)
	}
	d := backoff.Next(b.limits.BackoffMin, longest, before.duration)
	d = min(max(d, r.RetryAfter), maxUserBackoff)
	b.backoffs[key] = userBackoff{until: now.Add(d), duration: d}
}

// CommandsFrom returns the end of the back-off for a user's commands. It may be zero.
func (b *Backend) CommandsFrom(user string) time.Time {
	return b.backoffs[backoffKey{user: user}].until
}

// LoginsFrom returns the end of the back-off for a user's logins. It may be zero.
func (b *Backend) LoginsFrom(user string) time.Time {
	return latest(b.CommandsFrom(user), b.backoffs[backoffKey{user: user, ofLogin: true}].until)
}
