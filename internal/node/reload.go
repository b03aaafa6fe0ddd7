package node

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/status"
)

// reload reads the configuration and the certificates again, and applies the settings that can
// change without a restart. If there are faults, the old settings stay.
func (s *Server) reload() {
	s.log.Info().Str("file", s.file).Msg("reloading")
	current := s.config.Load()
	next, err := loadAgain(s.file)
	if err == nil {
		err = checkChangedDatabases(current, next)
	}
	var siteRules filters.Site
	if err == nil {
		siteRules, err = reloadedSiteRules(current, next)
	}
	if err != nil {
		s.reloadTLS() // a fault in the configuration must not hold up a renewal
		s.log.Error().Err(err).Msg("the configuration is not reloaded")
		s.status.reload.Store(&status.Reload{Error: err.Error()})
		return
	}
	merged, taken, restart := config.Reload(current, next)
	outcome := status.Reload{NeedRestart: restart}
	defer s.status.reload.Store(&outcome)
	if slices.ContainsFunc(taken, concernsUpstreams) {
		err := checkDomainLookups(&merged)
		if err == nil {
			err = s.reloadUpstreams(&merged)
		}
		if err != nil {
			s.log.Error().Err(err).Msg("the [[upstream]] tables stay as they are")
			outcome.Error = err.Error()
			merged.Upstreams = current.Upstreams
			merged.Proxy = current.Proxy
			merged.Director = current.Director
			_, taken, _ = config.Reload(current, &merged) // without the refused keys
		}
	}
	s.config.Store(&merged)
	s.reloadTLS()
	s.filters.Runner.SetSite(siteRules)
	s.watches.reload()
	if s.director != nil {
		s.director.Configure(s.directorSettings(&merged))
	}
	if s.notes != nil {
		s.notes.Wake()
	}
	s.setLevel(merged.Server.LogLevel)
	s.imap.SetSettings(settings(&merged))
	s.imap.SetPolicy(imapPolicy(&merged))
	s.frontends.SetKeepAlive(merged.IMAP.KeepAlive)
	s.frontends.SetGrace(merged.Server.GracePeriod)
	s.reloadKeys(&merged)
	if s.member != nil {
		s.member.SetJoin(joinList(&merged.Cluster))
	}
	s.reloadSecrets(&merged) // last, because it may wait for other servers
	s.log.Info().Str("keys", strings.Join(taken, " ")).Msg("the configuration is reloaded")
	if len(restart) > 0 {
		s.log.Warn().Str("keys", strings.Join(restart, " ")).Msg("these changes need a restart")
	}
}

// checkChangedDatabases keeps a reload from advising a restart that would fail.
func checkChangedDatabases(current, next *config.Config) error {
	_, _, restart := config.Reload(current, next)
	if !slices.ContainsFunc(restart, func(key string) bool { return strings.HasPrefix(key, "store.") }) {
		return nil
	}
	return checkDatabases(next)
}

// reloadTLS applies the certificates and the ACME domains of the current configuration.
func (s *Server) reloadTLS() {
	if s.certs != nil {
		s.reloadCertificates() // logs its errors
	}
	if s.acme != nil {
		s.acme.SetDomains(s.config.Load().ACME.Domains)
		s.acme.Retry()
	}
}

// loadAgain is config.Load, but refuses an empty file. Editors and deployment tools leave one for a
// moment while they write.
func loadAgain(file string) (*config.Config, error) {
	info, err := os.Stat(file)
	if err == nil && info.Mode().IsRegular() && info.Size() == 0 {
		return nil, fmt.Errorf("%s is empty", file)
	}
	return config.Load(file)
}

func concernsUpstreams(key string) bool {
	return key == "upstream" || strings.HasPrefix(key, "proxy.")
}

// reloadKeys reads the cluster's key file again and applies it.
func (s *Server) reloadKeys(c *config.Config) {
	if s.member == nil {
		return
	}
	err := s.keys.reload(c)
	s.status.keysError.Store(&err)
	if err != nil {
		s.log.Error().Err(err).Msg("the cluster's keys are not reloaded")
	}
}
