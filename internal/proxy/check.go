package proxy

import (
	"context"
	"crypto/sha256"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/health"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
)

// This file checks servers when somebody asks for the node's status. The director probes only IMAP
// on the servers of pools, and a node that nobody monitors makes no other connections of its own.

const (
	// checkTimeout is the director's limit for a greeting. Other nodes wait longer for the status.
	checkTimeout = 3 * time.Second
	// maxLookupChecks limits the probes of servers that lookups have named, in one check.
	maxLookupChecks = 32
)

// A checkFunc checks one service of one server, and returns within checkTimeout.
type checkFunc func(*health.Server, health.Service, reportFunc)

// A probeFunc waits for the greeting of one service of one server.
type probeFunc func(context.Context) health.Result

// A reportFunc records the result of a probe.
type reportFunc func(health.Service, health.Result)

// A Backend is a server of a backend. Outside of pools, a service with a port of its own counts as
// a further server.
type Backend struct {
	*health.Server
	Pool bool

	upstream *config.Upstream
	// checks has a check for each service that the configuration puts on the server. It is nil if
	// only a lookup has named the server.
	checks map[health.Service]checkFunc
}

// Symptoms leaves out the last checks of services that a reload has moved to another server.
func (b Backend) Symptoms() health.Symptoms {
	symptoms := b.Server.Symptoms()
	hasMoved := func(name health.Service) bool { return b.checks != nil && b.checks[name] == nil }
	symptoms.Checks = slices.DeleteFunc(symptoms.Checks, func(s health.Status) bool { return hasMoved(s.Service) })
	symptoms.SlowServices = slices.DeleteFunc(symptoms.SlowServices, hasMoved)
	return symptoms
}

// Services returns the services that the configuration puts on the server.
func (b Backend) Services() []health.Service {
	var list []health.Service
	for _, service := range health.Probed() {
		if b.checks[service] != nil {
			list = append(list, service)
		}
	}
	return list
}

// Backends returns the servers of the configuration, and those that lookups have named.
func (p *Proxy) Backends() []Backend {
	var list []Backend
	upstreams := p.o.Config().Upstreams
	lookups := make(map[string]*config.Upstream)
	for i := range upstreams {
		u := &upstreams[i]
		list = append(list, p.configuredBackends(u)...)
		if u.Lookup != "" {
			lookups[u.Name] = u
		}
	}
	configured := make(map[*health.Server]bool)
	for _, b := range list {
		configured[b.Server] = true
	}
	for _, s := range p.health.Unpinned() {
		u := lookups[s.Upstream()]
		if u != nil && !configured[s] {
			list = append(list, Backend{Server: s, upstream: u})
		}
	}
	for _, b := range list {
		b.UseMaster(masterFingerprint(b.upstream))
	}
	return list
}

func (p *Proxy) configuredBackends(u *config.Upstream) []Backend {
	var list []Backend
	add := func(address string, service health.Service, check checkFunc) {
		server := p.health.Server(u.Name, address)
		i := slices.IndexFunc(list, func(b Backend) bool { return b.Server == server })
		if i < 0 {
			i = len(list)
			list = append(list, Backend{
				Server:   server,
				Pool:     slices.Contains(u.ServerAddresses(), address),
				upstream: u,
				checks:   make(map[health.Service]checkFunc),
			})
		}
		list[i].checks[service] = check
	}
	for _, name := range health.Probed() {
		service, err := serviceOf(u, protocolOf(name))
		if err != nil {
			continue
		}
		if len(u.Servers) > 0 && service.host == "" {
			for _, address := range u.ServerAddresses() {
				add(address, name, p.checkInPool(u, name, address))
			}
			continue
		}
		if name == health.IMAP {
			if u.Address != "" {
				add(u.HostPort(), name, p.probing(p.probeOf(u, name, u.HostPort())))
			}
			continue
		}
		server, err := service.at(source.Location{})
		if err == nil {
			add(server.Address, name, p.checkAt(u, name, server))
		}
	}
	return list
}

