package node

import (
	"context"
	"time"

	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/internal/telemetry/tracing"
)

// A tracer runs traces on all nodes. It implements admin.Tracer and tracing.Nodes.
type tracer struct{ stage *clusterStage }

// traceLookupTimeout limits the lookup of a traced user, which may be the very thing that hangs.
const traceLookupTimeout = 3 * time.Second

func (t tracer) Trace(ctx context.Context, spec tracing.Spec, report func(tracing.Line)) {
	lookup, cancel := context.WithTimeout(ctx, traceLookupTimeout)
	t.stage.proxy.AddAccount(lookup, &spec)
	cancel()
	tracing.Collect(ctx, t, spec, report)
}

func (t tracer) Names() (names []string) {
	if t.stage.member == nil {
		return []string{""}
	}
	for _, m := range t.stage.member.Members() {
		names = append(names, m.Name)
	}
	return append(names, t.stage.absentNodes()...)
}

func (t tracer) Ask(ctx context.Context, node string, request []byte) ([]byte, error) {
	if t.stage.member == nil || node == t.stage.member.Peers().Self() {
		return t.stage.traces.Answer(node, request)
	}
	return t.stage.member.Ask(ctx, node, append([]byte{nodemsg.Trace}, request...))
}
