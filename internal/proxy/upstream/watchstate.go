package upstream

import (
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool/scheduler"
)

// A WatchMethod is the means by which a node learns of the changes of a mailbox.
type WatchMethod string

// The methods of watching.
const (
	WatchNotify WatchMethod = "notify"
	WatchIdle   WatchMethod = "idle"
	WatchPoll   WatchMethod = "poll"
)

// A WatchState says how this node watches a mailbox.
type WatchState struct {
	Mailbox string
	Method  WatchMethod
	// Limited is set if the mailbox is polled only because too few connections are allowed.
	Limited bool
	// Failing is set if the last attempt to read the mailbox has failed. Method then has no effect.
	Failing bool
	// Reported is when Method last showed a change; zero if it has not.
	Reported time.Time
}

func (a *accountWatcher) states() []ExplainedWatch {
	a.mu.Lock()
	defer a.mu.Unlock()
	var states []ExplainedWatch
	hasWatcher := map[string]bool{}
	for _, m := range a.members {
		if m.stopping.Err() == nil {
			hasWatcher[m.name] = true
			states = append(states, a.stateOf(m))
		}
	}
	for name, known := range a.mailboxes {
		if hasWatcher[name] || !a.interested(name) {
			continue
		}
		state := ExplainedWatch{Mailbox: name, Method: WatchNotify, Reported: known.reported}
		if !a.notifyCovers(name, false) {
			state.Method, state.Reason = WatchPoll, "it is watched for new mail only, without a client"
			state.Interval, state.MaxInterval = a.interval, a.o.Current().PollMax
		}
		states = append(states, state)
	}
	return states
}

// stateOf returns the state of a watcher. mu is held.
func (a *accountWatcher) stateOf(m *member) ExplainedWatch {
	state := ExplainedWatch{Mailbox: m.name, Method: WatchPoll, Failing: m.failing.Load(), Reported: m.reported}
	connected := !a.polls(m)
	switch {
	case state.Failing && (m.obstacle == scheduler.Connecting || m.obstacle == scheduler.Unreachable):
		state.Reason = "the node is reconnecting, as fast as the backend and upstream.login_interval allow"
		return state
	case state.Failing:
		state.Reason = "the mailbox cannot be read on the backend; the log has the error"
		return state
	case connected && m.inIdle.Load():
		state.Method = WatchIdle
		return state
	case !connected && a.notifyCovers(m.name, m.hidden):
		state.Method = WatchNotify
		return state
	case a.o.NoIdle:
		state.Reason = "upstream.idle is false"
	case !a.idles:
		state.Reason = "the backend has no IDLE"
	case connected:
		state.Reason = "the backend has refused IDLE, or has not reported a change in it"
	default:
		state.Reason, state.RetryAt = m.obstacle.String(), m.retryAt
		state.Limited = isLimit(m.obstacle)
	}
	state.MaxInterval = a.o.Current().PollMax
	if !connected { // otherwise only its watcher knows the interval
		state.Interval = a.interval
	}
	return state
}

// count adds the account's watched mailboxes to stats.
func (a *accountWatcher) count(stats *mailstore.UpstreamStats) {
	for _, state := range a.states() {
		if state.Failing {
			continue
		}
		switch state.Method {
		case WatchNotify:
			stats.ByNotify++
		case WatchIdle:
			stats.ByIdle++
		case WatchPoll:
			stats.ByPolling++
		}
		if state.Limited {
			stats.Crowded++
		}
	}
}
