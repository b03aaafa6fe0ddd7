package status

import (
	"errors"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/proxy/health"
)

// TestHasOutage: the metrics and the states of "imapd status" agree.
func TestHasOutage(t *testing.T) {
	with := func(service health.Service, state health.State, outcome health.Outcome) []health.Status {
		return []health.Status{{Service: service, State: state, Outcome: outcome, Err: errors.New("the cause")}}
	}
	refused := with(health.IMAP, health.Unreachable, health.Refused)
	for name, test := range map[string]struct {
		facts  BackendFacts
		state  string
		outage bool
	}{
		"healthy":           {BackendFacts{}, "ok", false},
		"refuses":           {BackendFacts{Statuses: refused}, "unreachable", true},
		"only LMTP refuses": {BackendFacts{Statuses: with(health.LMTP, health.Unreachable, health.Refused)}, "unreachable", true},
		"probes hang":       {BackendFacts{Symptoms: health.Symptoms{Checks: with(health.IMAP, health.Suspect, health.Timeout)}}, "unreachable", true},
		"storage hangs":     {BackendFacts{HangsFor: criticalHang}, "failing", true},
		"slow":              {BackendFacts{Symptoms: health.Symptoms{Slow: 5 * time.Second}}, "slow", false},
		"down and healthy":  {BackendFacts{Decided: backendDown}, "down", false},
		"down and dead":     {BackendFacts{Decided: backendDown, Statuses: refused}, "down", true},
	} {
		state := describeBackends([]BackendFacts{test.facts})[0].State
		outage := test.facts.HasOutage()
		if state != test.state || outage != test.outage {
			t.Errorf("%s: the state is %q, and HasOutage is %v", name, state, outage)
		}
	}
}
