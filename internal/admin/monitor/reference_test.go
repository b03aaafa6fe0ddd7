package monitor

import (
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/testsupport/docstest"
)

const metricsIntro = `A node serves these metrics at /metrics ([Monitor Starling](../guides/monitoring.md)), besides those
of the Go runtime and the process. Metrics of a feature that is off are left out.

`

// TestReferenceMetrics checks that the reference lists each metric.
func TestReferenceMetrics(t *testing.T) {
	_, registry := families(t)
	gathered, err := registry.Gather()
	must(t, err)
	page := metricsIntro + docstest.Header("metric", "type", "labels", "meaning")
	for _, family := range gathered {
		if !strings.HasPrefix(family.GetName(), "starling_") {
			continue
		}
		var labels []string
		for _, label := range family.GetMetric()[0].GetLabel() {
			labels = append(labels, label.GetName())
		}
		kind := strings.ToLower(family.GetType().String())
		page += docstest.Row("`"+family.GetName()+"`", kind, strings.Join(labels, ", "), family.GetHelp())
	}
	docstest.Check(t, "../../../docs/reference/metrics.md", "Metrics", page)
}
