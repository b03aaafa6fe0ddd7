package auth

import (
	"cmp"
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
	"github.com/starling-mail/starling/mailbox"
)

// A Secret is a password given by an administrator: either the text that the user types, or its
// hash from another server.
type Secret struct {
	Password string `json:"password,omitempty"` // plain text
	Hash     string `json:"hash,omitempty"`     // in the form {SCHEME}data, as Dovecot writes it

	// LockedPassword is the plain-text password of a locked user, whose Hash is only the lock. It is
	// not in Password, because a server of an earlier version would store that without the lock.
	LockedPassword string `json:"locked_password,omitempty"`
}

// Scheme returns the scheme of the hash, or "" for a plain-text password.
func (s Secret) Scheme() string {
	scheme, _, _ := strings.Cut(strings.TrimPrefix(s.Hash, "{"), "}")
	return scheme
}

// Lock returns the secret of a user who cannot log in until an administrator enables the user.
func (s Secret) Lock() Secret {
	return Secret{Hash: mailbox.AddLock(s.Hash), LockedPassword: s.plainText()}
}

// Locked reports whether s is a result of Lock.
func (s Secret) Locked() bool {
	_, locked := mailbox.CutLock(s.Hash)
	return locked || s.LockedPassword != ""
}

// Unlock reverts Lock.
func (s Secret) Unlock() Secret {
	hash, _ := mailbox.CutLock(s.Hash)
	return Secret{Password: s.plainText(), Hash: hash}
}

// plainText returns the password if it still has to be hashed, and otherwise "".
func (s Secret) plainText() string { return cmp.Or(s.Password, s.LockedPassword) }

// String hides the content, so that no password is logged by mistake.
func (Secret) String() string { return "(secret)" }

// GoString hides the content too.
func (Secret) GoString() string { return "auth.Secret{}" }

// maxHashLen is the length of the longest hash from another server, in bytes.
const maxHashLen = 2048

var (
	bracedForm = lazy.Regexp(`^\{[A-Za-z0-9][A-Za-z0-9._-]*\}`)
	// A hash of crypt(3) has an identifier, and then a salt and a key of at least 22 characters. The
	// salts of MD5-crypt and SHA-crypt may have other characters too.
	cryptForm = lazy.Regexp(`^\$[0-9a-z][0-9a-z-]*[$,][./0-9A-Za-z$,=+-]{22,}$` +
		`|^\$[156]\$(rounds=[0-9]+\$)?[!-~]{1,16}\$[./0-9A-Za-z]{22,86}$`)
)

// LooksHashed reports whether a text begins with a {SCHEME}, or has the form of a hash of crypt(3),
// such as $6$salt$key. The scheme may be unknown.
func LooksHashed(text string) bool {
	return bracedForm().MatchString(text) || cryptForm().MatchString(text)
}

// ParseSecret reads a password with a {SCHEME} of Dovecot, or a hash of crypt(3). The schemes
// PLAIN, CLEAR and CLEARTEXT mean that the text after them is the password itself. After a "!" the
// password is locked (see mailbox.User.Locked). The error tells why the hash cannot be used, and
// contains no part of the text.
func ParseSecret(text string) (Secret, error) {
	if hash := trimShadowLock(text); hash != text {
		if hash == "" {
			return Secret{}.Lock(), nil
		}
		s, err := ParseSecret(hash)
		if err != nil {
			return Secret{}, err
		}
		return s.Lock(), nil
	}
	name, data := "CRYPT", text
	if braces := bracedForm().FindString(text); braces != "" {
		name, data = strings.ToUpper(braces[1:len(braces)-1]), text[len(braces):]
	} else if !strings.HasPrefix(text, "$") {
		return Secret{}, errors.New("not a hash: it begins neither with a {SCHEME} nor with $")
	}
	name, encoding, _ := strings.Cut(name, ".")
	switch name {
	case "PLAIN", "CLEAR", "CLEARTEXT":
		plain, err := decodeText(data, encoding)
		return Secret{Password: plain}, err
	}
	f, err := parseForeign(name, encoding, data)
	if err != nil {
		return Secret{}, err
	}
	return Secret{Hash: f.String()}, nil
}

// A foreign is a password hash from another server.
type foreign struct {
	scheme string // Dovecot's name for it
	data   string
	memory uint32 // memory for computing the hash, in KiB; 0: little
	match  func(password []byte) bool
}

func (f foreign) String() string { return "{" + f.scheme + "}" + f.data }

// A scheme is a kind of hash from other servers. For a simple digest of the password, the field
// digest is set. For a text with parameters, the field parse is set.
type scheme struct {
	digest func() hash.Hash
	salted bool // the salt follows the digest
	hex    bool // the digest is stored in hexadecimal
	parse  func(text string) (foreign, error)
}

