package auth

import (
	"crypto/pbkdf2"
	"crypto/sha1"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/go-crypt/x/yescrypt"
	"golang.org/x/crypto/argon2"

	"github.com/starling-mail/starling/mailbox"
)

// bytes64 returns n bytes in base64, as SCRAM's keys and digests have them.
func bytes64(n int) string { return base64.StdEncoding.EncodeToString(make([]byte, n)) }

// argon2Hash returns a hash with the given costs, whose salt and key have the given numbers of bytes.
func argon2Hash(costs string, salt, key int) string {
	encode := base64.RawStdEncoding.EncodeToString
	return "$argon2id$v=19$" + costs + "$" + encode(make([]byte, salt)) + "$" + encode(make([]byte, key))
}

// yescryptHash returns a hash whose costs are 2 to the power of log, and r.
func yescryptHash(log, r int, salt string) string {
	const digits = "./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
	return fmt.Sprintf("$y$j%c%c$%s$%s", digits[log-1], digits[r-1], salt, strings.Repeat("a", 43))
}

// TestLimitsOfHashes: an import accepts a hash up to the limits of its scheme, and says why it refuses
// one beyond them.
func TestLimitsOfHashes(t *testing.T) {
	text := func(n int) string { return strings.Repeat("a", n) }
	sha1Key := strings.Repeat("ab", sha1.Size)
	scramKeys := "," + bytes64(32) + "," + bytes64(32)
	for want, hashes := range map[error][]string{
		nil: {
			"{MD5}$1$s$" + text(22),
			"{CRYPT}$1$\"~345678$./09AZaz" + text(14),
			"{CRYPT}$5$rounds=1000$s$" + text(43),
			"{CRYPT}$5$rounds=1000000$" + text(16) + "$" + text(43),
			"{CRYPT}$2y$14$" + text(53),
			"{CRYPT}" + yescryptHash(10, 1, "salt"),
			"{CRYPT}" + yescryptHash(18, 32, "salt"),
			"{PBKDF2}$1$salt$1$" + sha1Key,
			"{PBKDF2}$1$salt$2000000$" + sha1Key,
			"{SCRAM-SHA-256}4096," + bytes64(1) + scramKeys,
			"{SSHA}" + bytes64(sha1.Size),
			"{SSHA}" + bytes64(sha1.Size+maxDigestSalt),
			"{SSHA}" + bytes64(30), // as long as an unsalted digest in hexadecimal
			"{ARGON2ID}" + argon2Hash("m=8,t=64,p=1", minSalt, minKey),
			"{ARGON2ID}" + argon2Hash("m=512,t=1,p=64", maxSalt, maxKey),
			"{ARGON2ID}" + argon2Hash("m=1048576,t=4,p=1", saltLen, keyLen),
		},
		errTooDear: {
			"{CRYPT}$5$rounds=1000001$s$" + text(43),
			"{CRYPT}$2y$15$" + text(53),
			"{CRYPT}" + yescryptHash(19, 1, "salt"),
			"{CRYPT}" + yescryptHash(10, 33, "salt"),
			"{PBKDF2}$1$salt$2000001$" + sha1Key,
			"{ARGON2ID}" + argon2Hash("m=8,t=65,p=1", saltLen, keyLen),
			"{ARGON2ID}" + argon2Hash("m=1024,t=1,p=65", saltLen, keyLen),
			"{ARGON2ID}" + argon2Hash("m=15,t=1,p=2", saltLen, keyLen),
			"{ARGON2ID}" + argon2Hash("m=1048577,t=1,p=1", saltLen, keyLen),
			"{ARGON2ID}" + argon2Hash("m=838861,t=5,p=1", saltLen, keyLen),
		},
		errBadHash: {
			"{CRYPT}$1$$" + text(22),
			"{CRYPT}$1$" + text(9) + "$" + text(22),
			"{CRYPT}$1$a b$" + text(22),
			"{CRYPT}$1$a\x7fb$" + text(22),
			"{CRYPT}$1$s$" + text(21),
			"{CRYPT}$1$s$" + text(23),
			"{CRYPT}$1$s$-" + text(21),
			"{CRYPT}$1$s$:" + text(21),
			"{CRYPT}$1$s$@" + text(21),
			"{CRYPT}$1$s$[" + text(21),
			"{CRYPT}$1$s$`" + text(21),
			"{CRYPT}$1$s${" + text(21),
			"{CRYPT}$5$rounds=999$s$" + text(43),
			"{CRYPT}$2y$xx$" + text(53),
			"{CRYPT}$2y$10." + text(53),
			"{CRYPT}$2y$10$" + text(52) + "-",
			"{CRYPT}" + yescryptHash(9, 1, "salt"),
			"{CRYPT}" + yescryptHash(10, 1, ""),
			"{CRYPT}" + yescryptHash(10, 1, "s"),
			"{CRYPT}" + yescryptHash(10, 1, "salt") + "$",
			"{CRYPT}$y$x$salt$" + text(43),
			"{PBKDF2}x$1$salt$1$" + sha1Key,
			"{PBKDF2}$2$salt$1$" + sha1Key,
			"{PBKDF2}$1$$1$" + sha1Key,
			"{PBKDF2}$1$salt$0$" + sha1Key,
			"{PBKDF2}$1$salt$99999999999999999999$" + sha1Key,
			"{PBKDF2}$1$salt$1$" + sha1Key + "$",
			"{PBKDF2}$1$salt$1$" + sha1Key + "ab",
			"{PBKDF2}$1$salt$1$" + sha1Key + "x",
			"{SCRAM-SHA-256}4096," + scramKeys,
			"{SCRAM-SHA-256}4096,c2FsdA==!" + scramKeys,
			"{SCRAM-SHA-256}4096,c2FsdA==" + scramKeys + ",",
			"{SCRAM-SHA-256}4096,c2FsdA==," + bytes64(31) + "," + bytes64(32),
			"{SHA}" + bytes64(sha1.Size+1),
			"{SSHA}" + bytes64(sha1.Size-1),
			"{SSHA}" + bytes64(sha1.Size+maxDigestSalt+1),
			"{SSHA.HEX}" + sha1Key + "x",
			"{ARGON2ID}" + argon2Hash("8,t=1,p=1", saltLen, keyLen),
			"{ARGON2ID}" + argon2Hash("m=8,t=1,p=1", minSalt-1, keyLen),
			"{ARGON2ID}" + argon2Hash("m=8,t=1,p=1", maxSalt+1, keyLen),
			"{ARGON2ID}" + argon2Hash("m=8,t=1,p=1", saltLen, keyLen) + "!",
		},
	} {
		for _, hash := range hashes {
			if _, err := ParseSecret(hash); !errors.Is(err, want) {
				t.Errorf("%q: got %v, want %v", hash, err, want)
			}
		}
	}
}

