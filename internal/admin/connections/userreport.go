package connections

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/status"
)

// A Reporter describes a user for administrators.
type Reporter struct {
	Cluster  *Cluster
	Config   func() *config.Config // the configuration in effect
	Names    *auth.Normalizer
	Proxy    *proxy.Proxy
	Director admin.Director // nil without backends
	Status   func(context.Context) (status.Summary, error)
}

// ReportUser implements admin.Connections.
func (r *Reporter) ReportUser(ctx context.Context, user string, aliases []string) (admin.UserReport, error) {
	// The account may have another name than the login, and the nodes know only that one.
	why, account, explainErr := r.Proxy.Explain(ctx, user)
	report := admin.UserReport{User: account}
	which := admin.Selection{User: account}

	// The questions run together, because each waits for nodes that do not answer.
	var asking sync.WaitGroup
	var withoutState []string
	var server string
	var failedLogins []admin.Refusal
	var summary status.Summary
	var err error
	asking.Go(func() {
		report.Unanswered, err = r.Cluster.Connections(ctx, which, func(c admin.Connection) {
			report.Connections = append(report.Connections, c)
		})
	})
	asking.Go(func() { server, withoutState = r.addUserStates(ctx, which, &report) })
	asking.Go(func() { failedLogins = r.failedLogins(ctx, append([]string{user, account}, aliases...)) })
	asking.Go(func() { report.Backend = r.backendOf(ctx, user, why, explainErr) })
	asking.Go(func() { summary, _ = r.Status(ctx) }) // the question for the clients reports failures
	asking.Wait()

	report.Backend.Address = cmp.Or(report.Backend.Address, server)
	report.Backend.Problems = append(report.Backend.Problems, userProblems(summary.Problems, account, report.Backend)...)
	report.Refusals = append(report.Refusals, failedLogins...)
	report.Unanswered = append(report.Unanswered, withoutState...)
	slices.Sort(report.Unanswered)
	report.Unanswered = slices.Compact(report.Unanswered)
	return report, err
}

// addUserStates adds the UserState of each node to report. It returns a server at which the user is
// logged in, or "", and the nodes that gave no state.
func (r *Reporter) addUserStates(
	ctx context.Context, which admin.Selection, report *admin.UserReport,
) (server string, unanswered []string) {
	// The question for the clients reports a failure of this node.
	unanswered, _ = r.Cluster.Each(ctx, Request{Action: DescribeUser, Which: which}, func(node string, reply Reply) {
		server = cmp.Or(server, reply.User.Server)
		report.Served = report.Served || reply.User.Served
		for _, c := range reply.User.ServerConnections {
			c.Node = node
			report.ServerConnections = append(report.ServerConnections, c)
		}
		for _, m := range reply.User.Mailboxes {
			m.Node = node
			report.Mailboxes = append(report.Mailboxes, m)
		}
		for _, refusal := range reply.User.Refusals {
			refusal.Node = node
			report.Refusals = append(report.Refusals, refusal)
		}
		for _, login := range reply.User.SlowLogins {
			login.Node = node
			report.SlowLogins = append(report.SlowLogins, login)
		}
	})
	return server, unanswered
}

// failedLogins returns the failed logins on all nodes with one of these normalised names.
func (r *Reporter) failedLogins(ctx context.Context, names []string) (list []admin.Refusal) {
	all, _, _ := r.Cluster.Refusals(ctx) // the question for the clients reports failures
	for _, refusal := range all {
		name, err := r.Names.Normalize(refusal.User)
		if err == nil && slices.Contains(names, name) {
			list = append(list, failedLogin(refusal))
		}
	}
	return list
}

func failedLogin(r auth.Refusal) admin.Refusal {
	out := admin.Refusal{
		Last:     r.Last,
		Count:    r.Count,
		Node:     r.Node,
		Protocol: r.Protocol,
		Command:  "login",
		Reason:   r.Reason,
		Text:     r.Text,
	}
	if r.Address.IsValid() {
		out.Address = r.Address.String()
	}
	return out
}

// backendOf completes the result of Proxy.Explain by the user's server.
func (r *Reporter) backendOf(ctx context.Context, user string, why []string, err error) admin.Backend {
	backend := admin.Backend{Why: why}
	u := r.Proxy.UpstreamOf(user)
	if u == nil || r.Director == nil {
		return backend
	}
	backend.Relay = u.Mode == config.ModeRelay
	var found admin.UserServer
	if err == nil {
		found, err = r.Director.ServerOf(ctx, user)
	}
	backend.Upstream = cmp.Or(found.Upstream, u.Name)
	if errors.Is(err, source.ErrNoLookup) {
		backend.Why = append(backend.Why, "the lookup "+u.Lookup+" chooses the backend at each login, since it needs the password")
		return backend
	}
	if err != nil {
		backend.Problems = []string{"the user's backend cannot be determined: " + err.Error()}
		return backend
	}
	backend.Address = found.Address
	backend.Pool = slices.ContainsFunc(r.Config().Upstreams, func(u config.Upstream) bool {
		return u.Name == found.Upstream && slices.Contains(u.ServerAddresses(), found.Address)
	})
	if backend.Pool {
		backend.Why = append(backend.Why, explainPool(found))
	}
	return backend
}

// explainPool says why a user has a server of a pool.
func explainPool(found admin.UserServer) string {
	_, movedTo, toServer := strings.Cut(found.Moved, "/")
	switch {
	case toServer && movedTo == found.Address:
		return "an administrator has moved the user to this backend of the pool"
	case toServer:
		return "an administrator has moved the user to " + movedTo + ", but the pool uses this backend for now"
	case found.Used:
		return "the pool keeps all sessions of the user on this backend"
	}
	return "the pool will choose this backend at the next login, based on the hash of the name and the weights"
}
