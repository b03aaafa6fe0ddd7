package node

import (
	"context"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/logincheck"
	"github.com/starling-mail/starling/internal/builtin"
	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
	"github.com/starling-mail/starling/mailbox"
)

// localService implements proxy.Options.LocalService.
func (n *storeStage) localService(service passthrough.Service) *passthrough.LocalService {
	if service == passthrough.POP3 {
		return n.pop3Service()
	}
	return n.manageSieveService()
}

func (n *storeStage) pop3Service() *passthrough.LocalService {
	open := func(ctx context.Context, login auth.Login) (passthrough.LocalSession, error) {
		return builtin.OpenPOP3(ctx, builtin.Options{Store: n.local, Account: login.Account, Confirm: n.confirmation(login)})
	}
	return &passthrough.LocalService{
		Capabilities: []string{"TOP", "UIDL", "PIPELINING"},
		Autologout:   n.config.Load().IMAP.Autologout,
		Open:         open,
	}
}

func (n *storeStage) manageSieveService() *passthrough.LocalService {
	c := n.config.Load()
	open := func(_ context.Context, login auth.Login) (passthrough.LocalSession, error) {
		return builtin.OpenSieve(builtin.Options{
			Store:   n.local,
			Account: login.Account,
			Sends:   c.Sieve.SMTP != "",
			Confirm: n.confirmation(login),
			Log:     n.loginLog(login),
		}), nil
	}
	return &passthrough.LocalService{Capabilities: builtin.SieveCapabilities(), Autologout: c.IMAP.Autologout, Open: open}
}

// loginLog returns a log whose lines name the user and the credential of a login.
func (n *storeStage) loginLog(login auth.Login) zerolog.Logger {
	log := n.log.With().Str("user", login.Name)
	if login.Agent != nil {
		log = log.Str("authcid", login.Agent.Name)
	}
	if name := login.AppPasswordName(); name != "" {
		log = log.Str("app_password", name)
	}
	return log.Logger()
}

var errLoginUnconfirmed = &mailbox.Error{Kind: mailbox.Unavailable, Op: "confirm the login"}

// confirmation returns a function that compares a login with the store (P10). Its error is
// frontend.Changed if the login has been revoked, and of the kind Unavailable during an outage.
func (n *storeStage) confirmation(login auth.Login) func(context.Context) error {
	login.Admin = false // the role gives these sessions no rights
	used := func(hash string) bool { return hash == login.Hash }
	return func(ctx context.Context) error {
		u, err := n.local.User(ctx, login.Name)
		switch logincheck.Compare(ctx, n.local, logincheck.Of(&login), used, u, err) {
		case logincheck.Valid:
			return nil
		case logincheck.Unknown:
			return errLoginUnconfirmed
		}
		return frontend.Changed
	}
}
