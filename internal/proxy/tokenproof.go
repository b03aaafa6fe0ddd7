package proxy

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/oauth/grant"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
)

// proofTimeout limits a login by POP3 or SMTP that tests a token.
const proofTimeout = 30 * time.Second

// A TokenProof is the result of testing a token with each protocol that will use it.
type TokenProof struct {
	Works    bool // the token is worth keeping: it serves the mailbox by at least one protocol
	Reads    bool // IMAP or POP3 has opened the mailbox
	Failures []TokenFailure
}

// A TokenFailure is a failed login with a token.
type TokenFailure struct {
	Protocol  string // as in package auth
	Address   string
	Err       error
	Answer    string // the server's words; empty if it has not answered the login
	Temporary bool
}

// TokenProtocols returns the protocols that can use the tokens of a backend: those with a listener,
// a server and a scope. Without any, it returns IMAP, which watches use.
func TokenProtocols(c *config.Config, u *config.Upstream) []string {
	var protocols []string
	add := func(protocol, scope string, listeners ...string) {
		listens := slices.ContainsFunc(c.Listen, func(l config.Listen) bool { return slices.Contains(listeners, l.Protocol) })
		_, err := serviceOf(u, protocol)
		if listens && err == nil && grant.HasScope(u, scope) {
			protocols = append(protocols, protocol)
		}
	}
	add(auth.ProtocolIMAP, "IMAP", config.ProtocolIMAP, config.ProtocolIMAPS)
	add(auth.ProtocolPOP3, "POP", config.ProtocolPOP3, config.ProtocolPOP3S)
	add(auth.ProtocolSMTP, "SMTP", config.ProtocolSubmission, config.ProtocolSubmissions)
	if len(protocols) == 0 {
		return []string{auth.ProtocolIMAP}
	}
	return protocols
}

// ProveToken tests a token for the mailbox of user. owner is the account that has signed in.
func (p *Proxy) ProveToken(ctx context.Context, u *config.Upstream, user, owner, token string) TokenProof {
	user, owner = stripDomain(u, user), stripDomain(u, owner)
	var proof TokenProof
	var reads, sends bool
	for _, protocol := range TokenProtocols(p.o.Config(), u) {
		failure := p.tryTokenLogin(ctx, u, protocol, tokenLoginName(u, protocol, user, owner, token), token)
		switch {
		case failure != nil:
			proof.Failures = append(proof.Failures, *failure)
		case protocol == auth.ProtocolSMTP:
			sends = true
		default:
			reads = true
		}
	}
	// A login by SMTP in the owner's name proves nothing about the mailbox. It counts only if the other
	// protocols fail for the owner's own mailbox too: they are then switched off.
	switchedOff := func(f TokenFailure) bool {
		own := p.tryTokenLogin(ctx, u, f.Protocol, owner, token)
		return own != nil && own.Answer != ""
	}
	if sends && !reads && !strings.EqualFold(user, owner) {
		sends = !slices.ContainsFunc(proof.Failures, func(f TokenFailure) bool { return !switchedOff(f) })
	}
	proof.Reads = reads
	proof.Works = reads || sends
	return proof
}

// tokenLoginName returns the name with which the token of owner logs in for a mailbox.
func tokenLoginName(u *config.Upstream, protocol, mailbox, owner, token string) string {
	if protocol == auth.ProtocolSMTP {
		return grant.SMTPName(u, mailbox, owner, token)
	}
	return mailbox
}

// tryToken implements grant.Options.TryToken.
func (p *Proxy) tryToken(ctx context.Context, u *config.Upstream, user, delegate string, token imapclient.Token) error {
	proof := p.ProveToken(ctx, u, user, delegate, token.Value)
	if proof.Works {
		return nil
	}
	return proof.Failures[0].Err
}

// tryTokenLogin returns nil if a login works.
func (p *Proxy) tryTokenLogin(ctx context.Context, u *config.Upstream, protocol, name, token string) *TokenFailure {
	if protocol == auth.ProtocolIMAP {
		dialer, err := Dialer(u)
		if err != nil {
			return &TokenFailure{Protocol: protocol, Address: u.HostPort(), Err: err}
		}
		return TryIMAPToken(ctx, dialer, name, token)
	}
	t, err := p.firstTarget(u, protocol)
	if err != nil {
		return &TokenFailure{Protocol: protocol, Address: u.Service(configNames[protocol]), Err: err}
	}
	t.Mechanism, t.Initial, _ = imapclient.XOAuth2(name, token).SASL()
	ctx, cancel := context.WithTimeout(ctx, proofTimeout)
	defer cancel()
	err = passthrough.TryLogin(ctx, passthrough.Service(configNames[protocol]), t, cmp.Or(p.o.Config().Server.Hostname, "localhost"))
	if err == nil {
		return nil
	}
	return &TokenFailure{
		Protocol:  protocol,
		Address:   t.Address,
		Err:       err,
		Answer:    passthrough.Answer(err),
		Temporary: !errors.Is(err, auth.ErrCredentials),
	}
}

// firstTarget returns a passthrough service at the backend's address, or on the first server of a pool.
func (p *Proxy) firstTarget(u *config.Upstream, protocol string) (*passthrough.Target, error) {
	service, err := serviceOf(u, protocol)
	if err != nil {
		return nil, err
	}
	var location source.Location
	if len(u.Servers) > 0 {
		location = poolServer(u.ServerAddresses()[0])
	}
	server, err := service.at(location)
	if err != nil {
		return nil, err
	}
	return p.target(u, protocol, server)
}

// TryIMAPToken returns nil if a token opens the INBOX of the user with this name at the server.
func TryIMAPToken(ctx context.Context, dialer *imapclient.Dialer, name, token string) *TokenFailure {
	err := openInbox(ctx, dialer, name, token)
	if err == nil {
		return nil
	}
	failure := &TokenFailure{Protocol: auth.ProtocolIMAP, Address: dialer.Addr, Err: err, Temporary: !imapclient.LoginRefused(err)}
	if refusal, ok := errors.AsType[*imapclient.StatusError](err); ok {
		failure.Answer = cmp.Or(strings.TrimSpace(refusal.Alert+" "+refusal.Text), string(refusal.Type))
	}
	return failure
}

func openInbox(ctx context.Context, dialer *imapclient.Dialer, name, token string) error {
	server, err := dialer.Dial(ctx)
	if err != nil {
		return err
	}
	defer server.Close()
	err = server.Login(ctx, imapclient.Renewing(name, nil).WithToken(imapclient.Token{Value: token}))
	if err != nil {
		return err
	}
	err = server.ProveAccess(ctx)
	if err != nil {
		return err
	}
	_ = server.Logout(ctx) // the token is proven already
	return nil
}
