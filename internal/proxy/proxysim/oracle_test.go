package proxysim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/proxy/connpool/scheduler"
)

// An observation is something that a client has noticed.
type observation struct {
	what   string
	result string
	took   time.Duration
	// allowance is the time by which a client of the proxy may be later than a direct one. If it is
	// absolute, the time of the direct client is not added.
	allowance time.Duration
	absolute  bool
	commands  []string // that the backend has got meanwhile
}

// An outcome is the result of a run.
type outcome struct {
	observations []observation
	logins       int
	failedLogins int
	// excusedFailures is the number of failed logins that no proxy with shared connections can avoid.
	excusedFailures int
	// excusedLogins is the number of logins after a restart for clients that then log in themselves.
	excusedLogins int
	// excess is the number by which the backend's connections exceed the clients at the end.
	excess int
}

func (r *run) observe(index int, what, result string, took, allowance time.Duration) {
	what, _, _ = strings.Cut(what, "\r\n")
	r.observations = append(r.observations, observation{
		what:      fmt.Sprintf("client %d: %s", index, what),
		result:    result,
		took:      took,
		allowance: allowance,
		commands:  r.backend.takeCommands(),
	})
}

// lastStatus returns the result of a command without its facts.
func lastStatus(result string) string { return result[strings.LastIndex(result, " ")+1:] }

// fewRoundTrips is enough to end IDLE, to wait for a resync in progress, and to make another one.
func (r *run) fewRoundTrips() time.Duration { return 12*r.roundTrip + 2*hop }

// sharing reports whether a client's commands and notifications may need a further login, because
// it has been admitted without one.
func (r *run) sharing(index int) bool {
	p := r.clients[index]
	return p.secret.kind == password && r.sessions()[p.session()] > 1
}

// lacksConnections reports whether a client's session may have fewer connections than clients, and
// cannot open more.
func (r *run) lacksConnections(index int) bool {
	s := r.clients[index].secret
	return r.sharing(index) && (r.limit > 0 || r.expired[s.text] || r.throttled == s.user)
}

// siblingIsBusy reports whether another client of the same session runs a slow command.
func (r *run) siblingIsBusy(index int) bool {
	for other := range r.busy {
		if r.clients[other].session() == r.clients[index].session() {
			return true
		}
	}
	return false
}

// crowdedOut reports whether slow commands leave a client's session fewer connections than it has
// mailboxes, while clients share a mailbox. The pool then does not know which ones have clients in IDLE.
func (r *run) crowdedOut(index int) bool {
	clients, connections, selected := 0, 0, map[string]bool{}
	for other := range r.online {
		if r.clients[other].session() != r.clients[index].session() {
			continue
		}
		clients++
		selected[r.clients[other].mailbox] = true
		if !r.busy[other] {
			connections++
		}
	}
	return connections < len(selected) && len(selected) < clients
}

// connectionWait returns the time for which a client's session may have to wait for a connection.
func (r *run) connectionWait(index int) time.Duration {
	slowLogins := r.loginDelay > 0 || r.lacksConnections(index)
	switch {
	case !r.sharing(index), !r.siblingIsBusy(index) && !slowLogins:
		return 0
	case !r.siblingIsBusy(index):
		return scheduler.Slow // for a further login, before it interrupts another mailbox's IDLE
	case r.lacksConnections(index):
		return slowness
	}
	return scheduler.Slow + 2*r.loginDelay // the first login shows whether others will work
}

func (r *run) commandAllowance(index int) time.Duration {
	return r.fewRoundTrips() + r.connectionWait(index)
}

func (r *run) loginAllowance(index int) time.Duration {
	if r.limit > 0 { // each attempt to log in takes its time, and so does making room
		return r.commandAllowance(index) + 3*r.loginDelay + 3*time.Second
	}
	return r.commandAllowance(index)
}

// notificationAllowance returns the allowance for a client's notification of a change.
func (r *run) notificationAllowance(index int, ch *change) (allowance time.Duration, absolute bool) {
	allowance = r.commandAllowance(index)
	node := r.clients[index].node
	hinted := ch.node >= 0 && (ch.node == node || r.pausedNode != node && r.pausedNode != ch.node)
	if hinted {
		return allowance, true
	}
	// Between commands, a node is not in IDLE for a moment.
	allowance += r.reportDelay + scheduler.Settle + seriesPause
	if ch.duringSeries && ch.kind != added {
		allowance += scheduler.Slow // the watcher first waits for the end of the series
	}
	hasIdle := !r.lacks("IDLE") && !r.lacksConnections(index) && !r.crowdedOut(index)
	hasNotify := !r.lacks("NOTIFY") && !r.siblingIsBusy(index)
	if hasIdle {
		return allowance, true
	}
	if hasNotify {
		return allowance + r.loginDelay, true // NOTIFY begins when the backend has refused a login
	}
	return allowance + pollInterval + pollInterval/8, true
}

func compareObservations(t *testing.T, direct, proxied []observation) {
	if len(direct) != len(proxied) {
		t.Fatalf("%d observations, directly %d", len(proxied), len(direct))
	}
	for i, got := range proxied {
		want := direct[i]
		deadline := got.allowance
		if !got.absolute {
			deadline += want.took
		}
		switch {
		case want.result == noAnswer:
			t.Errorf("the scenario fails without the proxy: %d, %s", i, want.what)
		case got.result != want.result:
			t.Errorf("another result: %d, %s: %q, directly %q", i, got.what, got.result, want.result)
			return // all later ones may differ
		case got.took > deadline:
			t.Errorf("too late: %d, %s: after %v, want at most %v; the backend got %q, directly %q",
				i, got.what, got.took, deadline, got.commands, want.commands)
		}
	}
}

func compareCosts(t *testing.T, s *scenario, direct, proxied outcome) {
	if proxied.failedLogins > direct.failedLogins+proxied.excusedFailures {
		t.Errorf("failed logins: %d, of which %d are excused; directly %d", proxied.failedLogins, proxied.excusedFailures, direct.failedLogins)
	}
	if proxied.excess > 0 {
		t.Errorf("more connections than clients: %d", proxied.excess)
	}
	most := direct.logins + proxied.excusedLogins
	if len(s.sessions()) < len(s.clients) {
		most += len(s.steps) // a step may need a shared connection that was closed as spare
	}
	if proxied.logins > most {
		t.Errorf("%d logins, want at most %d; directly %d", proxied.logins, most, direct.logins)
	}
}
