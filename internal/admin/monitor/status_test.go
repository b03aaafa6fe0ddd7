package monitor

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// TestProblemMetrics: problems of one kind and subject are one series, and notes are none.
func TestProblemMetrics(t *testing.T) {
	_, registry := families(t)
	gathered, err := registry.Gather()
	must(t, err)
	var got []string
	for _, family := range gathered {
		if !strings.HasPrefix(family.GetName(), "starling_problem") {
			continue
		}
		for _, m := range family.GetMetric() {
			series := family.GetName()
			for _, label := range m.GetLabel() {
				series += " " + label.GetValue()
			}
			got = append(got, fmt.Sprint(series, " ", m.GetGauge().GetValue()))
		}
	}
	want := []string{
		"starling_problem backend_full pool/dovecot1:993 1",
		"starling_problem users_failing pool/dovecot1:993 1",
		"starling_problem_escalated backend_full pool/dovecot1:993 1",
		"starling_problem_isolated users_failing pool/dovecot1:993 1",
		"starling_problems 3",
	}
	if !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}
