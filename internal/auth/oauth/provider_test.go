package oauth

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
)

const issuer = "https://id.example.org"

// A provider is an OpenID provider without sockets, so that tests can run in fake time.
type provider struct {
	t testing.TB

	mu       sync.Mutex
	keys     []jose.JSONWebKey // with the private parts
	down     bool
	asked    map[string]int               // requests, by path
	answers  map[string]string            // replaces the answer to a path
	inspect  func(r *http.Request) string // the answer to an introspection
	statuses map[string]int               // replaces 200, by path
}

func newProvider(t testing.TB) *provider {
	p := &provider{t: t, asked: map[string]int{}, answers: map[string]string{}, statuses: map[string]int{}}
	p.addKey("first")
	return p
}

// addKey replaces the provider's keys by a new one.
func (p *provider) addKey(id string) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		p.t.Fatal(err)
	}
	p.set(func() { p.keys = []jose.JSONWebKey{{Key: key, KeyID: id, Algorithm: "ES256", Use: "sig"}} })
}

func (p *provider) set(change func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
}

func (p *provider) count(path string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.asked[path]
}

// RoundTrip answers a request.
func (p *provider) RoundTrip(r *http.Request) (*http.Response, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.asked[r.URL.Path]++
	if p.down {
		return nil, errors.New("connection refused")
	}
	body, ok := p.answers[r.URL.Path]
	switch {
	case ok:
	case r.URL.Path == "/.well-known/openid-configuration":
		body = `{"issuer":"` + issuer + `","jwks_uri":"` + issuer + `/keys"}`
	case r.URL.Path == "/keys":
		set := jose.JSONWebKeySet{}
		for _, k := range p.keys {
			set.Keys = append(set.Keys, k.Public())
		}
		b, err := json.Marshal(set)
		if err != nil {
			return nil, err
		}
		// Keys of unknown types must not matter.
		body = strings.Replace(string(b), `[`, `[{"kty":"OKP","crv":"Ed448","x":"AAAA"},{"kty":"new"},`, 1)
	case r.URL.Path == "/introspect":
		body = p.inspect(r)
	}
	status := http.StatusOK
	if s := p.statuses[r.URL.Path]; s != 0 {
		status = s
	}
	return &http.Response{StatusCode: status, Status: http.StatusText(status), Body: io.NopCloser(strings.NewReader(body)), Request: r}, nil
}

// token returns a token of ada that is valid for an hour, with changed claims.
func (p *provider) token(change map[string]any) string {
	p.t.Helper()
	c := map[string]any{"iss": issuer, "aud": "imap", "azp": "thunderbird", "scope": "openid mail", "email": "ada@example.org",
		"email_verified": true, "exp": time.Now().Add(time.Hour).Unix()}
	maps.Copy(c, change)
	payload, err := json.Marshal(c)
	if err != nil {
		p.t.Fatal(err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: p.keys[0]}, nil)
	if err != nil {
		p.t.Fatal(err)
	}
	signed, err := signer.Sign(payload)
	if err != nil {
		p.t.Fatal(err)
	}
	text, err := signed.CompactSerialize()
	if err != nil {
		p.t.Fatal(err)
	}
	return text
}

func (p *provider) verifier(change func(*Options)) *Verifier {
	o := Options{Issuer: issuer, Audience: []string{"imap"}, UserClaim: "email", CacheLife: time.Minute, Client: &http.Client{Transport: p}}
	if change != nil {
		change(&o)
	}
	return New(o)
}
