package node

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/admin/userlist"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/network/cafile"
)

// newSources returns the configured sources of users, or nil if there are none.
func (n *storeStage) newSources(c *config.Config) (*source.Set, error) {
	if len(c.Auth.Sources) == 0 {
		return nil, nil
	}
	list, err := authSources(c, func(name string) bool { return !n.proxy.Serves(name) }, n.names, n.hasher, n.log, &n.secrets)
	if err != nil {
		return nil, err
	}
	return source.NewSet(source.Options{
		Sources:  list,
		Accounts: sourceAccounts{n.local, n.accounts},
		Names:    n.names,
		Log:      n.log,
	}), nil
}

// Sources returns the configured sources for a command that only asks questions. accounts may be nil
// for questions about the users of backends.
func Sources(c *config.Config, names *auth.Normalizer, accounts source.Accounts) (*source.Set, error) {
	hashes, err := Hasher(c)
	if err != nil {
		return nil, err
	}
	list, err := authSources(c, func(name string) bool { return c.Upstream(name) < 0 }, names, hashes, zerolog.Nop(), new(secretHolders))
	if err != nil {
		return nil, err
	}
	return source.NewSet(source.Options{Sources: list, Accounts: accounts, Names: names, Log: zerolog.Nop()}), nil
}

// sourceAccounts implements source.Accounts.
type sourceAccounts struct {
	auth.Directory
	*auth.Service
}

// authSources returns the configured sources. The error describes all faults.
func authSources(
	c *config.Config,
	isLocal func(name string) bool,
	names *auth.Normalizer,
	hasher *auth.Hasher,
	log zerolog.Logger,
	secrets *secretHolders,
) (list []*source.Source, err error) {
	var faults []error
	for i := range c.Auth.Sources {
		s := &c.Auth.Sources[i]
		backend, err := sourceBackend(c, s, names, hasher, log)
		if err != nil {
			faults = append(faults, fmt.Errorf("auth.source[%d].%w", i, err))
			continue
		}
		secrets.addSource(s.Name, i, backend)
		list = append(list, source.NewSource(source.SourceOptions{
			Name:        s.Name,
			Serves:      func(name string) bool { return !isByDomain(s) && isLocal(name) && s.Wants(name) },
			Backend:     backend,
			Timeout:     s.Timeout,
			Connections: s.Connections,
			Remember:    s.LookupLife,
			Size:        c.Auth.CacheSize,
			ProbeLocal:  s.ProbePasswords,
			ProbeLocate: s.ProbePasswords && !forbidsProbes(c, s),
		}))
	}
	return list, errors.Join(faults...)
}

// sourceBackend returns the Backend of one source. An error begins with the key that has the fault.
func sourceBackend(
	c *config.Config,
	s *config.AuthSource,
	names *auth.Normalizer,
	hasher *auth.Hasher,
	log zerolog.Logger,
) (source.Backend, error) {
	roots, err := cafile.Watch(s.CAFile)
	if err != nil {
		return nil, fmt.Errorf("ca_file: %w", err)
	}
	hashes := source.Hashes{Hasher: hasher, Scheme: s.Scheme, Names: names}
	switch s.Kind {
	case config.SourceLDAP:
		return source.NewLDAP(source.LDAPOptions{
			URLs:          strings.Fields(s.URL),
			StartTLS:      s.StartTLS,
			TLS:           new(tls.Config),
			RenewedRoots:  roots,
			NoPassword:    s.NoPassword,
			ByDomain:      isDomainLookup(c, s),
			BindDN:        s.BindDN,
			BindPassword:  s.BindPassword,
			Base:          s.Base,
			Filter:        s.Filter,
			NameAttribute: s.NameAttribute,
			UserDN:        s.UserDN,
			Place: source.PlaceAttributes{
				Host: s.HostAttribute,
				Port: s.PortAttribute,
				TLS:  s.TLSAttribute,
				User: s.UserAttribute,
			},
		})
	case config.SourceSQL:
		return source.NewSQL(source.SQLOptions{
			DSN:         s.DSN,
			Query:       s.Query,
			ByDomain:    isDomainLookup(c, s),
			Connections: s.Connections,
			Timeout:     s.Timeout,
			Hashes:      hashes,
		})
	case config.SourcePasswdFile:
		scan := func(r io.Reader, visit func(auth.ListedUser)) error {
			return userlist.Scan(r, userlist.Options{Scheme: s.Scheme, Source: true}, visit)
		}
		return source.NewPasswdFile(source.PasswdFileOptions{
			Path:   s.File,
			Scan:   scan,
			Names:  names,
			Hashes: hashes,
			Log:    log.With().Str("source", s.Name).Logger(),
		}), nil
	}
	headers := httpHeader(s.Headers)
	if s.Kind == config.SourceNginx {
		return source.NewNginx(source.NginxOptions{
			URL:          s.URL,
			Headers:      headers,
			RenewedRoots: roots,
			UserAgent:    "Starling/" + ProgramVersion(),
			UsesTLS:      func(client netip.Addr) bool { return !mayOmitTLS(c, client) },
			NoProbe:      !s.ProbePasswords,
		}), nil
	}
	return source.NewHTTP(source.HTTPOptions{
		URL:          s.URL,
		LookupURL:    s.LookupURL,
		Headers:      headers,
		RenewedRoots: roots,
		UserAgent:    "Starling/" + ProgramVersion(),
	}), nil
}

