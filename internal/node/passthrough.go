package node

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/starling-mail/starling/auth"
	"github.com/starling-mail/starling/config"
	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
	"github.com/starling-mail/starling/mailbox"
)

// A passthroughLogins ends the passthrough sessions whose login is no longer valid.
type passthroughLogins struct {
	*Node
	changes atomic.Uint64 // counts the calls of endOutdated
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
		DialTimeout:    c.IMAP.LoginTimeout / 2,
		WriteTimeout:   c.IMAP.WriteTimeout,
		Hostname:       hostname,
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
	t, err := r.proxy.PassThrough(ctx, r.auth, remote, c, connect)
	if err != nil {
		return nil, err
	}
	recordedProtocol := string(service)
	if service == passthrough.Submission {
		recordedProtocol = auth.ProtocolSMTP // the same as in verifyOnly.LoginAs
	}
	r.lastLogins.record(&t.User, remote, recordedProtocol)
	// The event of a change may have come before the session existed.
	if changesBefore != r.changes.Load() && r.outdated(ctx, &t.User) {
		if t.Done != nil {
			t.Done()
		}
		return nil, auth.ErrCredentials
	}
	return t, nil
}

// onEvents ends the sessions of users whose password was changed, or who were disabled or removed.
func (r *passthroughLogins) onEvents(events []mailbox.Event) {
	for _, e := range events {
		if e.EndsConnections() {
			r.endOutdated(func(s *passthrough.Session) bool { return concernsSession(e, s) })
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

// endOutdated ends the matching sessions whose clients could not log in again in the same way.
func (r *passthroughLogins) endOutdated(match func(*passthrough.Session) bool) {
	r.changes.Add(1)
	for _, s := range r.passthrough.Sessions(match) {
		if r.outdated(context.Background(), &s.Login) {
			s.End(frontend.Changed)
		}
	}
}

// outdated compares a local user with the store, as imapserver does for its connections.
// login.Password is the hash of the password that was used, perhaps an app password or that of the
// administrator. A login that the store cannot confirm counts as outdated.
func (r *passthroughLogins) outdated(ctx context.Context, login *mailbox.User) bool {
	verifiedByUpstream := login.OnUpstream() && !login.Bridged()
	if verifiedByUpstream {
		return false
	}
	u, err := r.local.User(ctx, login.Name)
	if err != nil {
		return true
	}
	// A bridged login has the account on the backend, which cannot be compared.
	sameAccount := u.Account == login.Account || login.Bridged()
	if !sameAccount || u.Name != login.Name || u.Disabled || u.Locked() {
		return true
	}
	if login.Agent == nil {
		return !hasPassword(u, login.Password)
	}

	agent, err := r.local.User(ctx, login.Agent.Name)
	if err != nil {
		return true
	}
	if agent.Account != login.Agent.Account || agent.Disabled || !agent.Admin {
		return true
	}
	return !hasPassword(agent, login.Password)
}

// hasPassword reports whether hash is that of the user's password, or of an app password.
func hasPassword(u mailbox.User, hash string) bool {
	if u.Password == hash {
		return true
	}
	return slices.ContainsFunc(u.AppPasswords, func(p mailbox.AppPassword) bool { return p.Hash == hash })
}
