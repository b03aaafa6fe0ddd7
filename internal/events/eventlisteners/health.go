package eventlisteners

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/status"
)

const (
	// hangsAfter is the duration of a call from which the status reports it.
	hangsAfter = 15 * time.Second
	// minFailures is the number of failed calls in a row from which the status reports them.
	minFailures = 3
	// faultWindow is how long the status reports an overflow, or failures without a further call.
	faultWindow = 10 * time.Minute
)

// health has the recent faults of a listener.
type health struct {
	calls      []time.Time // the beginnings of the running calls, the oldest first
	failures   int         // since Handle last succeeded
	lastError  string
	failed     time.Time
	overflowed time.Time
}

func (h *health) begin() time.Time {
	now := time.Now()
	h.calls = append(h.calls, now)
	return now
}

func (h *health) end(began time.Time) {
	i := slices.IndexFunc(h.calls, began.Equal)
	h.calls = slices.Delete(h.calls, i, i+1)
}

func (h *health) fail(err error) {
	h.failures++
	h.failed = time.Now()
	h.lastError, _, _ = strings.Cut(err.Error(), "\n") // without the stack of a panic
}

// fault returns words that continue "The listener", and their cause. Both are empty if all is well.
func (h *health) fault() (text, cause string) {
	switch {
	case len(h.calls) > 0 && time.Since(h.calls[0]) >= hangsAfter:
		return "hangs", "a call has not returned for " + status.Span(time.Since(h.calls[0]))
	case h.failures >= minFailures && time.Since(h.failed) < faultWindow:
		return "keeps failing", fmt.Sprintf("%.200s", h.lastError)
	case time.Since(h.overflowed) < faultWindow:
		return "is too slow", "its queue has overflowed (eventbus.queue_limit)"
	}
	return "", ""
}

// Reported names the faulty listeners in the status, each name once. It also forgets the listeners whose
// registrations are closed.
func (s *Set) Problems() (list []status.ReportedProblem) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.listeners = slices.DeleteFunc(s.listeners, func(l *listener) bool { return l.registration.Closed() && !l.isBusy() })
	named := make(map[string]bool)
	for _, l := range s.listeners {
		name := l.program.Name
		text, cause := l.health.fault()
		if text == "" || named[name] {
			continue
		}
		named[name] = true
		list = append(list, status.ReportedProblem{
			Kind:    status.ListenerFailing,
			Subject: name,
			Text:    fmt.Sprintf("The event listener %q %s.", name, text),
			Cause:   cause,
		})
	}
	return list
}
