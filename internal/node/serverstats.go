package node

import (
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/health"
	"github.com/starling-mail/starling/internal/status"
)

// serverID returns the name by which a server is known in the whole cluster: UPSTREAM/ADDRESS.
func serverID(upstream, address string) string {
	return upstream + "/" + address
}

// hasOneServer reports whether all users of a backend are on the server at its address.
func hasOneServer(u *config.Upstream) bool {
	return len(u.Servers) == 0 && u.Lookup == ""
}

// serverMetrics is namedServers for monitoring, where a server is down if "imapd status" judges so.
func (s *Server) serverMetrics() []mailstore.UpstreamServer {
	var facts status.Facts
	s.addBackendFacts(&facts)
	backends := make(map[string]*status.BackendFacts)
	for i := range facts.Backends {
		b := &facts.Backends[i]
		backends[serverID(b.Upstream, b.Address)] = b
	}

	list := append(s.singleServers(), s.namedServers()...)
	for i := range list {
		server := &list[i]
		b := backends[serverID(server.Upstream, server.Name)]
		if b == nil { // a reload is adding or removing it
			continue
		}
		server.Down = b.HasOutage()
		server.Full = server.Full || slices.ContainsFunc(b.Statuses, func(s health.Status) bool { return s.State == health.Full })
	}
	return list
}

// singleServers returns the statistics of the backends with only one server.
func (n *Node) singleServers() (list []mailstore.UpstreamServer) {
	c := n.config.Load()
	for _, s := range n.upstreamStats() {
		i := slices.IndexFunc(c.Upstreams, func(u config.Upstream) bool { return u.Name == s.Name })
		if i >= 0 && hasOneServer(&c.Upstreams[i]) {
			server := mailstore.UpstreamServer{Upstream: s.Name, UpstreamStats: s}
			server.Name = c.Upstreams[i].HostPort()
			list = append(list, server)
		}
	}
	return list
}

// namedServers returns the statistics of each server that a pool or a lookup names. For a pool, the
// director knows more than the IMAP connections: it probes the servers, and holds users of all protocols.
func (n *Node) namedServers() []mailstore.UpstreamServer {
	list := n.upstreams.ServerStats()
	held := n.director.Held()
	unreachable := n.director.Health().Unreachable
	c := n.config.Load()
	for i := range c.Upstreams {
		u := &c.Upstreams[i]
		for _, address := range u.ServerAddresses() {
			at := slices.IndexFunc(list, func(s mailstore.UpstreamServer) bool { return s.Upstream == u.Name && s.Name == address })
			if at < 0 {
				at = len(list)
				list = append(list, mailstore.UpstreamServer{
					Upstream: u.Name,
					Name:     address,
				})
			}
			id := serverID(u.Name, address)
			list[at].Users = held[id]
			list[at].Down = slices.Contains(unreachable, id)
		}
	}
	return list
}

// serverStats returns this node's use of each server (UPSTREAM/ADDRESS).
func (n *Node) serverStats() map[string]admin.UpstreamServer {
	if n.upstreams == nil {
		return nil
	}
	n.proxy.CheckBackends(false)
	return n.knownServerStats()
}

// knownServerStats is serverStats without any probe.
func (n *Node) knownServerStats() map[string]admin.UpstreamServer {
	list := make(map[string]admin.UpstreamServer)
	for _, s := range append(n.singleServers(), n.namedServers()...) {
		one := admin.UpstreamServer{Users: s.Users}
		if s.Down {
			one.Failing = []string{""} // this node
		}
		list[serverID(s.Upstream, s.Name)] = one
	}
	for name, statuses := range n.reportedStatuses() {
		one := list[name]
		one.Problems = serverProblems(statuses, len(one.Failing) > 0)
		if len(one.Problems) > 0 {
			list[name] = one
		}
	}
	n.addReplacedInboxes(list)
	n.addWaitingUsers(list)
	return list
}

// reportedStatuses is serviceStatuses with the judgement of "imapd status", which also counts failed probes.
func (n *Node) reportedStatuses() map[string][]health.Status {
	statuses := n.serviceStatuses()
	pools := n.director.Health().Servers
	for _, b := range n.proxy.Backends() {
		name := serverID(b.Upstream(), b.Address())
		facts := status.BackendFacts{
			Decided:    n.director.Decided(director.State + name),
			Statuses:   statuses[name],
			Symptoms:   b.Symptoms(),
			PoolServer: status.PoolServer(pools[name]),
		}
		for _, fault := range facts.FaultsBesideIMAP() {
			isSameService := func(s health.Status) bool { return s.Service == fault.Service }
			statuses[name] = append(slices.DeleteFunc(statuses[name], isSameService), fault)
		}
	}
	return statuses
}

// addWaitingUsers names the users whose work of this node the servers of pools have not answered.
func (n *Node) addWaitingUsers(list map[string]admin.UpstreamServer) {
	for _, b := range n.proxy.Backends() {
		name := serverID(b.Upstream(), b.Address())
		server, listed := list[name]
		if listed && b.Pool {
			server.WaitingUsers = firstUsers(b.Unanswered().Accounts)
			list[name] = server
		}
	}
}

// firstUsers returns the first different names, for admin.UpstreamServer.WaitingUsers.
func firstUsers(names []string) []string {
	const most = 20
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	return names[:min(len(names), most)]
}

// sessionEvidence is how long data from a server outside of a pool shows that it has sessions. It is
// longer than the interval at which idle connections are renewed or polled by default.
const sessionEvidence = 30 * time.Minute

// serviceStatuses returns the services that are not healthy, by server (UPSTREAM/ADDRESS).
func (n *Node) serviceStatuses() map[string][]health.Status {
	statuses := n.director.Health().Services
	upstreams := n.config.Load().Upstreams
	for _, s := range n.proxy.Health().Unpinned() {
		configured := slices.ContainsFunc(upstreams, func(u config.Upstream) bool { return u.Name == s.Upstream() })
		if configured {
			hasSessions := time.Since(s.LastHeard()) < sessionEvidence
			statuses[serverID(s.Upstream(), s.Address())] = s.Statuses(hasSessions)
		}
	}
	return statuses
}

// serverProblems converts statuses for administrators. If the server is reported as unreachable
// already, its IMAP service is left out.
func serverProblems(statuses []health.Status, unreachable bool) (list []admin.ServerProblem) {
	for _, status := range statuses {
		reported := unreachable && status.Service == health.IMAP
		if status.State < health.Full || reported {
			continue
		}
		list = append(list, admin.ServerProblem{
			Service: string(status.Service),
			State:   status.State.String(),
			Error:   status.Err.Error(),
		})
	}
	return list
}
