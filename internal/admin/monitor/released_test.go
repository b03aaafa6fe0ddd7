package monitor

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// TestReleasedMetrics checks that the metrics of the released version still exist with the same
// types and labels, since dashboards and alerts use them.
func TestReleasedMetrics(t *testing.T) {
	released, err := os.ReadFile("testdata/released.txt")
	must(t, err)
	today := series(t)
	for line := range strings.Lines(string(released)) {
		if line = strings.TrimSpace(line); line != "" && !slices.Contains(today, line) {
			t.Errorf("missing: %s", line)
		}
	}
}

// series lists the metrics, each with its type and the names of its labels.
func series(t *testing.T) (list []string) {
	t.Helper()
	_, registry := families(t)
	gathered, err := registry.Gather()
	must(t, err)
	for _, f := range gathered {
		line := f.GetName() + " " + strings.ToLower(f.GetType().String())
		for _, l := range f.GetMetric()[0].GetLabel() {
			line += " " + l.GetName()
		}
		list = append(list, line)
	}
	return list
}