// TestWrongPasswordsOfForeignHashes uses the lowest costs of the schemes that TestForeignHashes needs
// long for.
func TestWrongPasswordsOfForeignHashes(t *testing.T) {
	const password = "right"
	salt := make([]byte, saltLen)
	encode := base64.RawStdEncoding.EncodeToString
	pbkdf2Key, err := pbkdf2.Key(sha1.New, password, []byte("salt"), 1, sha1.Size)
	if err != nil {
		t.Fatal(err)
	}
	yescrypted, err := yescrypt.Hash([]byte(password), []byte(yescryptHash(10, 1, "salt")))
	if err != nil {
		t.Fatal(err)
	}
	digest := sha1.Sum([]byte(password))

	h := newTestHasher(t)
	for _, text := range []string{
		"{PBKDF2}$1$salt$1$" + hex.EncodeToString(pbkdf2Key),
		"{CRYPT}" + string(yescrypted),
		"{ARGON2I}$argon2i$v=19$m=8,t=1,p=1$" + encode(salt) + "$" + encode(argon2.Key([]byte(password), salt, 1, 8, 1, keyLen)),
		"{SSHA.HEX}" + hex.EncodeToString(digest[:]),
	} {
		secret, err := ParseSecret(text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		for _, typed := range []string{password, "wrong"} {
			right, err := h.Verify(t.Context(), secret.Hash, typed)
			if err != nil || right != (typed == password) {
				t.Errorf("%s with %q: %v, %v", text, typed, right, err)
			}
		}
	}
}

// TestAdoptedHashes: a hash that an administrator sets keeps its lock, and only one with the present costs is
// spared the renewal at the next login.
func TestAdoptedHashes(t *testing.T) {
	h := newTestHasher(t)
	present := argon2Hash("m=8,t=1,p=1", saltLen, keyLen)
	other := argon2Hash("m=16,t=1,p=1", saltLen, keyLen)
	for given, want := range map[string]string{
		present:                    present,
		mailbox.LockMark + present: mailbox.LockMark + present,
		other:                      "{ARGON2ID}" + other,
		mailbox.LockMark + other:   mailbox.LockMark + "{ARGON2ID}" + other,
	} {
		if got, err := h.adopt(given); got != want || err != nil {
			t.Errorf("%s: got %s, %v; want %s", given, got, err, want)
		}
	}
}

// TestTimeOfOtherHashes: the time of a check counts for the disguise of failed logins exactly if the hash is
// not like new ones.
func TestTimeOfOtherHashes(t *testing.T) {
	options := []HashOptions{{Memory: 8, Time: 1}, {Memory: 9, Time: 1}, {Memory: 8, Time: 1, SCRAM: 1}, {Memory: 8, Time: 1, SCRAM: 2}}
	var hashers []*Hasher
	for _, o := range options {
		h, err := NewHasher(o)
		if err != nil {
			t.Fatal(err)
		}
		hashers = append(hashers, h)
	}
	for i, maker := range hashers {
		hash, err := maker.Hash(t.Context(), "secret")
		if err != nil {
			t.Fatal(err)
		}
		for j, checker := range hashers {
			right, odd, err := checker.check(t.Context(), hash, "secret")
			if !right || err != nil || (odd > 0) != (i != j) {
				t.Errorf("a hash with %+v, checked with %+v: %v, %v, %v", options[i], options[j], right, odd, err)
			}
			// A hash is replaced by one of another kind or a stronger one, never by a weaker one.
			otherKind := (options[i].SCRAM > 0) != (options[j].SCRAM > 0)
			if want := otherKind || i < j; checker.Outdated(hash) != want {
				t.Errorf("a hash with %+v is outdated with %+v: want %v", options[i], options[j], want)
			}
		}
	}
	if _, odd, _ := hashers[0].check(t.Context(), "{SHA}"+bytes64(sha1.Size), "secret"); odd == 0 {
		t.Error("the time of a digest does not count")
	}
}

func TestLimitsOfSCRAM(t *testing.T) {
	for iterations, valid := range map[int]bool{-1: false, 1: true, maxIterations: true, maxIterations + 1: false} {
		if _, err := NewHasher(HashOptions{SCRAM: iterations}); (err == nil) != valid {
			t.Errorf("%d iterations: %v", iterations, err)
		}
	}
}

// TestStoredFormOfDigests: released nodes and exports expect these forms.
func TestStoredFormOfDigests(t *testing.T) {
	const md5 = "{PLAIN-MD5}5ebe2294ecd0e0f08eab7690d2a6ee69"
	// As long as a SHA-1 in hexadecimal, but a salted one is in Base64.
	salted := "{SSHA}" + bytes64(30)
	for _, hash := range []string{md5, salted} {
		if s, err := ParseSecret(hash); err != nil || s.Hash != hash {
			t.Errorf("%s: got %q and %v", hash, s.Hash, err)
		}
	}
}

func TestLengthOfHashes(t *testing.T) {
	key := "$5$" + strings.Repeat("ab", sha1.Size)
	for length, want := range map[int]error{maxHashLen: nil, maxHashLen + 1: errBadHash} {
		data := "$1$" + strings.Repeat("s", length-len("$1$")-len(key)) + key
		if _, err := parseForeign("PBKDF2", "", data); err != want {
			t.Errorf("%d bytes: got %v, want %v", length, err, want)
		}
	}
}

func TestHashMustBeginWithItsIdentifier(t *testing.T) {
	if _, err := parsePHC("x" + argon2Hash("m=8,t=1,p=1", saltLen, keyLen)); err == nil {
		t.Error("a hash with a prefix is accepted")
	}
	if _, err := parseCrypt("5$salt$" + strings.Repeat("a", 43)); err == nil {
		t.Error("a hash without its first $ is accepted")
	}
}
