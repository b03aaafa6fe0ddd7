package proxy

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/health"
)

// This file checks servers when somebody asks for the node's status. The director probes only IMAP
// on the servers of pools, and a node that nobody monitors makes no other connections of its own.

const (
	// checkTimeout is the director's limit for a greeting. Other nodes wait longer for the status.
	checkTimeout = 3 * time.Second
	// maxLookupChecks limits the probes of servers that lookups have named, in one check.
	maxLookupChecks = 32
)

// A probeFunc checks one service of one server.
type probeFunc func(context.Context) health.Result

// A reportFunc records the result of a probe.
type reportFunc func(health.Service, health.Result)

// A Backend is a server of a backend. Outside of pools, a service with a port of its own counts as
// a further server.
type Backend struct {
	*health.Server
	Pool bool

	upstream *config.Upstream
	// probes has a probe for each service that the configuration puts on the server. It is nil if
	// only a lookup has named the server.
	probes map[health.Service]probeFunc
}

// Services returns the services that the configuration puts on the server.
func (b Backend) Services() []health.Service {
	var list []health.Service
	for _, service := range health.Probed() {
		if b.probes[service] != nil {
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
	add := func(address string, service health.Service, probe probeFunc) {
		server := p.health.Server(u.Name, address)
		i := slices.IndexFunc(list, func(b Backend) bool { return b.Server == server })
		if i < 0 {
			i = len(list)
			list = append(list, Backend{
				Server:   server,
				Pool:     slices.Contains(u.ServerAddresses(), address),
				upstream: u,
				probes:   make(map[health.Service]probeFunc),
			})
		}
		list[i].probes[service] = probe
	}
	for _, name := range health.Probed() {
		service, err := serviceOf(u, protocolOf(name))
		if err != nil {
			continue
		}
		if len(u.Servers) > 0 && service.host == "" {
			for _, address := range u.ServerAddresses() {
				add(address, name, p.probeOf(u, name, address))
			}
			continue
		}
		if name == health.IMAP {
			if u.Address != "" {
				add(u.HostPort(), name, p.probeOf(u, name, u.HostPort()))
			}
			continue
		}
		server, err := service.at(source.Location{})
		if err == nil {
			add(server.Address, name, func(ctx context.Context) health.Result {
				return probeResult(p.probeAt(ctx, u, protocolOf(name), server))
			})
		}
	}
	return list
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
	for _, b := range p.Backends() {
		// The director judges the servers of pools. A question about the status must not move users.
		report := b.Connected
		if b.Pool {
			report = b.Checked
		}
		for name, probe := range b.probes {
			directorProbes := b.Pool && name == health.IMAP
			if all || !directorProbes && b.CheckDue(name) {
				probing.Go(func() { p.checkService(b.Server, name, probe, report) })
			}
		}
		if b.probes == nil && lookupChecks < maxLookupChecks && b.FailsToConnect(health.IMAP) {
			lookupChecks++
			probe := onlySuccess(p.probeOf(b.upstream, health.IMAP, b.Address()))
			probing.Go(func() { p.checkService(b.Server, health.IMAP, probe, report) })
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

// noGreeting wraps the timeout of a probe, whose own text means nothing to an operator.
type noGreeting struct{ timeout error }

func (noGreeting) Error() string   { return fmt.Sprintf("no greeting within %v", checkTimeout) }
func (e noGreeting) Unwrap() error { return e.timeout }

// checkService probes a service, or waits for the probe that is running.
func (p *Proxy) checkService(server *health.Server, name health.Service, probe probeFunc, report reportFunc) {
	key := server.Upstream() + "/" + server.Address() + " " + string(name)
	p.checks.Do(key, func() (any, error) {
		ctx, cancel := context.WithTimeout(context.Background(), checkTimeout)
		defer cancel()
		result := probe(ctx)
		if result.Outcome == health.Busy && isTimeout(result.Err) {
			result.Err = noGreeting{result.Err}
		}
		report(name, result)
		return nil, nil
	})
}
