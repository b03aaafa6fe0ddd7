package grant

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/base/textfile"
)

const keySize = 32 // AES-256

// A key encrypts tokens.
type key struct {
	id   string // names the key in records, and does not help to guess it
	aead cipher.AEAD
}

// A keyring has at least one key. The first one encrypts, and all decrypt.
type keyring []key

// readKeys reads a file with one key in base64 on each line.
func readKeys(path string) (keyring, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, err
	}
	keys, err := parseKeys(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return keys, nil
}

func parseKeys(text string) (keys keyring, err error) {
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		secret, err := base64.StdEncoding.DecodeString(line)
		if err != nil || len(secret) != keySize {
			return nil, fmt.Errorf("line %d is not a key of %d bytes in base64", i+1, keySize)
		}
		k, err := newKey(secret)
		if err != nil {
			return nil, err
		}
		keys = append(keys, k)
	}
	if len(keys) == 0 {
		return nil, errors.New("the file has no key")
	}
	return keys, nil
}

func newKey(secret []byte) (key, error) {
	block, err := aes.NewCipher(secret)
	if err != nil {
		return key{}, err
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	sum := sha256.Sum256(append([]byte("starling grant key\x00"), secret...))
	return key{id: hex.EncodeToString(sum[:4]), aead: aead}, err
}

// createKeyFile writes a file with a new key.
func createKeyFile(path string) error {
	dir, err := os.Stat(filepath.Dir(path))
	if err != nil {
		return err
	}
	secret := make([]byte, keySize)
	rand.Read(secret)
	return atomicfile.Fill(path, func(f *os.File) error {
		_, err := fmt.Fprintln(f, base64.StdEncoding.EncodeToString(secret))
		if os.Geteuid() != 0 {
			return err
		}
		owner := dir.Sys().(*syscall.Stat_t) // the server must be able to read the file after a command of root
		return errors.Join(err, f.Chown(int(owner.Uid), int(owner.Gid)))
	})
}

// secrets are the encrypted part of a grant.
type secrets struct {
	RefreshToken string `json:"refresh_token"`
	AccessToken  string `json:"access_token,omitempty"`
}

// A sealed has encrypted secrets.
type sealed struct {
	Key  string `json:"key"`
	Data []byte `json:"data"`
}

// seal encrypts secrets, which then cannot be moved to another user's record.
func (keys keyring) seal(user string, s secrets) sealed {
	plain, _ := json.Marshal(s) // strings cause no error
	return sealed{Key: keys[0].id, Data: keys[0].aead.Seal(nil, nil, plain, []byte(user))}
}

// open is the reverse of seal.
func (keys keyring) open(user string, box sealed) (s secrets, err error) {
	for _, k := range keys {
		if k.id != box.Key {
			continue
		}
		plain, err := k.aead.Open(nil, nil, box.Data, []byte(user))
		if err != nil || json.Unmarshal(plain, &s) != nil {
			return s, errors.New(damagedDetail)
		}
		return s, nil
	}
	return s, errors.New("proxy.oauth_key_file lacks the key with which the grant was stored")
}
