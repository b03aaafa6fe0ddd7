package proxy

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/frontend/gate"
	"github.com/starling-mail/starling/internal/proxy/placement"
)

// Overruled returns the place that the configuration or a lookup names for the user of a record, if the
// user's migrations have had nothing to do with that place. Otherwise it returns "". The result is
// placement.LocalName for each user who matches no [[upstream]]. The lookups for which skip is true
// are not asked. The error is a *LookupError.
func (p *Proxy) Overruled(ctx context.Context, record placement.Record, skip func(lookup string) bool) (string, error) {
	c := p.o.Config()
	i := c.Upstream(record.User)
	if i < 0 && !slices.Contains(record.KnownPlaces(), placement.LocalName) {
		return placement.LocalName, nil
	}
	var upstreams []*config.Upstream
	if i >= 0 {
		upstreams = append(upstreams, &c.Upstreams[i])
	}
	present := upstreamNamed(c, record.Place.Upstream())
	if present != nil && record.Place.Host() != "" && !slices.Contains(upstreams, present) {
		upstreams = append(upstreams, present) // the record replaces the host of its lookup
	}
	for _, u := range upstreams {
		if u.Lookup != "" && skip(u.Lookup) {
			return "", &LookupError{u.Lookup, errors.New("not asked")}
		}
		place, err := p.unknownPlaceAt(ctx, u, record)
		if place != "" || err != nil {
			return place, err
		}
	}
	return "", nil
}

// A LookupError means that a lookup has given no usable answer.
type LookupError struct {
	Lookup string
	Err    error
}

func (e *LookupError) Error() string { return e.Lookup + ": " + e.Err.Error() }

// unknownPlaceAt returns the place that a backend would give the user of a record, unless the record knows it.
func (p *Proxy) unknownPlaceAt(ctx context.Context, u *config.Upstream, record placement.Record) (string, error) {
	r := &Route{Upstream: u}
	if u.Lookup != "" {
		var err error
		r, err = p.findServerAt(ctx, u, record.User)
		if isUnavailable(err) {
			return "", &LookupError{u.Lookup, err}
		}
		if err != nil { // the lookup lacks the user, and so names no place
			return "", nil
		}
	}
	isFormerAccount := func(name string) bool {
		if r.found.Host == "" {
			return strings.HasPrefix(name, placement.AccountName(u.Name, "", ""))
		}
		return name == p.accountName(r)
	}
	switch {
	case slices.ContainsFunc(record.KnownPlaces(), r.mayBeAt):
		return "", nil
	case slices.ContainsFunc(record.Names, isFormerAccount): // the only trace of earlier migrations by 0.8.0
		return "", nil
	case r.Address == "":
		return u.Name, nil
	}
	return u.Name + "/" + r.Address, nil
}

// findServerAt is accountAt, and adds the server if the lookup names one outside of a pool.
func (p *Proxy) findServerAt(ctx context.Context, u *config.Upstream, user string) (*Route, error) {
	r, err := p.accountAt(ctx, u, withoutClient(user, auth.ProtocolIMAP))
	if err != nil {
		return nil, err
	}
	return r, r.addNamedServer()
}

func (r *Route) addNamedServer() (err error) {
	if r.found.Host == "" || r.PoolKey != "" {
		return nil
	}
	r.Server, err = service{upstream: r.Upstream}.at(r.found)
	if err != nil {
		return unavailable(err)
	}
	return nil
}

// mayBeAt reports whether a route, whose server only a lookup has set, agrees with a place in the form
// of migrationplan.Request.To.
func (r *Route) mayBeAt(place string) bool {
	upstream, address, _ := strings.Cut(place, "/")
	switch {
	case upstream != r.Upstream.Name:
		return false
	case address == "" || r.found.Host == "":
		return true
	case r.PoolKey != "":
		return slices.Contains(r.Upstream.ServerAddresses(), address)
	}
	return address == r.Address
}

// LeadsTo reports whether a user is served at a place, which has the form of migrationplan.Request.To.
func (p *Proxy) LeadsTo(ctx context.Context, user, place string) (bool, error) {
	if !p.Serves(user) {
		return place == placement.LocalName, nil
	}
	r, err := p.account(ctx, withoutClient(user, auth.ProtocolIMAP))
	if err == nil {
		err = r.addNamedServer()
	}
	switch {
	case gate.InStore(err) != "":
		return place == placement.LocalName, nil
	case isUnavailable(err):
		return false, err
	case err != nil: // the lookup lacks the user
		return false, nil
	}
	return r.mayBeAt(place), nil
}
