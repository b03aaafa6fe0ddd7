package node

import (
	"context"
	"time"

	"github.com/starling-mail/starling/internal/diagnosis/tracing"
	"github.com/starling-mail/starling/internal/peers/nodemsg"
)

// A tracer runs traces on all nodes. It implements admin.Tracer and tracing.Nodes.
type tracer struct{ *clusterStage }

// traceLookupTimeout limits the lookup of a traced user, which may be the very thing that hangs.
const traceLookupTimeout = 3 * time.Second

func (t tracer) Trace(ctx context.Context, spec tracing.Spec, report func(tracing.Line)) {
	lookup, cancel := context.WithTimeout(ctx, traceLookupTimeout)
	t.proxy.AddAccount(lookup, &spec)
	cancel()
	tracing.Collect(ctx, t, spec, report)
}

func (t tracer) Names() (names []string) {
	if t.member == nil {
		return []string{""}
	}
	for _, m := range t.member.Members() {
		names = append(names, m.Name)
	}
	return append(names, t.absentNodes()...)
}

func (t tracer) Ask(ctx context.Context, node string, request []byte) ([]byte, error) {
	if t.member == nil || node == t.member.Peers().Self() {
		return t.traces.Answer(node, request)
	}
	return t.member.Ask(ctx, node, append([]byte{nodemsg.Trace}, request...))
}
