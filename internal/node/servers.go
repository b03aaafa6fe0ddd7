package node

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/admin/connections"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/migration/coordinator"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/placement"
)

// servers shows and changes the servers of backends. The full name of a server is UPSTREAM/ADDRESS.
type servers struct {
	config      func() *config.Config
	proxy       *proxy.Proxy
	director    *director.Director
	connections *connections.Cluster
	audit       *coordinator.Audit // nil on a witness
	inCluster   bool
	knownStats  func() map[string]admin.UpstreamServer // of this node
}

func (s *Server) newServers() servers {
	return servers{
		config:      s.config.Load,
		proxy:       s.proxy,
		director:    s.director,
		connections: s.connections,
		audit:       s.audit,
		inCluster:   s.member != nil,
		knownStats:  s.knownServerStats,
	}
}

// An adminDirector implements admin.Director. Its moves protect the mail of migrated users.
type adminDirector struct {
	servers
	migrations *coordinator.Coordinator
}

// serverUp is the state of a server that no administrator has drained or marked as down.
const serverUp = "up"

// Servers implements admin.Director.
func (s servers) Servers(ctx context.Context) (admin.Servers, error) {
	out := admin.Servers{Servers: s.configuredServers()}
	configured := make(map[string]*admin.UpstreamServer)
	for i := range out.Servers {
		server := &out.Servers[i]
		configured[serverID(server.Upstream, server.Address)] = server
	}

	fromLookups := make(map[string]*admin.UpstreamServer)
	var err error
	out.Unanswered, err = s.connections.Each(ctx, connections.Request{Action: connections.ListServers}, func(node string, r connections.Reply) {
		for name, report := range r.Servers {
			server := cmp.Or(configured[name], fromLookups[name])
			if server == nil {
				upstream, address, _ := strings.Cut(name, "/")
				server = &admin.UpstreamServer{Upstream: upstream, Address: address, State: serverUp}
				fromLookups[name] = server
			}
			addReport(server, cmp.Or(node, "this node"), report)
		}
	})
	for _, name := range slices.Sorted(maps.Keys(fromLookups)) {
		out.Servers = append(out.Servers, *fromLookups[name])
	}

	hasPool := slices.ContainsFunc(out.Servers, func(u admin.UpstreamServer) bool { return u.Pool })
	if hasPool && s.inCluster {
		describeVoters(&out, s.director.Health())
	}
	return out, err
}

// configuredServers returns the servers in the configuration, with the decisions of administrators.
func (s servers) configuredServers() []admin.UpstreamServer {
	var list []admin.UpstreamServer
	c := s.config()
	for i := range c.Upstreams {
		u := &c.Upstreams[i]
		isPool := len(u.Servers) > 0
		addresses := u.ServerAddresses()
		if !isPool {
			addresses = []string{u.HostPort()}
		}
		for _, address := range addresses {
			name := serverID(u.Name, address)
			server := admin.UpstreamServer{
				Upstream: u.Name,
				Address:  address,
				Pool:     isPool,
				State:    cmp.Or(s.director.Decided(director.State+name), serverUp),
			}
			if isPool {
				server.Weight = director.WeightOf(s.director.Decided(director.Weight + name))
				server.Last = s.director.IsLast(name)
				server.UnansweredUsers, server.Hanging = s.director.Unanswered(name)
			}
			list = append(list, server)
		}
	}
	return list
}

// addReport adds one node's report about a server to the sum of all nodes.
func addReport(sum *admin.UpstreamServer, node string, report admin.UpstreamServer) {
	sum.Users += report.Users
	if len(report.Failing) > 0 {
		sum.Failing = append(sum.Failing, node)
		slices.Sort(sum.Failing) // the nodes answer in any order
	}
	for _, problem := range report.Problems {
		problem.Node = node
		sum.Problems = append(sum.Problems, problem)
	}
	slices.SortFunc(sum.Problems, func(a, b admin.ServerProblem) int {
		return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.Node, b.Node))
	})
	if sum.UnansweredUsers > 0 { // otherwise nobody waits for the server, as after "down"
		sum.WaitingUsers = firstUsers(append(sum.WaitingUsers, report.WaitingUsers...))
	}
}

func describeVoters(out *admin.Servers, h director.Health) {
	out.Unknown = h.Unknown
	out.NoMajority = h.NoMajority
	out.Differences = h.Differences
	out.Voters = slices.Sorted(maps.Keys(h.Voters))
	for _, name := range out.Voters {
		answers := h.Voters[name]
		if !answers {
			out.Missing = append(out.Missing, name)
		}
	}
}

// ServerOf implements admin.Director.
func (s servers) ServerOf(ctx context.Context, user string) (out admin.UserServer, err error) {
	out = admin.UserServer{User: user, Moved: s.director.Decided(director.Moved + user)}
	record := s.director.PlacementOf(user)
	if record.Switch != "" {
		out.Moved = string(record.Place)
	}
	account, address, err := s.proxy.Find(ctx, user)
	if err != nil || account.Upstream == nil {
		return out, err
	}
	out.Upstream = account.Upstream.Name
	out.Address = address
	c := s.config()
	if i := c.Upstream(user); i >= 0 {
		out.Configured = c.Upstreams[i].Name
	}
	out.OutsidePool = account.PoolKey == ""
	if account.PoolKey != "" {
		out.WithDomain = account.Upstream.KeepTogether == config.KeepDomain
		// A move may concern another name of the account, or its whole domain.
		move := s.director.Decided(s.movedKey(account))
		if record.Switch == "" || placement.Place(move).Upstream() == out.Upstream { // a migration overrides a move at its source
			out.Moved = cmp.Or(move, out.Moved)
		}
		out.Address, out.Used, err = s.director.ServerOf(ctx, out.Upstream, account.PoolKey)
		next := serverID(out.Upstream, out.Address)
		if s.overridesUnanswered(out.Moved) {
			next = out.Moved
		}
		out.UnansweredAt = s.unansweredBeside(account, next)
		isLeaving := next != serverID(out.Upstream, out.Address)
		out.Unanswered = !isLeaving && s.director.StaysForAnswer(out.Upstream, out.Address, account.PoolKey)
		out.NoQuorum = s.inCluster && !out.Used && s.director.Health().NoMajority != nil
		return out, err
	}
	request := connections.Request{Action: connections.ListConnections, Which: admin.Selection{User: user}}
	_, err = s.connections.Each(ctx, request, func(_ string, r connections.Reply) {
		out.Used = out.Used || len(r.Connections) > 0
	})
	return out, err
}

// overridesUnanswered reports whether a move to this target takes a user away from unanswered work.
func (s servers) overridesUnanswered(target string) bool {
	h := s.director.Health()
	_, inPool := h.Servers[target]
	return inPool && s.director.InUse(target) && !slices.Contains(h.Unreachable, target)
}

// unansweredBeside returns the servers of an account's pool, except one, that have not answered its work.
func (s servers) unansweredBeside(account proxy.Account, except string) (names []string) {
	pool := account.Upstream
	for _, address := range pool.ServerAddresses() {
		name := serverID(pool.Name, address)
		if name != except && s.director.StaysForAnswer(pool.Name, address, account.PoolKey) {
			names = append(names, name)
		}
	}
	return names
}
