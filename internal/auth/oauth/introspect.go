package oauth

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
)

// introspect asks the provider about a token. It returns the answer, or nil if the token is
// invalid.
func (v *Verifier) introspect(ctx context.Context, token string) ([]byte, error) {
	key := sha256.Sum256([]byte(token)) // the cache must not contain tokens
	if answer, ok := v.cache.Get(key); ok {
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
	v.cache.Put(key, answer)
	return answer, nil
}

// maxCached is the largest number of answers in Verifier.cache.
const maxCached = 10_000
