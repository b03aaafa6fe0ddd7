package proxy

import (
	"context"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/health"
	"github.com/starling-mail/starling/internal/proxy/upstream"
)

// bindPlace makes a place last as long as a hold.
func bindPlace(p *upstream.Place, h *director.Hold) {
	p.Leave = h.Leave()
	p.Notice = h.Notice()
	p.Lost = h.Lost()
	p.Held = h.Held
	p.Release = h.Release
}

// keepsClients reports whether idle clients can stay connected when their user moves within a pool. A
// lookup that does not answer is skipped by the logins of a move, so a disabled user could outlast a drain.
func (r *Route) keepsClients() bool {
	return r.hold != nil && r.Upstream.Mode != config.ModeRelay && r.Upstream.Lookup == ""
}

// A relocator asks the director for the server that follows a hold. It has no credentials.
type relocator struct {
	director Director
	upstream *config.Upstream
	poolKey  string
	user     string // upstream.Place.User
	hold     *director.Hold
}

func (p *Proxy) newRelocator(r *Route) relocator {
	return relocator{director: p.director, upstream: r.Upstream, poolKey: r.PoolKey, user: r.pinnedName, hold: r.hold}
}

func (r relocator) Relocated() bool { return r.hold.Relocated() }

func (r relocator) CountRelocation() (done func()) {
	return r.director.CountRelocation(r.upstream.Name)
}

func (r relocator) Next(ctx context.Context) (upstream.Place, error) {
	h, err := r.director.Hold(ctx, r.upstream.Name, r.poolKey)
	if err != nil {
		return upstream.Place{}, err
	}
	server, err := service{upstream: r.upstream}.at(poolServer(h.Address()))
	if err != nil {
		h.Release()
		return upstream.Place{}, err
	}
	next := r
	next.hold = h
	place := upstream.Place{
		Address:        server.Address,
		Security:       server.Security,
		AnyCertificate: server.AnyCertificate,
		User:           r.user,
		Relocator:      next,
	}
	bindPlace(&place, h)
	return place, nil
}

func (r relocator) Arrived(ctx context.Context, err error) {
	switch {
	case err == nil:
		r.hold.Connected(health.IMAP)
		r.hold.Served()
	case isUnavailable(err):
		r.director.Check(ctx, r.hold, health.IMAP)
	}
}
