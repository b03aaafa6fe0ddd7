package oauth

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/starling-mail/starling/internal/base/secret"
)

// introspect asks the provider about a token. It returns the answer, or nil if the token is
// invalid.
func (v *Verifier) introspect(ctx context.Context, token string) ([]byte, error) {
	key := sha256.Sum256([]byte(token)) // the cache must not contain tokens
	if answer, ok := v.cache.Get(key); ok {
		return answer, nil
	}
	var answer []byte
	err := v.secret.Use(ctx, func(clientSecret string) (_ secret.Verdict, err error) {
		answer, err = v.ask(ctx, clientSecret, token)
		return judge(err), err
	})
	if err != nil {
		return nil, err
	}
	v.cache.Put(key, answer)
	return answer, nil
}

// ChangeSecret replaces Options.ClientSecret; see package secret. The trial asks about a made-up token.
func (v *Verifier) ChangeSecret(ctx context.Context, clientSecret string) secret.Outcome {
	if v.o.Introspection == "" {
		return func() error { return nil }
	}
	return v.secret.Change(clientSecret, func(clientSecret string) (secret.Verdict, error) {
		_, err := v.ask(ctx, clientSecret, rand.Text())
		return judge(err), err
	})
}

// judge returns the verdict on the node's credentials. RFC 7662 prescribes 401 for wrong ones, but
// providers also use the statuses of their other endpoints. Some answer 400 for an unreadable token.
func judge(err error) secret.Verdict {
	refusal, refused := errors.AsType[*statusError](err)
	if refused && refusal.code == http.StatusBadRequest {
		return secret.Ambiguous
	}
	return secret.Judge(err, func(error) bool {
		return refused && (refusal.code == http.StatusUnauthorized || refusal.code == http.StatusForbidden)
	})
}

// ask is introspect without the cache.
func (v *Verifier) ask(ctx context.Context, clientSecret, token string) ([]byte, error) {
	form := url.Values{"token": {token}, "token_type_hint": {"access_token"}}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, v.o.Introspection, strings.NewReader(form.Encode()))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	request.Header.Set("Accept", "application/json")
	request.SetBasicAuth(url.QueryEscape(v.o.ClientID), url.QueryEscape(clientSecret)) // encoded by RFC 6749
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
		return nil, nil
	}
	return answer, nil
}

// maxCached is the largest number of answers in Verifier.cache.
const maxCached = 10_000
