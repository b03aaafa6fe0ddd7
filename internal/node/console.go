package node

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"

	"github.com/starling-mail/starling/internal/admin/console"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// ProtocolConsole is the protocol of the listener with the web pages.
const ProtocolConsole = "console"

// serveConsole answers browsers until ctx ends.
func (s *Server) serveConsole(ctx context.Context, ln net.Listener) error {
	c := s.config.Load()
	o := &c.Console
	options := console.Options{
		Admin:            s.admin,
		Mail:             s.admin,
		Login:            s.consoleLogin,
		Revoked:          s.consoleLoginRevoked,
		Nodes:            s.describeAll,
		Missing:          s.missingNodes,
		Activity:         s.activity,
		Hasher:           s.hasher,
		OtherRecipients:  len(c.Auth.Sources) > 0 || len(c.Upstreams) > 0,
		Programs:         s.clientSettings(c.Autoconfig),
		ExpiryWarning:    c.TLS.ExpiryWarning,
		RemovedRetention: c.Store.RemovedRetention,
		Log:              s.log,
		AdminsFrom:       c.Console.AdminsFrom,
		Proxies:          c.Console.Proxies,
		IdleTimeout:      c.Console.IdleTimeout,
		MaxLogin:         c.Console.MaxLogin,
		MaxLogins:        c.Console.MaxLogins,
		MinPassword:      c.Console.MinPassword,
		MaxAppPasswords:  c.Console.MaxAppPasswords,
	}
	if o.AdminUser != "" {
		if err := s.addOperator(ctx, c, &options); err != nil {
			return errors.Join(err, ln.Close())
		}
	}
	pages, err := console.New(options)
	if err != nil {
		return errors.Join(err, ln.Close())
	}
	s.console.Store(pages)
	if o.TLS {
		ln = tls.NewListener(ln, s.browserTLS())
	}
	return s.serveHTTP(ctx, ln, pages, httpLimits{
		protocol:    ProtocolConsole,
		connections: o.MaxConnections,
		timeout:     o.Timeout,
		answerDelay: c.Auth.ThrottleMax, // a login may have to wait after wrong passwords
	})
}

// browserTLS returns a configuration with the server's certificates that asks browsers for no
// certificate. They would show a confusing dialogue.
func (s *Server) browserTLS() *tls.Config {
	return s.certs.ConfigWithoutClientAuth()
}

// consoleLogin verifies the password of a local user. Users of backends have no account here that
// they could manage.
func (s *Server) consoleLogin(ctx context.Context, remote netip.Addr, user, password string) (auth.Login, error) {
	if name, err := s.names.Normalize(user); err == nil && s.onUpstream(name) {
		return auth.Login{}, &mailbox.Error{Kind: mailbox.NonExistent, Op: "log in to the console"}
	}
	login, err := s.auth.Authenticate(ctx, remote, auth.Credentials{User: user, Password: password, Uncached: true})
	if err == nil {
		s.lastLogins.record(&login, remote, "console")
	}
	return login, err
}
