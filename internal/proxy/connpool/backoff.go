package connpool

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/backoff"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/proxy/connpool/scheduler"
	"github.com/starling-mail/starling/internal/proxy/refusal"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// maxUserBackoff bounds the back-off that a server can demand for one user.
const maxUserBackoff = 10 * time.Minute

// errThrottled is the cause when a request is refused during a back-off.
var errThrottled = errors.New("server wants fewer requests from this user")

// userBackoffs holds the back-offs of users, by their names on the server. Each refusal in a row
// doubles the time until the next request.
type userBackoffs struct {
	o     *Options
	mu    sync.Mutex
	users map[string]userBackoff
}

// A userBackoff is a period in which no requests of a user are sent.
type userBackoff struct {
	until    time.Time
	duration time.Duration
}

// refused begins or extends the user's back-off if e means throttling or a temporary problem.
func (r *userBackoffs) refused(name string, e *conn.StatusError) {
	most := r.o.Current().BackoffMax
	verdict := conn.VerdictOf(e)
	switch {
	case verdict.Reason == refusal.Throttled:
	case verdict.Reason == refusal.Temporary && verdict.Temporary:
		most = min(most, 2*scheduler.Slow) // the cause may be one message or mailbox, while all others work
	default:
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(r.users, func(_ string, b userBackoff) bool { return now.Sub(b.until) > r.o.Current().BackoffMax })
	before := r.users[name]
	if now.Before(before.until) {
		return // e answers a request that was sent before the back-off began
	}
	d := backoff.Next(r.o.Current().BackoffMin, most, before.duration)
	d = min(max(d, verdict.RetryAfter), maxUserBackoff)
	r.users[name] = userBackoff{until: now.Add(d), duration: d}
}

// wait waits for the end of a user's back-off. If that takes longer than Options.LoginWait, it
// immediately returns an error of kind Limit.
func (r *userBackoffs) wait(ctx context.Context, name string) error {
	r.mu.Lock()
	left := time.Until(r.users[name].until)
	r.mu.Unlock()
	switch {
	case left <= 0:
		return nil
	case left > r.o.Current().LoginWait:
		const text = "the mail server wants fewer requests, try again later"
		return &mailbox.Error{Kind: mailbox.Limit, Op: "ask backend", Text: text, Err: errThrottled}
	}
	return pause.Sleep(ctx, left+rand.N(left/4+1)) // spread the requests
}
