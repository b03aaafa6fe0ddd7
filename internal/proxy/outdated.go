package proxy

import (
	"fmt"
	"slices"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/network/hostport"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
)

// Outdated reports whether a reload concerns a passthrough session. old is the configuration before it.
func (p *Proxy) Outdated(old *config.Config, s *passthrough.Session) bool {
	before := upstreamNamed(old, s.Upstream)
	now := p.UpstreamOf(s.User)
	switch {
	case now == nil && s.Upstream == "":
		return false // the user stays local
	case now == nil || before == nil || now.Name != before.Name:
		return p.Displaced(s)
	case s.Service == passthrough.Submission && hasLeftPool(before, now, s.Server): // the director ends the others
		return true
	}
	return serviceRevision(*before, s.Service) != serviceRevision(*now, s.Service)
}

func hasLeftPool(before, now *config.Upstream, address string) bool {
	host := hostport.Host(address)
	return inPool(before, host) && !inPool(now, host)
}

// Displaced reports whether a session must end after its user's mail has got another place. Only a
// submission stays, and only if the configuration shows that its server is the same.
func (p *Proxy) Displaced(s *passthrough.Session) bool {
	return s.Service != passthrough.Submission || p.submissionAddress(s.User) != s.Server
}

// submissionAddress returns the submission server of a user, or "" if only a login can find it.
func (p *Proxy) submissionAddress(user string) string {
	u := p.UpstreamOf(user)
	if u == nil {
		server, _ := localServer(p.o.Config(), auth.ProtocolSMTP) // without one, the address is empty
		return server.Address
	}
	service, err := serviceOf(u, auth.ProtocolSMTP)
	if err != nil || service.host == "" && manyServers(u) {
		return ""
	}
	server, err := service.at(source.Location{})
	if err != nil {
		return ""
	}
	return server.Address
}

// serviceRevision is revision for a passthrough service. Like a relayed client, its session has a
// connection of its own.
func serviceRevision(u config.Upstream, name passthrough.Service) string {
	sendsProxy := slices.Contains(u.SendProxy, string(name))
	var hosts string
	if len(u.Servers) == 0 {
		hosts = withPort(u.HostPort(), "") // the port is IMAP's
	}
	service, err := serviceOf(&u, Protocol(name))
	if err == nil && service.host != "" {
		hosts = ""
		u.Servers = nil
	}
	u.Mode = config.ModeRelay
	u.Address = hosts
	u.SendProxy = nil
	u.KeepSeparator = false
	u.ForwardAddress = false
	u.Idle = false
	u.PreferNotify = false
	u.Compress = false
	return fmt.Sprint(revision(u), sendsProxy)
}
