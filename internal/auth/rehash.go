package auth

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
)

// A login replaces an imported hash, but a list of users may be imported again with the old one. To
// recognize that hash, the salt of its replacement consists of random bytes and a digest of it.

// randomSaltLen is the number of random bytes in such a salt.
const randomSaltLen = 10

// rehash is like Hash, for a password that has the hash old so far.
func (h *Hasher) rehash(ctx context.Context, old, password string) (string, error) {
	random := make([]byte, randomSaltLen)
	rand.Read(random)
	salt, err := h.saltAfter(ctx, old, random)
	if err != nil {
		return "", err
	}
	return h.compute(ctx, password, salt)
}

// IsRehash reports whether a login has replaced the hash earlier by stored. It returns false if ctx ends.
func (h *Hasher) IsRehash(ctx context.Context, stored, earlier string) bool {
	is, _ := h.standsFor(ctx, stored, earlier)
	return is
}

// standsFor reports whether stored is the hash other, or has replaced it by rehash.
func (h *Hasher) standsFor(ctx context.Context, stored, other string) (bool, error) {
	if stored == other {
		return true, nil
	}
	salt := saltOf(stored)
	if len(salt) != saltLen {
		return false, nil
	}
	expected, err := h.saltAfter(ctx, other, salt[:randomSaltLen])
	return err == nil && equal(salt, expected), err
}

// saltAfter returns the salt for the replacement of a hash.
func (h *Hasher) saltAfter(ctx context.Context, old string, random []byte) (salt []byte, err error) {
	scheme, _ := cutScheme(old)
	if schemes[scheme].digest != nil { // a fast digest of a fast hash would make guesses cheap
		old, err = h.compute(ctx, old, random)
		if err != nil {
			return nil, err
		}
	}
	digest := sha256.Sum256([]byte(string(random) + old))
	salt = append(salt, random...)
	return append(salt, digest[:saltLen-randomSaltLen]...), nil
}

// saltOf returns the salt of a result of Hash, or nil for other hashes.
func saltOf(hash string) []byte {
	if keys, ok := scramCredentials(hash); ok {
		return []byte(keys.Salt)
	}
	parsed, _ := parsePHC(hash)
	return parsed.salt
}
