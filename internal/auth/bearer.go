package auth

import (
	"encoding/json"
	"errors"
	"strings"

	"github.com/emersion/go-sasl"
)

// The mechanisms for OAuth 2.0 tokens.
const (
	OAuthBearer = sasl.OAuthBearer // RFC 7628
	XOAuth2     = "XOAUTH2"        // the older mechanism of Google and Microsoft
)

// MaxTokenLen is the length of the longest accepted token, in bytes.
const MaxTokenLen = 8 << 10

// refusedToken returns the challenge after a refused token (RFC 7628 §3.2.2). The client must
// answer it before the exchange can fail.
func refusedToken(err error) []byte {
	answer := struct {
		Status        string `json:"status"`
		Scope         string `json:"scope,omitempty"`
		Configuration string `json:"openid-configuration,omitempty"`
	}{Status: "invalid_token"}
	if e, ok := errors.AsType[*TokenError](err); ok {
		answer.Status = e.Status
		answer.Scope = e.Scope
		answer.Configuration = e.Configuration
	}
	b, _ := json.Marshal(answer) // never fails for texts
	return b
}

// A bearerServer is the server side of OAUTHBEARER and XOAUTH2. The client sends all data in its
// first message.
type bearerServer struct {
	mechanism string
	parse     func(response string) (Credentials, bool)
	login     func(Credentials) error
	asked     bool
	spoken    bool
	failed    error // the client got this error as a challenge, and must still answer
}

func (s *bearerServer) Next(response []byte) (challenge []byte, done bool, err error) {
	switch {
	case s.failed != nil:
		return nil, true, s.failed // whatever the client answers
	case s.spoken:
		return nil, false, sasl.ErrUnexpectedClientResponse
	case response == nil && !s.asked:
		s.asked = true
		return nil, false, nil
	case len(response) > MaxTokenLen+2*MaxNameLen:
		return nil, false, ErrSASL
	}
	s.spoken = true
	c, ok := s.parse(string(response))
	if !ok || len(c.Token) > MaxTokenLen {
		return nil, false, ErrSASL
	}
	c.Mechanism = s.mechanism
	err = s.login(c)
	if errors.Is(err, ErrCredentials) {
		s.failed = err
		return refusedToken(err), false, nil
	}
	return nil, true, err
}

// parseOAuthBearer parses "n,a=user,^Ahost=...^Aport=...^Aauth=Bearer token^A^A" (RFC 7628 §3.1).
// The part a=user is optional, because the token names the user too. But without it no backend can
// be selected.
func parseOAuthBearer(s string) (c Credentials, ok bool) {
	header, pairs, ok := strings.Cut(s, "\x01")
	binding, rest, more := strings.Cut(header, ",")
	name, behind, end := strings.Cut(rest, ",")
	if !ok || !more || !end || behind != "" || binding != "n" && binding != "y" {
		return c, false
	}
	if name != "" {
		encoded, named := strings.CutPrefix(name, "a=")
		c.User, ok = readSASLName(encoded)
		if !ok || !named {
			return c, false
		}
	}
	c.Token, ok = readToken(pairs)
	return c, ok
}

// parseXOAuth2 parses "user=name^Aauth=Bearer token^A^A".
func parseXOAuth2(s string) (Credentials, bool) {
	first, pairs, _ := strings.Cut(s, "\x01")
	user, named := strings.CutPrefix(first, "user=")
	token, ok := readToken(pairs)
	return Credentials{User: user, Token: token}, named && ok
}

// readToken finds the token in any number of "key=value^A" and a final "^A". It ignores unknown keys
// (RFC 7628 §3.1).
func readToken(s string) (token string, ok bool) {
	s, ended := strings.CutSuffix(s, "\x01\x01")
	for pair := range strings.SplitSeq(s, "\x01") {
		key, value, ok := strings.Cut(pair, "=")
		if !ok {
			return "", false
		}
		if key != "auth" {
			continue
		}
		scheme, rest, ok := strings.Cut(value, " ")
		if !ok || !strings.EqualFold(scheme, "Bearer") || token != "" {
			return "", false
		}
		token = strings.TrimLeft(rest, " ")
	}
	return token, ended && token != "" && !strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r >= 0x7f })
}

// readSASLName decodes a saslname (RFC 5801 §4): "=2C" is a comma, "=3D" an equals sign.
func readSASLName(s string) (string, bool) {
	plain := strings.NewReplacer("=2C", ",", "=3D", "=").Replace(s)
	return plain, plain != "" && strings.Count(s, "=") == strings.Count(s, "=2C")+strings.Count(s, "=3D")
}
