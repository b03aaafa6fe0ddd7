package console

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/base64"

	"github.com/starling-mail/starling/mailbox"
)

// Another login of the user may replace the hash of the password. To recognize the new hash, a login
// needs the old one. That may be weak, so the store has it only encrypted with the cookie's secret.

// hashCipher returns the cipher for mailbox.ConsoleLogin.EncryptedHash.
func (n login) hashCipher() cipher.AEAD {
	key := sha256.Sum256([]byte(n.derive("hash")))
	block, _ := aes.NewCipher(key[:])              // the size of the key is valid
	aead, _ := cipher.NewGCMWithRandomNonce(block) // it accepts all AES ciphers
	return aead
}

// encryptHash returns the value for mailbox.ConsoleLogin.EncryptedHash.
func (n login) encryptHash() string {
	encrypted := n.hashCipher().Seal(nil, nil, []byte(n.user.Hash()), nil)
	return base64.StdEncoding.EncodeToString(encrypted)
}

// decryptHash returns the hash in a record. It returns false for the record of another login.
func (n login) decryptHash(record mailbox.ConsoleLogin) (hash string, ok bool) {
	encrypted, err := base64.StdEncoding.DecodeString(record.EncryptedHash)
	if err != nil {
		return "", false
	}
	plain, err := n.hashCipher().Open(nil, nil, encrypted, nil)
	return string(plain), err == nil
}

// owns reports whether a record belongs to this login, with the user's present hash or an earlier one.
func (n login) owns(record mailbox.ConsoleLogin) bool {
	if record.Key == n.key() {
		return true
	}
	_, ok := n.decryptHash(record)
	return ok
}

// wasRehashed reports whether the user still has the password of a record with an outdated key.
func (l *logins) wasRehashed(ctx context.Context, n login, record mailbox.ConsoleLogin) bool {
	earlier, ok := n.decryptHash(record)
	return ok && l.samePassword(ctx, n.user, earlier)
}

// samePassword reports whether a user may log in with the password that had the hash earlier.
func (l *logins) samePassword(ctx context.Context, u mailbox.User, earlier string) bool {
	return !u.Locked() && l.hasher.IsRehash(ctx, u.Hash(), earlier)
}
