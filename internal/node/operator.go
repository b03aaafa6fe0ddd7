package node

import (
	"context"
	"fmt"
	"net/netip"
	"sync/atomic"

	"github.com/starling-mail/starling/internal/admin/console"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/base/secret"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/mailbox"
)

// An operator is an auth.Directory of one user: the console's administrator from the configuration.
type operator struct {
	user     atomic.Pointer[mailbox.User]
	password string // of which user has the hash; after the start, only reloads use it
}

// User implements auth.Directory.
func (o *operator) User(_ context.Context, name string) (mailbox.User, error) {
	u := o.user.Load()
	if name != u.Name {
		return mailbox.User{}, &mailbox.Error{Kind: mailbox.NonExistent, Op: "find the administrator"}
	}
	return *u, nil
}

func (s *Server) setOperatorPassword(ctx context.Context, o *operator, c *config.Console) error {
	name, err := s.names.Normalize(c.AdminUser)
	if err != nil {
		return fmt.Errorf("console.admin_user: %w", err)
	}
	hash, err := s.hasher.Hash(context.WithoutCancel(ctx), c.AdminPassword)
	if err != nil {
		return fmt.Errorf("console.admin_password: %w", err)
	}
	o.user.Store(&mailbox.User{Name: name, Password: hash, Admin: true})
	o.password = c.AdminPassword
	return nil
}

// addOperator lets the administrator from the configuration log in to the console.
func (s *Server) addOperator(ctx context.Context, c *config.Config, options *console.Options) error {
	o := new(operator)
	if err := s.setOperatorPassword(ctx, o, &c.Console); err != nil {
		return err
	}
	options.Operator = o.user.Load()
	options.Revoked = nil // no backend or source decides about this user
	authenticator := auth.New(auth.Options{
		Users:    o,
		Names:    s.names,
		Hasher:   s.hasher,
		Throttle: s.throttleOptions(c),
		SaltKey:  s.saltKey,
		Log:      s.log,
	})
	s.operatorAuth.Store(authenticator)
	options.Login = func(ctx context.Context, remote netip.Addr, user, password string) (auth.Login, error) {
		return authenticator.Authenticate(ctx, remote, auth.Credentials{User: user, Password: password, Uncached: true})
	}
	s.secrets.add("console", func(ctx context.Context, c *config.Config) secret.Outcome {
		err := s.reloadOperator(ctx, o, &c.Console)
		return func() error { return err }
	})
	return nil
}

// reloadOperator applies a new password, and ends the logins with the old one.
func (s *Server) reloadOperator(ctx context.Context, o *operator, c *config.Console) error {
	if c.AdminPassword == o.password {
		return nil
	}
	if err := s.setOperatorPassword(ctx, o, c); err != nil {
		return err
	}
	if pages := s.console.Load(); pages != nil {
		pages.SetOperator(*o.user.Load())
	}
	return nil
}
