package auth

import (
	"crypto/pbkdf2"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"hash"
	"strconv"
	"strings"

	"github.com/go-crypt/x/crypt"
	"github.com/go-crypt/x/yescrypt"
	"golang.org/x/crypto/argon2"
	"golang.org/x/crypto/bcrypt"
)

// The largest costs of hashes from other servers. With each of them, checking a usual password
// takes about a second.
const (
	maxBcryptCost  = 14        // rounds are 2 to the power of the cost
	minCryptRounds = 1000      // of SHA-crypt, by its specification
	maxCryptRounds = 1_000_000 // of SHA-crypt
	maxIterations  = 2_000_000 // of PBKDF2, also in SCRAM
)

var errTooDear = errors.New("the hash is too expensive to verify: " +
	"its rounds or its memory exceed the limits of docs/guides/import.md#import-users")

func equal(a, b []byte) bool { return subtle.ConstantTimeCompare(a, b) == 1 }

// parseMD5 reads a hash of the scheme MD5. In Dovecot this is the one of crypt(3), or a plain digest.
func parseMD5(s string) (foreign, error) {
	if strings.HasPrefix(s, "$") {
		return parseCrypt(s)
	}
	return plainMD5.parseDigest("PLAIN-MD5", "", s)
}

// parseCrypt reads a hash of crypt(3) or Argon2. As in Dovecot, the identifier at the beginning of
// the hash selects the algorithm.
func parseCrypt(s string) (foreign, error) {
	id, rest, ok := strings.Cut(strings.TrimPrefix(s, "$"), "$")
	if !ok || s[0] != '$' {
		return foreign{}, errors.New("the hash is of the old DES scheme or damaged: set a new password")
	}
	switch id {
	case "1":
		return parseMD5Crypt(s, rest)
	case "2a", "2b", "2y":
		return parseBcrypt(s)
	case "5":
		return parseSHACrypt("SHA256-CRYPT", sha256.New, s, rest)
	case "6":
		return parseSHACrypt("SHA512-CRYPT", sha512.New, s, rest)
	case "y":
		return parseYescrypt(s)
	case "argon2i", "argon2id":
		return parseArgon2(id, s, rest)
	}
	return foreign{}, errors.New("unknown kind of hash: known are $1$, $2a$, $2b$, $2y$, $5$, $6$, $y$, $argon2i$ and $argon2id$")
}

// isCryptText reports whether s has minLen to maxLen characters from the alphabet of crypt(3).
func isCryptText(s string, minLen, maxLen int) bool {
	return minLen <= len(s) && len(s) <= maxLen && !strings.ContainsFunc(s, func(r rune) bool {
		return !('.' <= r && r <= '9' || 'A' <= r && r <= 'Z' || 'a' <= r && r <= 'z')
	})
}

