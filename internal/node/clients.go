package node

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/admin/connections"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/proxy/health"
	"github.com/starling-mail/starling/mailbox"
)

func (n *Node) newLocalClients() *connections.Local {
	return &connections.Local{
		IMAP:         n.imap,
		Passthrough:  n.passthrough,
		LMTP:         n.lmtp,
		Stages:       &n.frontends.Stages,
		Proxy:        n.proxy,
		Upstreams:    n.upstreams,
		ForgetLogins: n.forgetLogins,
	}
}

func (s *Server) answerHere(ctx context.Context, r connections.Request) (connections.Reply, error) {
	network, err := r.Which.Network()
	if err != nil {
		return connections.Reply{}, &mailbox.Error{Kind: mailbox.Cannot, Op: "select connections", Err: err}
	}
	which := imapserver.Selection{User: r.Which.User, Address: network, LoginID: r.Which.LoginID}
	switch r.Action {
	case connections.ListConnections:
		reply := s.clients.List(which, r.After)
		if r.OtherNamesOf != "" {
			unrelated := func(c admin.Connection) bool { return !s.proxy.MayBeSameAccount(r.OtherNamesOf, c.User) }
			reply.Connections = slices.DeleteFunc(reply.Connections, unrelated)
		}
		return reply, nil
	case connections.EndConnections:
		if r.Planned {
			s.logOutMoved(which.User)
			return connections.Reply{}, nil
		}
		return connections.Reply{Ended: s.kick(which)}, nil
	case connections.CountLoggedOut:
		ended, err := s.clients.AwaitLogout(ctx, which.User)
		return connections.Reply{Ended: ended}, err
	case connections.ListLockouts:
		return connections.Reply{Lockouts: s.auth.Lockouts(r.Which.User, network.Addr())}, nil
	case connections.UnlockLogins:
		return connections.Reply{Unlocked: s.unlockHere(ctx, r.Which.User, network)}, nil
	case connections.ListRecipients, connections.ListSuccesses:
		return s.answerSuccesses(r), nil
	case connections.CountDatagrams:
		return s.answerDatagrams(r.Node), nil
	case connections.ListRefusals:
		return connections.Reply{Refusals: s.auth.Refusals()}, nil
	case connections.ReleaseClients:
		return s.release(r.Release), nil
	case connections.ListServers:
		return connections.Reply{Servers: s.serverStats()}, nil
	case connections.DescribeUser:
		return connections.Reply{User: s.clients.UserState(which.User)}, nil
	case connections.ListEvents:
		return connections.Reply{Events: s.describeEvents(ctx, r.MaxDead)}, nil
	case connections.ChangeEvents:
		changed, err := s.admin.ChangeLocalEvents(ctx, r.Change)
		return connections.Reply{Changed: changed}, err
	case connections.ReadClock:
		return connections.Reply{Time: time.Now()}, nil
	case connections.ReadJournal:
		return connections.Reply{Journal: s.frontends.Stages.Journal()}, nil
	case connections.DescribeNode:
		return connections.Reply{Node: new(s.describe())}, nil
	}
	return connections.Reply{}, &mailbox.Error{
		Kind: mailbox.Cannot,
		Op:   "ask for connections",
		Text: "this version has no such request",
	}
}

// unlockHere lifts a throttle on this node.
func (s *Server) unlockHere(ctx context.Context, user string, network netip.Prefix) (out admin.Unlocked) {
	for _, a := range []*auth.Authenticator{s.auth, s.operatorAuth.Load()} {
		if a == nil {
			continue
		}
		found, stillThrottled := a.Unlock(ctx, user, network)
		if found {
			out.Nodes = 1
		}
		out.StillThrottled = append(out.StillThrottled, stillThrottled...)
	}
	return out
}

// adminClients implements admin.Connections.
type adminClients struct {
	*connections.Cluster
	*connections.Reporter
	server *Server
}

// OtherNames implements admin.Connections.
func (c adminClients) OtherNames(ctx context.Context, user string) (names []string, err error) {
	if !c.server.onUpstream(user) {
		return nil, nil
	}
	request := connections.Request{Action: connections.ListConnections, OtherNamesOf: user}
	_, err = c.Each(ctx, request, func(_ string, r connections.Reply) {
		for _, connection := range r.Connections {
			if c.server.proxy.MayBeSameAccount(user, connection.User) { // a node may have ignored the filter
				names = append(names, connection.User)
			}
		}
	})
	return names, err
}

// newAdminClients returns admin.Service.Clients. director may be nil.
func (s *Server) newAdminClients(director admin.Director) adminClients {
	reporter := &connections.Reporter{
		Cluster:  s.connections,
		Config:   s.config.Load,
		Names:    s.names,
		Proxy:    s.proxy,
		Director: director,
		Status:   s.summarizeStatus,
	}
	return adminClients{Cluster: s.connections, Reporter: reporter, server: s}
}

// CheckMailboxes implements admin.Connections.
func (c adminClients) CheckMailboxes(ctx context.Context, user string) error {
	if c.server.upstreams == nil {
		return nil
	}
	c.server.hint(user)
	return pause.Sleep(ctx, health.StuckAfter+time.Second)
}
