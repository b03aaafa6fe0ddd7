package node

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/logincheck"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
	"github.com/starling-mail/starling/mailbox"
)

// A passthroughLogins ends the passthrough sessions whose login is no longer valid.
type passthroughLogins struct {
	node    *Node
	changes atomic.Uint64 // counts the calls of endOutdated and compareRights
}

// newPassthrough returns the server for the listeners of POP3, ManageSieve and submission.
func (n *Node) newPassthrough(c *config.Config, hostname string) *passthrough.Server {
	o := passthrough.Options{
		Mechanisms:     n.passthroughMechanisms,
		Login:          n.passthroughLogins.logIn,
		Servers:        n.proxy.Servers,
		Frontends:      &n.frontends,
		Trace:          n.traces,
		MaxConnections: c.Proxy.MaxRelayed,
		LoginTimeout:   c.IMAP.LoginTimeout,
		DialTimeout:    proxy.ServiceLoginTimeout(c),
		WriteTimeout:   min(c.IMAP.PeerWriteTimeout, c.IMAP.WriteTimeout),
		ReaderTimeout:  c.IMAP.WriteTimeout,
		Hostname:       hostname,
		Greeting:       func() string { return n.config.Load().Server.Greeting },
		Log:            n.log,
	}
	if n.certs != nil {
		o.TLS = n.certs.Config()
	}
	return passthrough.New(o)
}

// passthroughMechanisms returns the mechanisms in which the client sends a password or a token, which the
// node can pass on to the user's server. SCRAM and EXTERNAL have neither.
func (n *Node) passthroughMechanisms() []string {
	return slices.DeleteFunc(slices.Clone(n.auth.Mechanisms()), func(m string) bool {
		_, ok := auth.NewSASLServer(m, nil)
		return !ok || m == "EXTERNAL"
	})
}

// servePassthrough serves the clients of a listener.
func (s *Server) servePassthrough(ctx context.Context, l listener) error {
	o := passthrough.ListenerOptions{
		Service:     passthrough.Service(strings.TrimSuffix(l.Protocol, "s")), // pop3s and submissions
		ImplicitTLS: l.Protocol == config.ProtocolPOP3S || l.Protocol == config.ProtocolSubmissions,
		ProxyFrom:   l.ProxyFrom,
		Plaintext:   func(remote netip.Addr) bool { return mayOmitTLS(s.config.Load(), remote) },
	}
	return s.passthrough.Serve(ctx, l, o)
}

// mayOmitTLS reports whether clients with this address may log in without TLS.
func mayOmitTLS(c *config.Config, remote netip.Addr) bool {
	switch c.IMAP.PlaintextAuth {
	case config.PlaintextAlways:
		return true
	case config.PlaintextLoopback:
		return remote.IsLoopback()
	}
	return false
}

// logIn verifies and records a login. It implements passthrough.Options.Login.
func (r *passthroughLogins) logIn(
	ctx context.Context,
	service passthrough.Service,
	remote netip.Addr,
	c auth.Credentials,
	connect func(context.Context, *passthrough.Target) error,
) (*passthrough.Target, error) {
	changesBefore := r.changes.Load()
	c.Protocol = proxy.Protocol(service)
	t, err := r.node.proxy.PassThrough(ctx, r.node.auth, remote, c, connect)
	if err != nil {
		return nil, err
	}
	recordedProtocol := string(service)
	if service == passthrough.Submission {
		recordedProtocol = auth.ProtocolSMTP // the same as in verifyOnly.Authenticate
	}
	r.node.lastLogins.record(&t.Login, remote, recordedProtocol)
	// The event of a change may have come before the session existed.
	if changesBefore != r.changes.Load() && r.outdated(ctx, &t.Login) {
		if t.Done != nil {
			t.Done()
		}
		return nil, auth.ErrCredentials
	}
	return t, nil
}

// onEvents ends the sessions whose clients could not log in again after a change of their user.
func (r *passthroughLogins) onEvents(events []mailbox.Event) {
	for _, e := range events {
		switch {
		case e.EndsConnections():
			ended := r.endOutdated(func(s *passthrough.Session) bool { return concernsSession(e, s) })
			r.node.imap.CountEnded(e.Name, ended)
		case e.Kind == mailbox.EventCredentialsChanged:
			r.compareRights(e.Account)
		}
	}
}

// concernsSession reports whether an event is about the user of a session, or about the
// administrator who has logged in for this user.
func concernsSession(e mailbox.Event, s *passthrough.Session) bool {
	if s.Login.Bridged() { // the session has the account on the backend
		return s.User == e.Name || s.User == e.OldUserName()
	}
	if s.Account == e.Account {
		return true
	}
	return s.Login.Agent != nil && s.Login.Agent.Account == e.Account
}

// endOutdated ends the matching sessions whose clients could not log in again in the same way. It
// returns the number of those that were logged in.
func (r *passthroughLogins) endOutdated(match func(*passthrough.Session) bool) (ended int) {
	r.changes.Add(1)
	for _, s := range r.node.passthrough.Sessions(match) {
		if !r.outdated(context.Background(), &s.Login) {
			continue
		}
		s.End(frontend.Changed)
		if s.ID != "" {
			ended++
		}
	}
	return ended
}

// compareRights follows a change that leaves the user's passwords valid. Such a change can only
// take away an alias, or bar an administrator from acting for the user.
func (r *passthroughLogins) compareRights(account mailbox.AccountID) {
	r.changes.Add(1)
	canLose := func(s *passthrough.Session) bool {
		return s.Account == account && !s.Login.OnBackend && (len(s.Login.UsedAliases) > 0 || s.Login.Agent != nil)
	}
	for _, s := range r.node.passthrough.Sessions(canLose) {
		// Without the password: its hash may have been renewed since the login.
		if !r.valid(context.Background(), s.Login, nil) {
			s.End(frontend.Changed)
		}
	}
}

// outdated compares the login of a local or bridged user with the store. A login that the store cannot
// confirm counts as outdated.
func (r *passthroughLogins) outdated(ctx context.Context, login *auth.Login) bool {
	if login.Method == auth.ByBackend {
		return false
	}
	return !r.valid(ctx, *login, func(hash string) bool { return hash == login.Hash })
}

// valid compares a login with the store.
func (r *passthroughLogins) valid(ctx context.Context, login auth.Login, used logincheck.Used) bool {
	login.Admin = false // the role gives these sessions no rights
	u, err := r.node.local.User(ctx, login.Name)
	return logincheck.Compare(ctx, r.node.local, logincheck.Of(&login), used, u, err) == logincheck.Valid
}
