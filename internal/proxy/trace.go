package proxy

import (
	"context"
	"slices"

	"github.com/starling-mail/starling/internal/telemetry/tracing"
)

// AddAccount completes the trace of a user of a backend with the names that the user's account has
// after a lookup and on the server. Without an answer of the lookup, they are the user's own name.
func (p *Proxy) AddAccount(ctx context.Context, spec *tracing.Spec) {
	if len(spec.Names) == 0 {
		return
	}
	name := spec.Names[0]
	u := p.UpstreamOf(name)
	if u == nil {
		return
	}
	a, _, err := p.Find(ctx, name)
	if err != nil || a.Upstream == nil {
		a = Account{Upstream: u, Name: name, storeName: name}
	}
	if !slices.Contains(spec.Names, a.Name) {
		spec.Names = append(spec.Names, a.Name)
	}
	spec.Account = tracing.Account{
		Upstream:        a.Upstream.Name,
		Name:            a.storeName,
		MasterSeparator: a.Upstream.MasterSeparator,
	}
}
