package status

import (
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/frontend/clientstage"
)

// TestOutageOutlastsItsFailures: only a success of the failed operation ends it early.
func TestOutageOutlastsItsFailures(t *testing.T) {
	for _, test := range []struct {
		succeeds string
		after    time.Duration
		want     string
	}{
		{"FETCH", clientstage.OutageLife - time.Minute, "stage_down"},
		{"FETCH", clientstage.OutageLife, ""},
		{"APPEND", time.Minute, ""},
	} {
		n := newTestNode(t)
		n.Symptoms = []clientstage.Symptom{symptom("imap", clientstage.Command, clientstage.Most)}
		n.Symptoms[0].Operation = "APPEND"
		n.want("stage_down")

		n.Symptoms = nil
		n.Time = n.Time.Add(test.after)
		n.Stages = []clientstage.Count{{Protocol: "imap", Stage: clientstage.Command, LastSuccess: map[string]time.Time{test.succeeds: n.Time}}}
		n.want(test.want)
	}
}
