package connpool

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/frontend/admission"
	"github.com/starling-mail/starling/internal/proxy/connpool/scheduler"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/refusal"
	"github.com/starling-mail/starling/mailbox"
)

// A policy gives a scheduler.Backend its lock and its clock.
type policy struct {
	mu      sync.Mutex
	backend scheduler.Backend
	waiting map[*scheduler.Login]chan struct{} // each is closed at the verdict
	timer   *time.Timer                        // for the backend's deadline; may be nil
}

var (
	errDown = errors.New("backend is down, backing off")
	errBusy = errors.New("too many logins at once for upstream.login_interval")
)

// decide calls f with the state of the backend, and wakes the logins that get their verdicts afterwards. f
// may be nil.
func (s *Server) decide(f func(b *scheduler.Backend, now time.Time)) {
	p := &s.policy
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	p.backend.SetLimits(&s.derivedLimits().backend)
	if f != nil {
		f(&p.backend, now)
	}
	decided, deadline := p.backend.Plan(now)
	for _, l := range decided {
		close(p.waiting[l])
		delete(p.waiting, l)
	}
	switch {
	case deadline.IsZero():
	case p.timer == nil:
		p.timer = time.AfterFunc(deadline.Sub(now), func() { s.decide(nil) })
	default:
		p.timer.Reset(deadline.Sub(now))
	}
}

// consult returns the answer to a question that changes nothing.
func consult[T any](s *Server, question func(*scheduler.Backend) T) T {
	s.policy.mu.Lock()
	defer s.policy.mu.Unlock()
	return question(&s.policy.backend)
}

// awaitTurn applies the user's back-offs and the limits of logins. Without an error, the caller must call
// finishLogin.
func (s *Server) awaitTurn(ctx context.Context, at *attempt) (*scheduler.Login, error) {
	from := consult(s, func(b *scheduler.Backend) time.Time { return b.LoginsFrom(at.account) })
	if err := s.awaitBackoff(ctx, from); err != nil {
		return nil, err
	}

	l := new(scheduler.Login)
	if err := s.awaitVerdict(ctx, at, l); err != nil {
		s.finishLogin(l, scheduler.Inconclusive, nil)
		return nil, err
	}
	switch l.Verdict {
	case scheduler.BackendDown:
		return nil, unavailable(s.backoffError())
	case scheduler.TooManyLogins:
		return nil, unavailable(errBusy)
	}
	return l, nil
}

// awaitVerdict keeps l queued with the priority of at, which may rise.
func (s *Server) awaitVerdict(ctx context.Context, at *attempt, l *scheduler.Login) error {
	at.queue.enter()
	defer at.queue.leave()
	arrived := time.Now()
	decided := make(chan struct{})
	hurry, hint := at.hurry, at.hint
	s.enqueue(l, at.priority(), decided)
	for !isClosed(decided) {
		select {
		case <-hurry:
			hurry = nil
		case <-hint:
			hint = nil
		case <-admission.NextCheck(ctx, arrived):
		case <-decided:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if admission.ClientLeft(ctx, arrived) {
			return unavailable(admission.ErrLeft)
		}
		if priority := at.priority(); priority != l.Priority {
			s.enqueue(l, priority, decided)
		}
	}
	return context.Cause(ctx)
}

// RateLimited returns the number of logins that wait because of Options.LoginInterval.
func (s *Server) RateLimited() int { return consult(s, (*scheduler.Backend).RateLimited) }

// enqueue queues l with this priority, unless it has its verdict. decided is closed when it gets one.
func (s *Server) enqueue(l *scheduler.Login, priority scheduler.Priority, decided chan struct{}) {
	s.decide(func(b *scheduler.Backend, now time.Time) {
		if l.Verdict != scheduler.Queued {
			return
		}
		s.policy.waiting[l] = decided
		b.Enqueue(now, l, priority)
		if l.Verdict != scheduler.Queued {
			close(decided)
			delete(s.policy.waiting, l)
		}
	})
}

// finishLogin ends l, and logs if the server has just gone down, because of err, or has come back.
func (s *Server) finishLogin(l *scheduler.Login, outcome scheduler.Outcome, err error) {
	turned := false
	s.decide(func(b *scheduler.Backend, now time.Time) {
		delete(s.policy.waiting, l)
		turned = b.Finish(now, l, outcome)
	})
	switch {
	case turned && outcome == scheduler.Reached:
		s.o.Log.Info().Msg("backend is reached again")
	case turned:
		s.o.Log.Warn().Err(err).Msg("backend cannot be reached")
	}
}

// outcomeOf returns what the result of an attempt says about the server.
func outcomeOf(err error, serversFault bool) scheduler.Outcome {
	_, answered := errors.AsType[*imapclient.StatusError](err)
	switch {
	case err == nil, answered: // one user's wrong password must not prolong the outage for all
		return scheduler.Reached
	case serversFault:
		return scheduler.NotReached
	}
	return scheduler.Inconclusive
}

// noteRefusal begins the back-off of r.User if e means throttling or a temporary problem.
func (s *Server) noteRefusal(r scheduler.Refusal, e *imapclient.StatusError) {
	verdict := imapclient.VerdictOf(e)
	r.Throttled = verdict.Reason == refusal.Throttled
	r.RetryAfter = verdict.RetryAfter
	if r.Throttled || verdict.Reason == refusal.Temporary && verdict.Temporary {
		s.decide(func(b *scheduler.Backend, now time.Time) { b.Refused(now, r) })
	}
}

// awaitBackoff waits for the end of a user's back-off. If that takes longer than Options.LoginWait, it
// immediately returns an error of kind Limit.
func (s *Server) awaitBackoff(ctx context.Context, end time.Time) error {
	left := time.Until(end)
	switch {
	case left <= 0:
		return nil
	case left > s.o.Current().LoginWait:
		const text = "the mail server wants fewer requests, try again later"
		return &mailbox.Error{Kind: mailbox.Limit, Op: "ask backend", Text: text, Err: ErrThrottled}
	}
	return pause.Sleep(ctx, left+rand.N(left/4+1)) // spread the requests
}

// ErrThrottled is the cause of an error if a request was not sent, because the server has asked for a pause.
var ErrThrottled = errors.New("server wants fewer requests from this user")