// checkAt returns the check for a service with a port of its own.
func (p *Proxy) checkAt(u *config.Upstream, name health.Service, server Server) checkFunc {
	if isInspected(name) {
		return p.inspecting(func() (*passthrough.Target, error) { return p.target(u, protocolOf(name), server) })
	}
	return p.probing(func(ctx context.Context) health.Result {
		return probeResult(p.probeAt(ctx, u, protocolOf(name), server))
	})
}

// checkInPool returns the check for a service of the pool's server with this IMAP address.
func (p *Proxy) checkInPool(u *config.Upstream, name health.Service, address string) checkFunc {
	if !isInspected(name) {
		return p.probing(p.probeOf(u, name, address))
	}
	return p.inspecting(func() (*passthrough.Target, error) {
		service, _ := serviceOf(u, protocolOf(name)) // the caller has found it
		server, err := service.at(poolServer(address))
		if err != nil {
			return nil, err
		}
		return p.target(u, protocolOf(name), server)
	})
}

// probeOf returns Probe for one service of the server with this IMAP address.
func (p *Proxy) probeOf(u *config.Upstream, name health.Service, address string) probeFunc {
	return func(ctx context.Context) health.Result { return p.Probe(u)(ctx, name, address) }
}

// masterFingerprint identifies the credentials of a backend's master user.
func masterFingerprint(u *config.Upstream) string {
	credentials := []string{u.Login, u.MasterUser, u.MasterPassword, u.MasterStyle}
	sum := sha256.Sum256([]byte(strings.Join(credentials, "\x00")))
	return string(sum[:])
}

// isMaster reports whether a login was the master user's. agent is the authentication identity of
// SASL PLAIN, if that differs from the account.
func isMaster(u *config.Upstream, loginName, agent string) bool {
	if u.Login != config.LoginMaster {
		return false
	}
	if u.MasterStyle == config.MasterSeparator {
		_, suffix := cutMaster(u, loginName)
		return suffix == u.MasterSeparator+u.MasterUser
	}
	return agent == u.MasterUser
}

// CheckBackends probes the services that have been quiet or have failed, and waits for the results.
// With all, it probes every service of the configuration.
func (p *Proxy) CheckBackends(all bool) {
	var probing sync.WaitGroup
	defer probing.Wait()
	lookupChecks := 0
	backends := p.Backends()
	if submission, found := p.LocalSubmission(); found {
		backends = append(backends, submission)
	}
	for _, b := range backends {
		// The director judges the servers of pools. A question about the status must not move users.
		report := b.Connected
		if b.Pool {
			report = b.Checked
		}
		for name, check := range b.checks {
			directorProbes := b.Pool && name == health.IMAP
			if all || !directorProbes && b.CheckDue(name) {
				probing.Go(func() { check(b.Server, name, report) })
			}
		}
		if b.checks == nil && lookupChecks < maxLookupChecks && b.FailsToConnect(health.IMAP) {
			lookupChecks++
			check := p.probing(onlySuccess(p.probeOf(b.upstream, health.IMAP, b.Address())))
			probing.Go(func() { check(b.Server, health.IMAP, report) })
		}
	}
}

// onlySuccess is for servers that a lookup has named. They may need other TLS settings than the
// backend's, or be retired, so a failed probe shows nothing.
func onlySuccess(probe probeFunc) probeFunc {
	return func(ctx context.Context) health.Result {
		result := probe(ctx)
		if result.Outcome != health.OK {
			return health.Result{Outcome: health.Neutral}
		}
		return result
	}
}

// probing returns the check that runs a probe, or waits for the one that is running.
func (p *Proxy) probing(probe probeFunc) checkFunc {
	return func(server *health.Server, name health.Service, report reportFunc) {
		p.checks.Do(checkKey(server, name), func() (any, error) {
			ctx, cancel := context.WithTimeout(context.Background(), checkTimeout)
			defer cancel()
			report(name, explainTimeout(probe(ctx), "greeting", checkTimeout))
			return nil, nil
		})
	}
}

func checkKey(server *health.Server, name health.Service) string {
	return server.Upstream() + "/" + server.Address() + " " + string(name)
}
