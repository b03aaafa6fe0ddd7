package proxy

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/lmtp"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/mailbox"
)

// DeliveryRoute implements lmtp.Options.Route. The result is nil if the user's backend has no LMTP
// server.
func (p *Proxy) DeliveryRoute(ctx context.Context, name string) (*lmtp.Route, error) {
	backend := p.UpstreamOf(name)
	if backend == nil || backend.LMTP == "" || p.store == nil {
		return nil, nil
	}
	r, err := p.Route(ctx, withoutClient(name, protocolLMTP))
	if err != nil {
		return nil, noRecipient(err)
	}
	u := r.Upstream
	route := &lmtp.Route{Address: r.Address, Dial: p.dial(r.Address, timeouts(u)), Done: r.Release, Owner: r.user()}
	if r.found.User != "" { // a lookup may name bob*master for logins
		route.User, _ = cutMaster(u, r.LoginName)
	} else if r.LoginName != name {
		route.User = r.LoginName
	}
	if h := r.hold; h != nil {
		route.Notice = h.Notice()
		route.Lost = h.Lost()
		route.Held = h.Held
		route.Admit = func(beforeData bool) error {
			if beforeData {
				return p.director.AdmitMessage(h)
			}
			return p.director.AdmitRecipient(h)
		}
	}
	p.observeDelivery(ctx, r, route)
	route.TLS, err = p.tlsConfig(r.Server, u.CAFile)
	if err != nil {
		r.Release()
		return nil, unavailable(err)
	}
	return route, nil
}

// likelyPoolKey predicts Account.PoolKey for a recipient without a lookup.
func (p *Proxy) likelyPoolKey(u *config.Upstream, name string) string {
	return p.healthAccount(u, stripDomain(u, name))
}

// noRecipient converts a lookup's refusal for a question without a login.
func noRecipient(err error) error {
	switch {
	case errors.Is(err, auth.ErrCredentials):
		return &mailbox.Error{Kind: mailbox.NonExistent, Op: "find the user's server", Text: "no such user"}
	case errors.Is(err, auth.ErrDisabled):
		return &mailbox.Error{Kind: mailbox.NoPerm, Op: "find the user's server", Text: "user is disabled"}
	}
	return err
}

// RefuseElsewhere takes the result of a search for a local recipient. It returns err, or
// lmtp.ErrElsewhere for a user of a backend, who would never see mail in the local store. An
// address of a backend's domain may still be the alias of a local user.
func (p *Proxy) RefuseElsewhere(name string, u mailbox.User, err error) error {
	switch {
	case err == nil:
		name = u.Name
	case mailbox.KindOf(err) != mailbox.NonExistent:
		return err
	case p.isDetailOfLocal(name) && !p.HasRecord(name): // a pattern of a backend may match the whole address
		return err
	}
	if up := p.UpstreamOf(name); up != nil {
		text := fmt.Sprintf("the mail of this user is on the backend %q: deliver it there", up.Name)
		return &mailbox.Error{Kind: mailbox.Cannot, Op: "recipient", Text: text, Err: lmtp.ErrElsewhere}
	}
	hasSource := p.o.Sources != nil && p.o.Sources.Serving(name) != ""
	if auth.OnlyBridged(u, hasSource) || p.placementOf(name).Place.Upstream() != "" { // nobody could read the mail
		return &mailbox.Error{Kind: mailbox.Unavailable, Op: "recipient", Text: "the backend of this user is not configured"}
	}
	return err
}

// ServesAll reports whether every name belongs to a backend. Otherwise any address may be the alias of a
// local user.
func (p *Proxy) ServesAll() bool {
	c := p.o.Config()
	takesAll := func(u config.Upstream) bool { return slices.Contains(u.Users, "*") }
	if len(c.Proxy.Local) > 0 || !slices.ContainsFunc(c.Upstreams, takesAll) {
		return false
	}
	// Without a director, the records of migrations are not known.
	return p.director != nil && p.director.PlacedUpstreams()[string(placement.Local)] == 0
}

// isDetailOfLocal reports whether a name is that of a local user with a detail, as in ada+lists@example.org.
func (p *Proxy) isDetailOfLocal(name string) bool {
	interpretations, _ := p.o.Names.Recipients(name) // an invalid name has none
	for _, r := range interpretations {
		if r.Name != name && domainOf(r.Name) == domainOf(name) {
			return !p.Serves(r.Name)
		}
	}
	return false
}