// checkSources returns warnings about the fields of sources that have no effect, and the faults that
// package config cannot find. It connects to no server.
func checkSources(c *config.Config) (warnings []string, err error) {
	names, err := Normalizer(c)
	if err != nil {
		return nil, nil // reported already
	}
	var faults []error
	for i := range c.Auth.Sources {
		backend, err := sourceBackend(c, &c.Auth.Sources[i], names, nil, zerolog.Nop())
		if err != nil {
			faults = append(faults, fmt.Errorf("auth.source[%d].%w", i, err))
			continue
		}
		if file, ok := backend.(*source.PasswdFile); ok {
			key := fmt.Sprintf("auth.source[%d].file", i)
			faults = append(faults, passwdFileFaults(key, c.Auth.Sources[i].File, file.Check())...)
		}
		if b, ok := backend.(ignoredFieldLister); ok && len(b.Ignored()) > 0 {
			const format = "auth.source[%d]: Starling ignores these fields: %s (docs/guides/login-sources.md)"
			warnings = append(warnings, fmt.Sprintf(format, i, strings.Join(b.Ignored(), ", ")))
		}
		faults = append(faults, backend.Close())
	}
	return warnings, errors.Join(faults...)
}

// passwdFileFaults adds the key and the path to each fault of a passwd-file. Otherwise its line
// numbers would seem to be those of the configuration.
func passwdFileFaults(key, path string, err error) []error {
	switch {
	case err == nil:
		return nil
	case isUnreadable(err): // it has the path already
		return []error{atKey(key, err)}
	}
	var faults []error
	for fault := range strings.SplitSeq(err.Error(), "\n") {
		faults = append(faults, fmt.Errorf("%s: %s (in %s)", key, fault, path))
	}
	return faults
}

// sourceWarnings names the fields of sources that have no effect.
func sourceWarnings(c *config.Config) (list []string) {
	list, _ = checkSources(c) // Check reports the errors
	for i := range c.Upstreams {
		u := &c.Upstreams[i]
		if u.Lookup != "" && u.StripDomain && u.Address != "" {
			const format = "upstream[%d]: names that the lookup does not know go to address without their domain; " +
				"so its passwords and restrictions protect only the users of auth.default_domain there"
			list = append(list, fmt.Sprintf(format, i))
		}
		if s := c.AuthSource(u.Lookup); s == nil || s.Kind != config.SourceNginx {
			continue
		}
		for _, name := range []string{config.ProtocolPOP3, config.ProtocolSubmission} {
			address := strings.TrimPrefix(u.Service(name), config.StartTLSPrefix)
			host, _, _ := net.SplitHostPort(address)
			if host != "" {
				const format = "upstream[%d].%s specifies a host, so Auth-Server and Auth-Port are ignored for this protocol"
				list = append(list, fmt.Sprintf(format, i, name))
			}
		}
	}
	return list
}

// An ignoredFieldLister is a source of users that may have fields which Starling ignores.
type ignoredFieldLister interface {
	Ignored() []string
}

var (
	_ ignoredFieldLister = (*source.SQL)(nil)
	_ ignoredFieldLister = (*source.PasswdFile)(nil)
)
