package connpool

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// A Fingerprint lets another node find out whether it has the same password or token. It consists
// of a random salt and a hash.
type Fingerprint [2 * saltSize]byte

const saltSize = 16

func newFingerprint(auth imapclient.Auth) (f Fingerprint) {
	rand.Read(f[:saltSize])
	copy(f[saltSize:], f.hash(auth))
	return f
}

func (f Fingerprint) hash(auth imapclient.Auth) []byte {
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
