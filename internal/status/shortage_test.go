package status

import (
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/proxy/health"
)

func TestShortagesGoBeforeTheirEffects(t *testing.T) {
	unreachable := func(outcome health.Outcome) []BackendFacts {
		status := health.Status{Service: health.IMAP, State: health.Unreachable, Outcome: outcome}
		return []BackendFacts{{Upstream: "mail", Address: "a:143", Statuses: []health.Status{status}}}
	}
	slow := []BackendFacts{{Upstream: "mail", Address: "a:143", Symptoms: health.Symptoms{Slow: 2 * time.Second}}}
	loginsFail := []clientstage.Symptom{{Protocol: "imap", Stage: clientstage.Login, Extent: clientstage.Most}}
	for name, c := range map[string]struct {
		facts    Facts
		first    Kind
		severity Severity
	}{
		"a short queue alone":   {Facts{AwaitingCPU: 9}, LoginsQueued, Note},
		"overload and slowness": {Facts{AwaitingCPU: 9, Backends: slow}, LoginsQueued, Warning},
		"overload and timeouts": {Facts{AwaitingCPU: 9, Backends: unreachable(health.Timeout)}, LoginsQueued, Critical},
		"overload and refusals": {Facts{AwaitingCPU: 9, Backends: unreachable(health.Refused)}, BackendUnreachable, Critical},
		"the rate of logins":    {Facts{RateLimited: map[string]int{"mail": 9}, Backends: slow}, BackendSlow, Warning},
		"no files left":         {Facts{OpenFiles: 998, MaxFiles: 1000, Symptoms: loginsFail}, FewFilesLeft, Critical},
		"some files left":       {Facts{OpenFiles: 850, MaxFiles: 1000, Symptoms: loginsFail}, StageDown, Critical},
	} {
		n := newTestNode(t)
		n.Facts = c.facts
		n.Time = noon
		if p := n.after(0).Problems[0]; p.Kind != c.first || p.Severity != c.severity {
			t.Errorf("%s: the first problem is %s (%s), want %s (%s)", name, p.Kind, p.Severity, c.first, c.severity)
		}
	}
}
