package proxy

import (
	"context"
	"fmt"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/frontend/gate"
	"github.com/starling-mail/starling/internal/proxy/placement"
)

// Explain returns the steps that lead the user with this normalised name to a backend and its
// server, for administrators, and the name of the account. The choice within a pool is left to the
// caller. After an error the steps so far are valid.
func (p *Proxy) Explain(ctx context.Context, name string) (steps []string, account string, err error) {
	c := p.o.Config()
	u := p.UpstreamOf(name)
	steps = p.explainMigration(name)
	if p.placementOf(name).Place == placement.Local {
		return steps, name, nil
	}
	if u == nil {
		return append(steps, explainLocal(c, name)...), name, nil
	}
	if i := c.Upstream(name); i >= 0 && c.Upstreams[i].Name == u.Name {
		pattern := matchingPattern(u.Users, name)
		steps = append(steps, fmt.Sprintf("the name matches the pattern %q of the [[upstream]] %s", pattern, u.Name))
	} else {
		steps = append(steps, "an administrator has moved the user to the [[upstream]] "+u.Name)
	}

	r, err := p.account(ctx, withoutClient(name, auth.ProtocolIMAP))
	if user := gate.InStore(err); user != "" {
		steps = append(steps, "the name leads to the account of "+user)
		return append(steps, p.explainMigration(user)...), user, nil
	}
	if err != nil {
		return steps, name, noRecipient(err)
	}
	if to := r.Upstream.Name; to != u.Name {
		steps = append(steps, fmt.Sprintf("an administrator has moved the account %s to the [[upstream]] %s", r.Name, to))
	}
	if host := p.placementOf(r.Name).Place.Host(); host != "" && r.Upstream.Lookup != "" {
		steps = append(steps, "the migration has replaced the host of the lookup by "+host)
	} else if r.Upstream.Lookup != "" {
		steps = append(steps, explainLookup(r.Upstream.Lookup, r.found.Host))
	}
	if r.LoginName != name {
		steps = append(steps, "the name on the backend is "+r.LoginName)
	}
	return append(steps, p.grants.Explain(r.Name)...), r.Name, nil
}

func explainLookup(lookup, host string) string {
	if host == "" {
		return fmt.Sprintf("the lookup %s names no host, so the setting in the [[upstream]] applies", lookup)
	}
	return fmt.Sprintf("the lookup %s names the host %s", lookup, host)
}

func explainLocal(c *config.Config, name string) []string {
	if len(c.Upstreams) == 0 {
		return nil
	}
	if pattern := matchingPattern(c.Proxy.Local, name); pattern != "" {
		return []string{fmt.Sprintf("the name matches the pattern %q of proxy.local", pattern)}
	}
	return []string{"the name matches no pattern of an [[upstream]]"}
}

// matchingPattern returns the first pattern that matches a name, or "".
func matchingPattern(patterns []string, name string) string {
	for _, pattern := range patterns {
		alone := config.Config{Upstreams: []config.Upstream{{Users: []string{pattern}}}}
		if alone.Upstream(name) == 0 {
			return pattern
		}
	}
	return ""
}
