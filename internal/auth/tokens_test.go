package auth

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/mailbox"
)

var tokenEnd = time.Unix(2_000_000_000, 0)

// fakeTokens accept all tokens that begin with "for:", which the name of the user follows.
type fakeTokens struct{}

func (fakeTokens) Verify(_ context.Context, token string) (Token, error) {
	name, ok := strings.CutPrefix(token, "for:")
	switch {
	case token == "down":
		return Token{}, &mailbox.Error{Kind: mailbox.Unavailable, Op: "verify token"}
	case token == "old":
		return Token{}, &TokenError{Reason: "token-expired", Expired: true, Status: "invalid_token"}
	case !ok:
		return Token{}, &TokenError{Reason: "token-audience", Found: "other", Status: "invalid_token", Configuration: "https://id.example.org/x"}
	}
	return Token{User: name, Expires: tokenEnd}, nil
}

// TestTokens logs local users in with tokens. A token is valid only for its owner.
func TestTokens(t *testing.T) {
	var log bytes.Buffer
	s := newTestServer(t, func(o *Options) {
		o.Tokens, o.Log, o.Throttle.Disabled = fakeTokens{}, zerolog.New(&log), true
	})
	for _, name := range []string{"bob", "dora"} {
		if _, err := s.Add(t.Context(), NewUser{Name: name}); err != nil { // without a password
			t.Fatal(err)
		}
	}
	if err := s.Disable(t.Context(), "dora"); err != nil {
		t.Fatal(err)
	}
	if got := s.Mechanisms(); !slices.Equal(got, []string{"PLAIN", "LOGIN", "OAUTHBEARER", "XOAUTH2"}) {
		t.Error(got)
	}
	for _, c := range []struct {
		user, identity, token string
		want                  error
		reason                string // in the log
	}{
		{"alice", "", "for:Alice@example.org", nil, ""},
		{"al", "", "for:alice", nil, ""},   // an alias
		{"alice", "al", "for:al", nil, ""}, // an alias in the token
		{"", "", "for:bob", nil, ""},       // the client sends only a token
		{"alice", "", "for:bob", ErrCredentials, "token-of-other-user"},
		{"alice", "", "secret", ErrCredentials, "token-audience"}, // her password
		{"zoe", "", "for:zoe", ErrCredentials, "unknown-user"},
		{"", "", "for:a b", ErrCredentials, "bad-name"},
		{"dora", "", "for:dora", ErrDisabled, ""},
		{"alice", "", "down", &mailbox.Error{Kind: mailbox.Unavailable}, ""},
	} {
		log.Reset()
		u, err := s.Authenticate(t.Context(), testRemote, Credentials{User: c.user, Identity: c.identity, Token: c.token, Mechanism: XOAuth2})
		if !errors.Is(err, c.want) && (c.want == nil || mailbox.KindOf(c.want) != mailbox.Unavailable || mailbox.KindOf(err) != mailbox.Unavailable) {
			t.Errorf("%+v: %v", c, err)
		}
		if err == nil && (u.Name == "" || !u.Expires.Equal(tokenEnd)) {
			t.Errorf("%+v: logged in as %q until %v", c, u.Name, u.Expires)
		}
		if line := strings.TrimSpace(log.String()); c.reason != "" && (!strings.Contains(line, `"reason":"`+c.reason+`"`) || matchHost(t, line) != testRemote.String()) || strings.Contains(line, c.token) {
			t.Errorf("%+v: the log has %s", c, line)
		}
	}
	log.Reset()
	if _, err := s.Authenticate(t.Context(), testRemote, Credentials{User: "alice", Token: "old", Mechanism: XOAuth2}); !errors.Is(err, ErrCredentials) {
		t.Errorf("login with an expired token: got %v, want ErrCredentials", err)
	}
	if line := strings.TrimSpace(log.String()); !strings.Contains(line, "login with an expired token") || matchHost(t, line) != "" {
		t.Errorf("after an expired token, the log has %s", line)
	}
	if err := s.login(t, "secret"); err != nil {
		t.Errorf("login with a password after logins with tokens: %v", err)
	}
	if _, err := s.Authenticate(t.Context(), testRemote, Credentials{User: "bob", Password: "for:bob"}); !errors.Is(err, ErrCredentials) {
		t.Errorf("login with a token as password: got %v, want ErrCredentials", err)
	}
}
