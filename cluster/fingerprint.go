package cluster

import (
	"crypto/sha256"
	"encoding/hex"
)

// A Fingerprint identifies a Key without revealing it. Keys are random, so they cannot be guessed
// from it.
type Fingerprint [8]byte

// Fingerprint returns the key's fingerprint.
func (k Key) Fingerprint() Fingerprint {
	sum := sha256.Sum256(append([]byte("starling cluster key fingerprint v1\x00"), k[:]...))
	return Fingerprint(sum[:])
}

func fingerprints(keys []Key) (list []Fingerprint) {
	for _, k := range keys {
		list = append(list, k.Fingerprint())
	}
	return list
}

// String writes f as 16 hexadecimal digits.
func (f Fingerprint) String() string { return hex.EncodeToString(f[:]) }
