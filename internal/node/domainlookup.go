package node

import (
	"fmt"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/config"
)

// isByDomain reports whether a source has the same entry for all users of a domain.
func isByDomain(s *config.AuthSource) bool {
	template := s.Query + s.Filter
	namesUser := strings.Contains(template, "{user}") || strings.Contains(template, "{local}")
	return strings.Contains(template, "{domain}") && !namesUser
}

// isDomainLookup reports whether a source is by domain, and may be: only the backends decide about
// its logins, with the clients' own passwords.
func isDomainLookup(c *config.Config, s *config.AuthSource) bool {
	return isByDomain(s) && isLookup(c, s) && !hasMasterLogin(c, s)
}

func isLookup(c *config.Config, s *config.AuthSource) bool {
	return slices.ContainsFunc(c.Upstreams, func(u config.Upstream) bool { return u.Lookup == s.Name })
}

// forbidsProbes reports whether a source is the lookup of a backend with probe_passwords = false.
func forbidsProbes(c *config.Config, s *config.AuthSource) bool {
	return slices.ContainsFunc(c.Upstreams, func(u config.Upstream) bool { return u.Lookup == s.Name && !u.ProbePasswords })
}

func hasMasterLogin(c *config.Config, s *config.AuthSource) bool {
	return slices.ContainsFunc(c.Upstreams, func(u config.Upstream) bool {
		return u.Lookup == s.Name && u.Login == config.LoginMaster
	})
}

// checkDomainLookups is for a reload, which changes the backends but keeps the sources.
func checkDomainLookups(c *config.Config) error {
	for i := range c.Auth.Sources {
		s := &c.Auth.Sources[i]
		if isByDomain(s) && hasMasterLogin(c, s) {
			return fmt.Errorf(`login = "master" needs {user} or {local} in the lookup %s, and changing that needs a restart`, s.Name)
		}
	}
	return nil
}
