package pool

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"slices"

	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// The credentials of an account share notifications, so they must open the same mail. But a name
// may get a new owner. New credentials belong to the same user if an earlier one is still valid
// after their login. Somebody who acts for the user proves nothing, because such credentials stay
// valid for a new owner.

// admit adds a login and its connection to the account. It returns false if the account is closed
// or ctx has ended.
func (a *Account) admit(ctx context.Context, c *conn.Conn, l Login) bool {
	a.mu.Lock()
	known := a.find(l.Auth, nil) != nil
	a.mu.Unlock()
	if !known && !a.checkOwner(ctx) {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.adopt(c, l)
}

// checkOwner revokes the account unless one of the user's own credentials is still valid, or it has
// none. It reports whether the account stays.
func (a *Account) checkOwner(ctx context.Context) bool {
	a.mu.Lock()
	// One attempt for each password is enough, and the server may count more.
	own := slices.DeleteFunc(slices.Clone(a.credentials), func(cr *Credential) bool {
		return cr.login.Acting || a.find(cr.login.Auth, nil) != cr
	})
	a.mu.Unlock()
	if len(own) == 0 {
		return true
	}
	for _, cr := range slices.Backward(own) {
		if cr.stillValid(ctx) {
			return true
		}
	}
	if ctx.Err() == nil {
		a.Revoke(errUnconfirmed)
	}
	return false
}

// stillValid reports whether the lookup and the server accept cr now. A refusal revokes it.
func (cr *Credential) stillValid(ctx context.Context) bool {
	if cr.lockLogin(ctx) != nil {
		return false
	}
	defer cr.unlockLogin()
	a := cr.account
	a.mu.Lock()
	login := cr.login
	a.mu.Unlock()
	if cr.askVerifier(ctx) != nil {
		return false
	}
	if login.Verified {
		return login.Verifier != nil
	}
	c, err := cr.dialOwn(ctx, roomPolicy{})
	if conn.ConnectionLimit(err) {
		return true // servers count the connections of a user after they have verified the login
	}
	if atLimit(err) {
		c, err = cr.dialOwn(ctx, roomForClient)
	}
	if err != nil {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.putBack(c)
	return true
}

// OnAccepted reports that another node uses the credential with this fingerprint for the same name.
// If the account does not have it, OnAccepted checks in the background whether the name has a new
// owner, and returns true.
func (a *Account) OnAccepted(f Fingerprint) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed || slices.ContainsFunc(a.credentials, f.matches) {
		return false
	}
	done := make(chan struct{})
	started := a.server.start(func() {
		defer close(done)
		a.checkOwner(a.server.open)
	})
	if started {
		a.ownerCheck = done
	}
	return started
}

// Confirm waits for the check that OnAccepted has begun. Then the account is revoked, unless one of
// the user's own credentials is valid.
func (a *Account) Confirm(ctx context.Context) {
	a.mu.Lock()
	done := a.ownerCheck
	a.mu.Unlock()
	if done == nil {
		return
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// A Fingerprint lets another node find out whether it has the same password or token. It consists
// of a random salt and a hash.
type Fingerprint [2 * saltSize]byte

const saltSize = 16

func newFingerprint(auth conn.Auth) (f Fingerprint) {
	rand.Read(f[:saltSize])
	copy(f[saltSize:], f.hash(auth))
	return f
}

func (f Fingerprint) hash(auth conn.Auth) []byte {
	_, secret, _ := auth.SASL()
	mac := hmac.New(sha256.New, f[:saltSize])
	mac.Write(secret)
	return mac.Sum(nil)[:len(f)-saltSize]
}

// matches reports whether f was made of cr. account.mu is held.
func (f Fingerprint) matches(cr *Credential) bool {
	return hmac.Equal(f[saltSize:], f.hash(cr.login.Auth))
}

// Fingerprint returns the fingerprint of the latest credential, or false if the account is closed.
func (a *Account) Fingerprint() (Fingerprint, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if cr := a.latest(); cr != nil {
		return newFingerprint(cr.login.Auth), true
	}
	return Fingerprint{}, false
}
