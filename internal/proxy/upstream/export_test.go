package upstream

import (
	"context"
	"net/netip"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/auth"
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
		Auth:     imapclient.Password(name, password),
		Remote:   remote,
	}
}

// ConnectBus connects the options to a bus as package node does. Publish, if set, gets the public events too.
func (o *StoreOptions) ConnectBus(bus *eventbus.Bus) {
	record := o.Publish
	o.Publish = func(events []mailbox.Event) {
		if record != nil {
			record(events)
		}
		bus.Publish(events)
	}
	o.Here = bus.Deliver
	o.Hints = bus.Publish
	o.Listen = func(account mailbox.AccountID, handle func([]mailbox.Event), lost func()) (stop func()) {
		listener := &eventbus.Listener{Scope: eventbus.Account, Delivery: eventbus.Sync, Lost: lost}
		listener.Handle = func(events []mailbox.Event) error {
			handle(events)
			return nil
		}
		return bus.Listen(listener, eventbus.AccountKey(account)).Close
	}
}

// LogInAs logs in a client without an address.
func (s *Store) LogInAs(ctx context.Context, name, password string) (auth.Login, error) {
	return s.LogIn(ctx, s.LoginOf(netip.Addr{}, name, password))
}
