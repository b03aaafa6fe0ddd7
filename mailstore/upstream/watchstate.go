package upstream

import (
	"cmp"
	"slices"
	"time"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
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

// WatchStates returns the mailboxes of an account that this node watches, sorted by name. It leaves
// out mailboxes that another node watches for this one.
func (s *Store) WatchStates(account mailbox.AccountID) []WatchState {
	a := s.accountWatcher(account)
	if a == nil {
		return nil
	}
	states := a.states()
	slices.SortFunc(states, func(x, y WatchState) int { return cmp.Compare(x.Mailbox, y.Mailbox) })
	return states
}

func (a *accountWatcher) states() []WatchState {
	a.mu.Lock()
	defer a.mu.Unlock()
	var states []WatchState
	hasWatcher := map[string]bool{}
	for _, m := range a.members {
		hasWatcher[m.name] = true
		state := WatchState{Mailbox: m.name, Method: WatchPoll, Failing: m.failing.Load(), Reported: m.reported}
		switch {
		case m.state == memberStarting && !state.Failing:
			continue
		case m.state == memberConnected && m.inIdle.Load():
			state.Method = WatchIdle
		case m.state != memberSharing:
		case a.notifyCovers(m.name, m.hidden):
			state.Method, state.Limited = a.notifyMethod()
		default:
			state.Limited = a.idles
		}
		states = append(states, state)
	}
	for name, known := range a.mailboxes {
		if _, held := a.held[name]; held || hasWatcher[name] || !a.interested(name) {
			continue
		}
		state := WatchState{Mailbox: name, Method: WatchPoll, Reported: known.reported}
		if a.notifyCovers(name, known.foreign) {
			state.Method, state.Limited = a.notifyMethod()
		}
		states = append(states, state)
	}
	return states
}

// notifyMethod returns the state of the mailboxes that are left to NOTIFY. mu is held.
func (a *accountWatcher) notifyMethod() (method WatchMethod, limited bool) {
	if a.notify == notifyOn {
		return WatchNotify, false
	}
	return WatchPoll, a.notify == notifyLimited
}

// noteChange records that w has found a change.
func (a *accountWatcher) noteChange(w *mailboxWatcher) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.member(w).reported = time.Now()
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