// isSalt reports whether s can be the salt of MD5-crypt or SHA-crypt. By crypt(5), salts may have more
// characters than keys.
func isSalt(s string, maxLen int) bool {
	return 1 <= len(s) && len(s) <= maxLen && !strings.ContainsFunc(s, func(r rune) bool {
		return r <= ' ' || r >= 0x7f || strings.ContainsRune(`$:;*!\`, r)
	})
}

func parseMD5Crypt(s, rest string) (foreign, error) {
	salt, key, _ := strings.Cut(rest, "$")
	if !isSalt(salt, 8) || !isCryptText(key, 22, 22) {
		return foreign{}, errBadHash
	}
	return foreign{scheme: "MD5-CRYPT", data: s, match: func(password []byte) bool {
		return equal(crypt.KeyMD5Crypt(password, []byte(salt)), []byte(key))
	}}, nil
}

func parseSHACrypt(name string, digest func() hash.Hash, s, rest string) (foreign, error) {
	rounds := 5000 // if none are given
	if given, ok := strings.CutPrefix(rest, "rounds="); ok {
		var err error
		given, rest, _ = strings.Cut(given, "$")
		rounds, err = strconv.Atoi(given)
		if err != nil || rounds < minCryptRounds {
			return foreign{}, errBadHash
		}
		if rounds > maxCryptRounds {
			return foreign{}, errTooDear
		}
	}
	salt, key, _ := strings.Cut(rest, "$")
	length := (digest().Size()*8 + 5) / 6
	if !isSalt(salt, 16) || !isCryptText(key, length, length) {
		return foreign{}, errBadHash
	}
	return foreign{scheme: name, data: s, match: func(password []byte) bool {
		return equal(crypt.KeySHACrypt(digest, password, []byte(salt), rounds), []byte(key))
	}}, nil
}

func parseBcrypt(s string) (foreign, error) {
	cost, err := bcrypt.Cost([]byte(s))
	if err != nil || s[6] != '$' || !isCryptText(s[7:], 53, 53) {
		return foreign{}, errBadHash
	}
	if cost > maxBcryptCost {
		return foreign{}, errTooDear
	}
	return foreign{scheme: "BLF-CRYPT", data: s, match: func(password []byte) bool {
		return bcrypt.CompareHashAndPassword([]byte(s), password) == nil
	}}, nil
}

// parseYescrypt reads $y$j9T$salt$key, the usual form in /etc/shadow. In Dovecot, such hashes have
// the scheme CRYPT.
func parseYescrypt(s string) (foreign, error) {
	parts := strings.Split(s, "$")
	if len(parts) != 5 || !isCryptText(parts[3], 1, 86) || !isCryptText(parts[4], 43, 43) {
		return foreign{}, errBadHash
	}
	_, log, r, err := yescrypt.DecodeSetting([]byte(parts[2]))
	if err != nil || log < 10 || r < 1 || yescrypt.Decode64([]byte(parts[3])) == nil {
		return foreign{}, errBadHash
	}
	if log > 18 || r > 32 {
		return foreign{}, errTooDear
	}
	return foreign{scheme: "CRYPT", data: s, memory: uint32(r) << log / 8, match: func(password []byte) bool {
		got, err := yescrypt.Hash(password, []byte(s))
		return err == nil && equal(got, []byte(s))
	}}, nil
}

func parseArgon2(id, s, rest string) (foreign, error) {
	h, err := parsePHC("$argon2id$" + rest) // both forms of Argon2 have the same format
	if errors.Is(err, errBounds) {
		return foreign{}, errTooDear
	}
	if err != nil {
		return foreign{}, errBadHash
	}
	derive := argon2.IDKey
	if id == "argon2i" {
		derive = argon2.Key
	}
	return foreign{scheme: strings.ToUpper(id), data: s, memory: h.memory, match: func(password []byte) bool {
		return equal(derive(password, h.salt, h.time, h.memory, h.threads, uint32(len(h.key))), h.key)
	}}, nil
}

// iterations reads the number of iterations of PBKDF2.
func iterations(s string) (int, error) {
	n, err := strconv.Atoi(s)
	if err != nil || n < 1 {
		return 0, errBadHash
	}
	if n > maxIterations {
		return 0, errTooDear
	}
	return n, nil
}

// parsePBKDF2 reads Dovecot's own form, $1$salt$rounds$key, with SHA-1 and a key in hexadecimal.
func parsePBKDF2(s string) (foreign, error) {
	parts := strings.Split(s, "$")
	if len(parts) != 5 || parts[0] != "" || parts[1] != "1" || parts[2] == "" {
		return foreign{}, errBadHash
	}
	n, err := iterations(parts[3])
	if err != nil {
		return foreign{}, err
	}
	key, err := hex.DecodeString(parts[4])
	if err != nil || len(key) != sha1.Size {
		return foreign{}, errBadHash
	}
	return foreign{scheme: "PBKDF2", data: s, match: func(password []byte) bool {
		got, err := pbkdf2.Key(sha1.New, string(password), []byte(parts[2]), n, len(key))
		return err == nil && equal(got, key)
	}}, nil
}
