package callout

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"
)

const (
	// maxRefusals ends a callout. Of these, connectedPlaces are kept for connected users.
	maxRefusals     = 10
	connectedPlaces = 3
	// maxGuesses limits the users who are tried although they may be on other servers.
	maxGuesses = 2 * maxRefusals
)

// The errors of Callout.Offer that are no refusals.
var (
	// ErrNotOffered says nothing about the server. For example, the recipient is on another one.
	ErrNotOffered = errors.New("the recipient could not be offered")
	// ErrNoGreeting ends a callout. Probes judge a server that does not greet.
	ErrNoGreeting = errors.New("the server does not greet")
	// ErrTimeout ends a callout without a result. A server whose storage pauses may refuse removed users at
	// once, and be slow for all others.
	ErrTimeout = errors.New("the server has not replied in time")
)

// A Callout asks whether a server accepts any recipient who has received mail before.
type Callout struct {
	Candidates []Candidate // the best first
	// Storage has the server, and those that share its storage. It is empty for ThisNode.
	Storage []string
	// IsRouted predicts, without a request, whether a recipient's mail would go to the server now.
	IsRouted func(Candidate) bool
	// Connected returns the users who are connected to the server, in random order.
	Connected func() []string
	// Offer returns nil if the server knows a recipient, and otherwise its refusal, ErrNotOffered,
	// ErrNoGreeting or ErrTimeout.
	Offer func(name string) error
}

// Run offers users until the server accepts one or has refused enough.
func (c Callout) Run(ctx context.Context) Result {
	r := run{Callout: c, began: time.Now(), tried: make(map[string]bool)}
	r.offerAll(ctx, c.recipients, maxRefusals-connectedPlaces, true)
	r.offerAll(ctx, c.connectedUsers, maxRefusals, false) // they may never get mail
	r.offerAll(ctx, c.recipients, maxRefusals, true)
	if ctx.Err() != nil {
		return Result{}
	}
	return r.result
}

// recipients yields the candidates who are routed to the server, and then a few others: another node or a
// lookup may have put them there.
func (c Callout) recipients(yield func(Candidate) bool) {
	var guesses []Candidate
	for _, candidate := range c.Candidates {
		if c.IsRouted(candidate) {
			if !yield(candidate) {
				return
			}
		} else if len(guesses) < maxGuesses {
			guesses = append(guesses, candidate)
		}
	}
	slices.Values(guesses)(yield)
}

func (c Callout) connectedUsers(yield func(Candidate) bool) {
	names := c.Connected()
	for _, name := range names[:min(len(names), maxGuesses)] {
		if !yield(Candidate{Name: name}) {
			return
		}
	}
}

// A run is a callout in progress.
type run struct {
	Callout
	began    time.Time
	tried    map[string]bool
	refusals int
	ended    bool
	result   Result
}

// offerAll offers the users who are new, until the callout has had limit refusals.
func (r *run) offerAll(ctx context.Context, users iter.Seq[Candidate], limit int, haveHadMail bool) {
	if r.ended || r.refusals >= limit {
		return
	}
	for c := range users {
		if !r.tried[c.Name] {
			r.offer(c, haveHadMail)
		}
		if r.ended || r.refusals >= limit || ctx.Err() != nil {
			return
		}
	}
}

// offer offers one user. A refusal counts against the server only if the user has had mail.
func (r *run) offer(c Candidate, hasHadMail bool) {
	r.tried[c.Name] = true
	err := r.Offer(c.Name)
	switch {
	case err == nil:
		r.result = Result{Accepted: true}
		r.ended = true
	case errors.Is(err, ErrNoGreeting), errors.Is(err, ErrTimeout):
		r.result = Result{}
		r.ended = true
	case errors.Is(err, ErrNotOffered):
		r.ended = time.Since(r.began) >= maxWait // a lookup may time out for thousands of candidates
	case hasHadMail:
		r.refusals++
		r.result.Refused = append(r.result.Refused, c.Name)
		r.result.Err = err
		if slices.Contains(r.Storage, c.Server) {
			r.result.Missing = append(r.result.Missing, c.Name)
		}
	default:
		r.refusals++
	}
}
