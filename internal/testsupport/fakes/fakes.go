// Package fakes has the parts that a node adds to a store or to a check of passwords, for tests that run a
// server without a node.
package fakes

import (
	"context"
	"errors"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// PlainLogins completes an imapserver.Authenticator that offers no SCRAM, and has no backends that can fail.
type PlainLogins struct{}

// Keys implements auth.KeyStore.
func (PlainLogins) Keys(context.Context, string) (auth.Keys, error) {
	return auth.Keys{}, errors.New("SCRAM is not offered")
}

// AllBackendsDown implements imapserver.Authenticator.
func (PlainLogins) AllBackendsDown(context.Context) bool { return false }

// LoginOf turns the result of looking up a user into that of a login with the user's own password.
func LoginOf(u mailbox.User, err error) (auth.Login, error) {
	if err != nil {
		return auth.Login{}, err
	}
	return auth.NewLogin(u, auth.ByPassword), nil
}

// LocalDelivery is an lmtp.Store without backends and login sources.
type LocalDelivery struct{ mailstore.Store }

// Narrow implements lmtp.Store.
func (LocalDelivery) Narrow(candidates []auth.Recipient) []auth.Recipient { return candidates }

// CheckFallback implements lmtp.Store.
func (LocalDelivery) CheckFallback([]auth.Recipient, string, bool) error { return nil }

// DeferUnknown implements lmtp.Store.
func (LocalDelivery) DeferUnknown(context.Context, string) error { return nil }

// CheckStored implements lmtp.Store.
func (d LocalDelivery) CheckStored(ctx context.Context, name string) error {
	_, err := d.User(ctx, name)
	return err
}

// LocalLogins is an imapserver.Authenticator for users who are all local.
type LocalLogins struct{ *auth.Authenticator }

// AllBackendsDown implements imapserver.Authenticator.
func (LocalLogins) AllBackendsDown(context.Context) bool { return false }
