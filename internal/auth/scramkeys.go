package auth

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"hash"
	"strings"

	"github.com/xdg-go/scram"
	"github.com/xdg-go/stringprep"
)

// deriveSCRAM computes the keys of a password (RFC 5802 §3).
func deriveSCRAM(digest func() hash.Hash, password string, f scram.KeyFactors) (scram.StoredCredentials, error) {
	salted, err := pbkdf2.Key(digest, password, []byte(f.Salt), f.Iters, digest().Size())
	sign := func(text string) []byte {
		h := hmac.New(digest, salted)
		h.Write([]byte(text))
		return h.Sum(nil)
	}
	stored := digest()
	stored.Write(sign("Client Key"))
	return scram.StoredCredentials{KeyFactors: f, StoredKey: stored.Sum(nil), ServerKey: sign("Server Key")}, err
}

// readSCRAM parses the stored form of keys: the iterations, the salt, the stored key and the server key.
func readSCRAM(digest func() hash.Hash, s string) (k scram.StoredCredentials, err error) {
	parts := strings.Split(s, ",")
	if len(parts) != 4 {
		return k, errBadHash
	}
	k.Iters, err = iterations(parts[0])
	if err != nil {
		return k, err
	}
	var salt []byte
	for i, field := range []*[]byte{&salt, &k.StoredKey, &k.ServerKey} {
		*field, err = base64.StdEncoding.DecodeString(parts[i+1])
		if err != nil || len(*field) == 0 || i > 0 && len(*field) != digest().Size() {
			return k, errBadHash
		}
	}
	k.Salt = string(salt)
	return k, nil
}

// parseSCRAM reads the keys of a password as a hash, which can verify the password itself too.
func parseSCRAM(name string, digest func() hash.Hash, s string) (foreign, error) {
	k, err := readSCRAM(digest, s)
	if err != nil {
		return foreign{}, err
	}
	return foreign{scheme: name, data: s, match: func(password []byte) bool {
		fits := func(form string) bool {
			got, err := deriveSCRAM(digest, form, k.KeyFactors)
			return err == nil && equal(got.StoredKey, k.StoredKey)
		}
		// Some servers derive the keys from the password as it was typed.
		typed, prepared := string(password), saslPrep(string(password))
		return fits(typed) || prepared != typed && fits(prepared)
	}}, nil
}

// saslPrep prepares a password as SCRAM clients do (RFC 5802 §5.1). A password that the profile
// does not allow stays unchanged.
func saslPrep(password string) string {
	if s, err := stringprep.SASLprep.Prepare(password); err == nil {
		return s
	}
	return password
}

const scramPrefix = "{" + SCRAM + "}"

// newSCRAM returns the stored form of a new password.
func newSCRAM(password string, salt []byte, iterations int) (string, error) {
	k, err := deriveSCRAM(sha256.New, saslPrep(password), scram.KeyFactors{Salt: string(salt), Iters: iterations})
	b64 := base64.StdEncoding.EncodeToString
	return fmt.Sprintf("%s%d,%s,%s,%s", scramPrefix, iterations, b64(salt), b64(k.StoredKey), b64(k.ServerKey)), err
}

// scramCredentials returns the keys in a stored hash. It returns false for hashes of other kinds.
func scramCredentials(hash string) (scram.StoredCredentials, bool) {
	data, ok := strings.CutPrefix(hash, scramPrefix)
	k, err := readSCRAM(sha256.New, data)
	return k, ok && err == nil
}