// schemes maps Dovecot's names to the schemes. Dovecot passes all hashes of crypt(3) to that
// function, which ignores the name of the scheme.
var schemes = map[string]scheme{
	"ARGON2ID":      {parse: parseCrypt},
	"ARGON2I":       {parse: parseCrypt},
	"BLF-CRYPT":     {parse: parseCrypt},
	"CRYPT":         {parse: parseCrypt},
	"MD5":           {parse: parseMD5},
	"MD5-CRYPT":     {parse: parseCrypt},
	"SHA256-CRYPT":  {parse: parseCrypt},
	"SHA512-CRYPT":  {parse: parseCrypt},
	"PBKDF2":        {parse: parsePBKDF2},
	"SCRAM-SHA-1":   {parse: func(s string) (foreign, error) { return parseSCRAM("SCRAM-SHA-1", sha1.New, s) }},
	"SCRAM-SHA-256": {parse: func(s string) (foreign, error) { return parseSCRAM("SCRAM-SHA-256", sha256.New, s) }},
	"LDAP-MD5":      {digest: md5.New},
	"PLAIN-MD5":     plainMD5,
	"SHA":           {digest: sha1.New},
	"SHA1":          {digest: sha1.New},
	"SHA256":        {digest: sha256.New},
	"SHA512":        {digest: sha512.New},
	"SMD5":          {digest: md5.New, salted: true},
	"SSHA":          {digest: sha1.New, salted: true},
	"SSHA256":       {digest: sha256.New, salted: true},
	"SSHA512":       {digest: sha512.New, salted: true},
}

var plainMD5 = scheme{digest: md5.New, hex: true}

// impossible lists schemes of Dovecot that cannot be supported: the hash does not depend on the
// password alone, or is far too weak. Errors may name these schemes. Errors must not repeat other
// text in braces, since this text may be part of a password.
var impossible = []string{
	"CRAM-MD5", "DES-CRYPT", "DIGEST-MD5", "HMAC-MD5", "LANMAN", "NTLM",
	"OTP", "PLAIN-MD4", "PLAIN-TRUNC", "RPA", "SKEY",
}

var errBadHash = errors.New("the hash is damaged: its text does not have the form of its scheme")

// parseForeign reads a hash from another server. name is the name of the hash's scheme. encoding is
// the part of the scheme after a dot, such as HEX in SSHA.HEX, or empty.
func parseForeign(name, encoding, data string) (foreign, error) {
	if len(data) > maxHashLen {
		return foreign{}, errBadHash
	}
	s, ok := schemes[name]
	switch {
	case slices.Contains(impossible, name):
		return foreign{}, fmt.Errorf("passwords of the scheme %s cannot be verified here: set a new password", name)
	case !ok:
		return foreign{}, errors.New("unknown scheme at the beginning of the hash; docs/guides/import.md#import-users lists the known ones")
	case s.parse != nil:
		text, err := decodeText(data, encoding)
		if err != nil {
			return foreign{}, err
		}
		return s.parse(text)
	}
	return s.parseDigest(name, encoding, data)
}

// decodeText decodes the text after a scheme. Usually the text has no encoding.
func decodeText(data, encoding string) (string, error) {
	if encoding == "" {
		return data, nil
	}
	b, err := decodeBytes(data, encoding)
	return string(b), err
}

func decodeBytes(data, encoding string) (b []byte, err error) {
	switch encoding {
	case "HEX":
		b, err = hex.DecodeString(data)
	case "B64", "BASE64":
		b, err = base64.RawStdEncoding.DecodeString(strings.TrimRight(data, "="))
	default:
		return nil, errors.New("unknown encoding in the scheme's name: only .HEX and .B64 are possible")
	}
	if err != nil {
		return nil, errBadHash // the cause would repeat a character of the hash
	}
	return b, nil
}

// maxDigestSalt is the longest salt of a digest, in bytes.
const maxDigestSalt = 64

func (s scheme) parseDigest(name, encoding, data string) (foreign, error) {
	size := s.digest().Size()
	if encoding == "" {
		encoding = "B64"
		if !s.salted && len(data) == hex.EncodedLen(size) { // as in Dovecot
			encoding = "HEX"
		}
	}
	b, err := decodeBytes(data, encoding)
	if err != nil {
		return foreign{}, err
	}
	if len(b) < size || len(b) > size && !s.salted || len(b) > size+maxDigestSalt {
		return foreign{}, errBadHash
	}
	data = base64.StdEncoding.EncodeToString(b)
	if s.hex {
		data = hex.EncodeToString(b)
	}
	return foreign{scheme: name, data: data, match: func(password []byte) bool {
		h := s.digest()
		h.Write(password)
		h.Write(b[size:])
		return equal(h.Sum(nil), b[:size])
	}}, nil
}
