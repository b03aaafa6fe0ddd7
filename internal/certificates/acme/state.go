package acme

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"time"
)

// A state is the data that all nodes share.
type state struct {
	// Accounts has the private key of the account at each authority, in PEM, by the authority's URL.
	Accounts map[string]string `json:"accounts"`
	// Certificates has the certificate of each request, by Manager.request. While an administrator
	// changes the domains on one node after the other, the nodes have different requests. With a
	// common certificate, they would replace it by turns, until the authority refuses new ones.
	Certificates map[string]certificate `json:"certificates"`
}

// A certificate is the result of the latest attempts to get it.
type certificate struct {
	PEM      string    `json:"pem"`      // the private key and the chain; empty: none yet
	Failures int       `json:"failures"` // attempts since the last success
	Next     time.Time `json:"next"`     // no attempt before

	Renew time.Time `json:"renew,omitzero"` // when the authority wants a renewal; zero: it has not said
	Ask   time.Time `json:"ask,omitzero"`   // when to ask the authority again
}

func decode(data []byte) (*state, error) {
	s := &state{Accounts: map[string]string{}, Certificates: map[string]certificate{}}
	if len(data) == 0 {
		return s, nil
	}
	if err := json.Unmarshal(data, s); err != nil {
		return nil, fmt.Errorf("the shared certificate is damaged: %w", err)
	}
	return s, nil
}

// expired reports whether there is a certificate, but no longer valid.
func (c certificate) expired(now time.Time) bool {
	leaf := leafOf([]byte(c.PEM))
	return leaf != nil && now.After(leaf.NotAfter)
}

// paused reports whether the next attempt must wait because of earlier failures. A time beyond the
// longest pause comes from a clock that was wrong.
func (c certificate) paused(now time.Time) bool {
	return now.Before(c.Next) && c.Next.Sub(now) <= longestPause
}

// leafOf returns the first certificate in a PEM file, or nil if there is none.
func leafOf(data []byte) *x509.Certificate {
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			leaf, _ := x509.ParseCertificate(block.Bytes) // nil after an error
			return leaf
		}
	}
	return nil
}

// newAccount gives s the key of a new account, unless another node has done so.
func (m *Manager) newAccount(s *state) error {
	if s.Accounts[m.o.Directory] != "" {
		return nil
	}
	_, text, err := newKey()
	if err != nil {
		return err
	}
	s.Accounts[m.o.Directory] = string(text)
	return nil
}

// newKey returns a new private key, also in PEM.
func newKey() (*ecdsa.PrivateKey, []byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, nil, err
	}
	return key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}

// parseKey is the inverse of newKey.
func parseKey(text string) (*ecdsa.PrivateKey, error) {
	block, _ := pem.Decode([]byte(text))
	if block == nil {
		return nil, errors.New("the key of the account at the certificate authority is damaged")
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("the key of the account at the certificate authority: %w", err)
	}
	key, ok := parsed.(*ecdsa.PrivateKey)
	if !ok {
		return nil, fmt.Errorf("the key of the account at the certificate authority has the type %T", parsed)
	}
	return key, nil
}
