package status

import (
	"errors"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/proxy/health"
)

func TestSlowOutageIsListedOnce(t *testing.T) {
	n := newTestNode(t)
	n.SlowOutages = []clientstage.Symptom{symptom("pop3", clientstage.Login, clientstage.Many)}
	if p := n.want("stage_failing")[0]; p.Severity != Warning || p.Isolated {
		t.Errorf("got %+v", p)
	}
	n.Symptoms = []clientstage.Symptom{symptom("pop3", clientstage.Login, clientstage.Isolated)}
	if p := n.want("stage_failing")[0]; p.Isolated {
		t.Errorf("beside an isolated symptom: got %+v", p)
	}
	n.Symptoms[0].Extent = clientstage.Most
	n.want("stage_down")
}

// TestSlowOutageEndsWithItsCause: but only if a probe shows the repair. Other causes merely expire.
func TestSlowOutageEndsWithItsCause(t *testing.T) {
	for _, test := range []struct {
		status            health.Status
		cause, afterwards string
	}{
		{health.Status{State: health.Unreachable, Outcome: health.Refused}, "backend_unreachable", ""},
		{health.Status{State: health.Suspect, Outcome: health.NoLogin}, "backend_failing", ""},
		{health.Status{State: health.Failing}, "backend_failing", "stage_failing"},
	} {
		n := newTestNode(t)
		test.status.Service = health.POP3
		test.status.Err = errors.New("the cause")
		n.Backends = []BackendFacts{backend(test.status)}
		n.SlowOutages = []clientstage.Symptom{symptom("pop3", clientstage.Login, clientstage.Many)}
		n.want(test.cause)
		n.Backends = nil
		n.after(20 * time.Minute)
		n.want(test.afterwards)
		n.SlowOutages[0].At = n.Time
		n.want("stage_failing")
	}
}
