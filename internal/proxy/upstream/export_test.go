package upstream

import (
	"context"
	"net/netip"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// LoginOf returns the login that package proxy makes of a client's address, name and password.
func (s *Store) LoginOf(remote netip.Addr, name, password string) RoutedLogin {
	return RoutedLogin{
		Upstream: s.serverOf(name).o.Name,
		Name:     name,
		User:     name,
		Account:  name,
		Login:    connpool.Login{Auth: imapclient.Password(name, password), Remote: remote},
	}
}

// LogInAs logs in a client without an address.
func (s *Store) LogInAs(ctx context.Context, name, password string) (mailbox.User, error) {
	return s.LogIn(ctx, s.LoginOf(netip.Addr{}, name, password))
}
