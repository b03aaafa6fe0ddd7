package upstream

import (
	"time"

	"github.com/starling-mail/starling/internal/proxy/connpool"
)

// An AccountState describes an account on this node, for administrators.
type AccountState struct {
	Connections connpool.Usage
	Watches     []ExplainedWatch
}

// An ExplainedWatch is a WatchState with the details of polling.
type ExplainedWatch struct {
	WatchState
	Reason string // for polling, or for Failing
	// Interval is the present time between polls; 0: not known. It grows up to MaxInterval while
	// nothing changes.
	Interval, MaxInterval time.Duration
	RetryAt               time.Time // of the next attempt to get a connection; zero: not known
}

// AccountsOf returns the open accounts of the user with this normalised name. A mailbox appears more
// than once only if credentials watch it in different ways.
func (s *Store) AccountsOf(user string) (list []AccountState) {
	watchers := map[*userAccount][]*accountWatcher{}
	s.mu.Lock()
	for _, acc := range s.accounts {
		if acc.user != user {
			continue
		}
		watchers[acc] = nil
		for _, sess := range acc.sessions {
			if sess.watcher != nil {
				watchers[acc] = append(watchers[acc], sess.watcher)
			}
		}
	}
	s.mu.Unlock()
	for acc, ofAccount := range watchers {
		state := AccountState{Connections: acc.Usage()}
		for _, a := range ofAccount {
			for _, w := range a.states() {
				state.add(w)
			}
		}
		list = append(list, state)
	}
	return list
}

// add adds w, or merges it with a watch of the same kind.
func (state *AccountState) add(w ExplainedWatch) {
	for i := range state.Watches {
		known := &state.Watches[i]
		if known.Mailbox != w.Mailbox || known.Method != w.Method || known.Reason != w.Reason {
			continue
		}
		if w.Reported.After(known.Reported) {
			known.Reported = w.Reported
		}
		known.Interval = max(known.Interval, w.Interval)
		return
	}
	state.Watches = append(state.Watches, w)
}
