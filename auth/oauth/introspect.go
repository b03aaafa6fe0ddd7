package oauth

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/lru"
)

// introspect asks the provider about a token. It returns the answer, or nil if the token is
// invalid.
func (v *Verifier) introspect(ctx context.Context, token string) ([]byte, error) {
	key := sha256.Sum256([]byte(token)) // the cache must not contain tokens
	if answer, ok := v.cache.get(key); ok {
		return answer, nil
	}
	form := url.Values{"token": {token}, "token_type_hint": {"access_token"}}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, v.o.Introspection, strings.NewReader(form.Encode()))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	request.Header.Set("Accept", "application/json")
	request.SetBasicAuth(url.QueryEscape(v.o.ClientID), url.QueryEscape(v.o.ClientSecret)) // encoded by RFC 6749
	var answer json.RawMessage
	if err := get(v.o.Client, request, &answer); err != nil {
		return nil, fmt.Errorf("introspection: %w", err)
	}
	var state struct {
		Active *bool `json:"active"` // required (RFC 7662)
	}
	if err := json.Unmarshal(answer, &state); err != nil || state.Active == nil {
		return nil, fmt.Errorf("introspection: the answer of %s does not tell whether the token is active", request.URL.Redacted())
	}
	if !*state.Active {
		answer = nil
	}
	v.cache.put(key, answer)
	return answer, nil
}

// maxCached is the largest number of answers in a cache.
const maxCached = 10_000

// A cache has the latest answers to introspections, by the hash of the token. It saves requests,
// because a mail client opens several connections with the same token.
type cache struct {
	life time.Duration

	mu      sync.Mutex
	answers lru.Map[[sha256.Size]byte, cached]
}

type cached struct {
	answer []byte // nil: the token is invalid
	until  time.Time
}

func (c *cache) get(key [sha256.Size]byte) (answer []byte, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if a := c.answers.Get(key); a != nil && time.Now().Before(a.until) {
		return a.answer, true
	}
	return nil, false
}

func (c *cache) put(key [sha256.Size]byte, answer []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	*c.answers.At(key, 1) = cached{answer, time.Now().Add(c.life)}
	if c.answers.Size() > maxCached {
		c.answers.RemoveOldest()
	}
}
