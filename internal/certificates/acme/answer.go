package acme

import (
	"crypto/ecdsa"
	"io"
	"net/http"
	"strings"

	"github.com/mholt/acmez/v3/acme"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// token matches the tokens of RFC 8555 §8.3.
var token = lazy.Regexp(`^[A-Za-z0-9_-]{1,128}$`)

// ServeHTTP answers the authority (RFC 8555 §8.3). The answer depends only on the token and the
// account, so every node can give it.
func (m *Manager) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	asked, ok := strings.CutPrefix(r.URL.Path, "/.well-known/acme-challenge/")
	if !ok || !token().MatchString(asked) {
		http.NotFound(w, r)
		return
	}
	key := m.account.Load()
	if key == nil {
		key = m.lookUp(r)
	}
	if key == nil {
		http.NotFound(w, r)
		return
	}
	print, err := (&acme.Account{PrivateKey: key}).Thumbprint()
	if err != nil {
		m.o.Log.Error().Err(err).Msg("the certificate authority gets no answer")
		http.Error(w, "internal error", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/plain")
	io.WriteString(w, asked+"."+print)
}

// lookUp loads an account that another node has just created. Authorities ask from several places
// at the same time: one request asks the store, and the others wait for it.
func (m *Manager) lookUp(r *http.Request) *ecdsa.PrivateKey {
	select {
	case m.lookups <- struct{}{}:
	case <-r.Context().Done():
		return nil
	}
	defer func() { <-m.lookups }()
	if key := m.account.Load(); key != nil {
		return key
	}
	s, err := m.load(r.Context())
	if err != nil || s.Accounts[m.o.Directory] == "" {
		return nil
	}
	key, err := parseKey(s.Accounts[m.o.Directory])
	if err != nil {
		return nil
	}
	m.account.CompareAndSwap(nil, key)
	return key
}
