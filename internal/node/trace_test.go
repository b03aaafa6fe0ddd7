package node

import (
	"context"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/telemetry/tracing"
)

func TestTraceWithoutCluster(t *testing.T) {
	s, _ := startQuiet(t, load(t, ""))
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var lines []tracing.Line
	tracer{s.clusterStage}.Trace(ctx, tracing.Spec{Names: []string{"ada"}, Duration: time.Minute}, func(l tracing.Line) {
		lines = append(lines, l)
		stop()
	})
	if len(lines) != 1 || lines[0].Kind != tracing.Started || s.traces.Active() {
		t.Errorf("lines %+v; still tracing: %t", lines, s.traces.Active())
	}
}
