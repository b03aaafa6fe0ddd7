package admin

import (
	"context"

	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/mailbox"
)

// byAPI is the author of a Provisioner's changes.
var byAPI = SettingsAuthor{Via: "api"}

// Forwardings returns the scripts and settings of the user with a login name.
func (p Provisioner) Forwardings(ctx context.Context, name string) (UserScripts, error) {
	u, err := p.find(ctx, name)
	if err != nil {
		return UserScripts{}, err
	}
	return p.s.describeScripts(ctx, u)
}

// SetVacation replaces a user's vacation reply. The zero value ends it.
func (p Provisioner) SetVacation(ctx context.Context, t Target, v filters.Vacation) (UserScripts, error) {
	return p.changeSettings(ctx, t, func(s *Service, user string) error {
		_, err := SetVacation{User: user, Vacation: v, By: byAPI}.do(ctx, s)
		return err
	})
}

// SetForwarding replaces a user's forwarding. The zero value ends it.
func (p Provisioner) SetForwarding(ctx context.Context, t Target, f filters.Forwarding) (UserScripts, error) {
	return p.changeSettings(ctx, t, func(s *Service, user string) error {
		_, err := SetForwarding{User: user, Forwarding: f, By: byAPI}.do(ctx, s)
		return err
	})
}

// StopForwardings is the operation of this name.
func (p Provisioner) StopForwardings(ctx context.Context, t Target) (stopped Stopped, err error) {
	_, err = p.changeSettings(ctx, t, func(s *Service, user string) (err error) {
		stopped, err = StopForwardings{User: user, By: byAPI}.do(ctx, s)
		return err
	})
	return stopped, err
}

// changeSettings calls change with a Service that is bound to the account of a target, and returns the result.
func (p Provisioner) changeSettings(ctx context.Context, t Target, change func(s *Service, user string) error) (result UserScripts, err error) {
	err = p.on(ctx, t, func(u mailbox.User) error {
		err := change(p.s.bound(u.Name, u.Account), u.Name)
		if err != nil {
			return err
		}
		result, err = p.s.describeScripts(ctx, u)
		return err
	})
	return result, err
}
