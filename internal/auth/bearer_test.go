package auth

import (
	"errors"
	"strings"
	"testing"
)

// TestBearerResponses: only a response that follows its mechanism leads to a login. ^ stands for the separator.
func TestBearerResponses(t *testing.T) {
	longest := strings.Repeat("t", MaxTokenLen)
	for _, c := range []struct {
		mechanism, response string
		token               string // empty: the response is malformed
	}{
		{OAuthBearer, "n,a=al,^auth=Bearer !t~^^", "!t~"},
		{OAuthBearer, "n,a=al,^auth=Bearer " + longest + "^^", longest},
		{OAuthBearer, "n,a=al,^auth=Bearer " + longest + "t^^", ""},
		{OAuthBearer, "n,a=al^auth=Bearer t^^", ""},
		{OAuthBearer, "n^auth=Bearer t^^", ""},
		{OAuthBearer, "n,a=al,more^auth=Bearer t^^", ""},
		{OAuthBearer, "n,al,^auth=Bearer t^^", ""},
		{OAuthBearer, "n,a=al,^host^auth=Bearer t^^", ""},
		{OAuthBearer, "n,a=al,^auth=Bearer^auth=Bearer t^^", ""},
		{OAuthBearer, "n,a=al,^auth=Bearer t", ""},
		{OAuthBearer, "n,a=al,^auth=Bearer t t^^", ""},
		{OAuthBearer, "n,a=al,^auth=Bearer t\x7f^^", ""},
		{XOAuth2, "user=al^auth=Bearer t^^", "t"},
		{XOAuth2, "user=al^auth=Bearer t^", ""},
	} {
		var got Credentials
		s, _ := NewSASLServer(c.mechanism, func(sent Credentials) error {
			got = sent
			return nil
		})
		_, done, err := s.Next([]byte(strings.ReplaceAll(c.response, "^", "\x01")))
		if c.token == "" {
			if !errors.Is(err, ErrSASL) {
				t.Errorf("%.50q: got %v, want %v", c.response, err, ErrSASL)
			}
			continue
		}
		if !done || err != nil || got.User != "al" || got.Token != c.token || got.Mechanism != c.mechanism {
			t.Errorf("%.50q: done %v, %v, with %q and %q", c.response, done, err, got.User, got.Mechanism)
		}
	}
}

// TestBearerExchangeEnds: a client gets one empty challenge and one login.
func TestBearerExchangeEnds(t *testing.T) {
	response := []byte("user=al\x01auth=Bearer t\x01\x01")
	for name, responses := range map[string][][]byte{"silent": {nil, nil}, "two logins": {response, response}} {
		s, _ := NewSASLServer(XOAuth2, func(Credentials) error { return nil })
		if _, _, err := s.Next(responses[0]); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if _, _, err := s.Next(responses[1]); err == nil {
			t.Errorf("%s: the second response is accepted", name)
		}
	}
}

// TestChallengeAfterRefusedToken: the client learns where to get a better token (RFC 7628 §3.2.2).
func TestChallengeAfterRefusedToken(t *testing.T) {
	refusal := &TokenError{Status: "insufficient_scope", Scope: "mail", Configuration: "https://id.example"}
	const want = `{"status":"insufficient_scope","scope":"mail","openid-configuration":"https://id.example"}`
	if got := string(refusedToken(refusal)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// TestLongestSASLResponse: two names and a password of the largest lengths fit, and no byte more.
func TestLongestSASLResponse(t *testing.T) {
	name := strings.Repeat("n", MaxNameLen)
	longest := name + "\x00" + name + "\x00" + strings.Repeat("p", MaxPasswordLen)
	for _, mechanism := range Mechanisms() {
		for response, want := range map[string]error{longest: nil, longest + "p": ErrSASL} {
			s, _ := NewSASLServer(mechanism, func(Credentials) error { return nil })
			if _, _, err := s.Next([]byte(response)); !errors.Is(err, want) {
				t.Errorf("%s with %d bytes: got %v, want %v", mechanism, len(response), err, want)
			}
		}
		s, _ := NewSASLServer(mechanism, nil)
		if _, done, err := s.Next(nil); done || err != nil {
			t.Errorf("%s without an initial response: %v, %v", mechanism, done, err)
		}
	}
}

// FuzzBearer checks that accepted tokens and names are within their limits and have no line ends.
// So they can be sent to a backend.
func FuzzBearer(f *testing.F) {
	f.Add("n,a=al=2Cice=3D,\x01host=imap.example.org\x01port=143\x01auth=Bearer tok.en\x01\x01")
	f.Add("user=alice\x01auth=Bearer t\x01\x01")
	f.Add("y,,\x01auth=bearer \x01\x01")
	f.Fuzz(func(t *testing.T, response string) {
		for _, mechanism := range []string{OAuthBearer, XOAuth2} {
			s, _ := NewSASLServer(mechanism, func(c Credentials) error {
				if c.Token == "" || len(c.Token) > MaxTokenLen || strings.ContainsAny(c.Token, "\x00\x01\r\n ") || strings.Contains(c.User, "\x01") || c.Password != "" {
					t.Errorf("%q was understood as %q, %q", response, c.User, c.Token)
				}
				return ErrCredentials
			})
			challenge, done, err := s.Next([]byte(response))
			if err == nil && (done || string(challenge) != `{"status":"invalid_token"}`) {
				t.Errorf("%q: %q, %v", response, challenge, done)
			}
		}
	})
}
