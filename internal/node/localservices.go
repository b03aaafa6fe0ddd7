package node

import (
	"context"
	"net/netip"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/logincheck"
	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/filters/managesieve"
	"github.com/starling-mail/starling/internal/format/uidl"
	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/internal/pop3"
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
	c := n.config.Load()
	open := func(ctx context.Context, login auth.Login, remote netip.Addr) (passthrough.LocalSession, error) {
		format, err := uidl.Parse(c.POP3.UIDLFormat)
		if err != nil {
			return nil, err
		}
		return pop3.Open(ctx, pop3.Options{
			Store:    n.local,
			Account:  login.Account,
			User:     login.Name,
			UIDL:     format,
			Suspects: &n.suspects,
			Actor:    pop3Actor(login, remote),
			Confirm:  n.confirmation(login),
			Log:      n.log.With().Str("user", login.Name).Logger(),
		})
	}
	return &passthrough.LocalService{Capabilities: pop3.Capabilities, Autologout: c.IMAP.Autologout, Open: open}
}

// pop3Actor names a client in the record of deleted mail, in the same form as for IMAP.
func pop3Actor(login auth.Login, remote netip.Addr) string {
	actor := login.Name
	if login.Agent != nil {
		actor = login.Agent.Name + " for " + actor
	}
	if remote.IsValid() {
		actor += " from " + remote.String()
	}
	return actor + " (POP3)"
}

func (n *storeStage) manageSieveService() *passthrough.LocalService {
	c := n.config.Load()
	editor := n.newScriptEditor(c)
	open := func(_ context.Context, login auth.Login, remote netip.Addr) (passthrough.LocalSession, error) {
		author := filters.Author{Via: "managesieve", AppPassword: login.AppPasswordName(), Remote: remote.String()}
		if login.Agent != nil {
			author.Agent = login.Agent.Name
		}
		return &managesieve.Session{
			Editor:  editor,
			Owner:   filters.Owner{Account: login.Account, Name: login.Name},
			Author:  author,
			Confirm: n.confirmation(login),
		}, nil
	}
	return &passthrough.LocalService{
		Capabilities: managesieve.Capabilities(editor.CanSend),
		Autologout:   c.IMAP.Autologout,
		Open:         open,
	}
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
