package auth

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// useEvery is the shortest time between two recorded uses of an app password.
const useEvery = time.Hour

// verifyAppPassword checks an app password. The result known is false if the user has no such app
// password: then the client may have sent the user's own password. With ErrCredentials,
// verifyAppPassword also returns the reason, in one word.
//
// The cache does not store these logins, so a revoked app password is refused immediately.
// Computing the hash takes less than a microsecond.
func (a *Authenticator) verifyAppPassword(ctx context.Context, remote netip.Addr, name string, c Credentials) (u mailbox.User, reason string, known bool, err error) {
	hash, ok := hashAppPassword(c.Password)
	if !ok || name == "" {
		return u, "", false, nil
	}
	u, err = a.usersFor(c).User(ctx, name)
	i := slices.IndexFunc(u.AppPasswords, func(p mailbox.AppPassword) bool { return p.Hash == hash })
	if err != nil || i < 0 {
		return mailbox.User{}, "", false, nil // the caller looks for the user again, and reports the error
	}
	p, protocol := u.AppPasswords[i], ProtocolIMAP
	if c.Protocol == ProtocolSMTP {
		protocol = ProtocolSMTP
	}
	switch {
	case len(p.Protocols) > 0 && !slices.Contains(p.Protocols, protocol):
		reason = "app-password-protocol"
	case !permits(p.From, remote):
		reason = "app-password-address"
	case !permits(u.From, remote):
		reason = "address"
	case u.Disabled, u.Locked():
		return u, "", true, ErrDisabled
	}
	if reason != "" {
		u, reason, err = a.refuse(ctx, c.Password, reason)
		return u, reason, true, err
	}
	if a.o.Used != nil && time.Since(p.Used) >= useEvery {
		a.o.Used(u.Name, mailbox.AppPasswordUse{Hash: hash, At: time.Now().UTC().Truncate(time.Second), Address: remote.Unmap()})
	}
	// The server ends a connection when the hash in Password is no longer valid: here, when the app
	// password is revoked.
	u.Password = hash
	u.Admin = false // a stolen phone must not give access to the mail of others
	return u, "", true, nil
}
