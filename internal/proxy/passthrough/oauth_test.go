package passthrough

import (
	"errors"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

func TestJudgeTokenLogin(t *testing.T) {
	for _, c := range []struct {
		line           string
		wrong, refused bool
		want           string // the client's answer; empty: none yet
	}{
		{"535 5.7.3 Authentication unsuccessful", true, true, ""},
		{"535 5.7.139 SmtpClientAuthentication is disabled", true, false, "535 5.7.139 SmtpClientAuthentication is disabled"},
		{"501 5.5.127 Invalid XOAUTH2 auth data - Token will expire soon", false, true, ""},
		{"432 4.3.2 Concurrent connections limit exceeded", false, false, "432 4.3.2 Concurrent connections limit exceeded"},
		{"-ERR User is authenticated but not connected.", true, false, smtpRefusals.later},
	} {
		refused, err := JudgeTokenLogin(refusedError{response{wrong: c.wrong, lines: []string{c.line}}})
		got, _ := smtpRefusals.describe(err)
		if own, ok := errors.AsType[refusedError](err); ok {
			got = own.lines[0]
		}
		if (SwitchedOff(err) != "") != strings.Contains(c.line, "is disabled") {
			t.Errorf("%s: switched off: %q", c.line, SwitchedOff(err))
		}
		if refused != c.refused || errors.Is(err, auth.ErrCredentials) || !refused && got != c.want {
			t.Errorf("%s: %v, %q", c.line, refused, got)
		}
	}
}

func TestGrantFailuresHaveTheirText(t *testing.T) {
	for want, err := range map[string]*mailbox.Error{
		"535 5.7.8 sign in again":             {Kind: mailbox.NoPerm, Code: "ALERT", Text: "sign in\r\nagain"},
		"454 4.7.0 the provider is down":      {Kind: mailbox.Unavailable, Text: "the provider is down"},
		"535 5.7.8 Wrong user name or passwo": {Kind: mailbox.NoPerm, Text: "not for this user"},
	} {
		code, text := smtpRefusals.describe(err)
		if !strings.HasPrefix(code+" "+text, want) {
			t.Errorf("%s %s, want %s", code, text, want)
		}
	}
}

func TestPasswordForOAuthServer(t *testing.T) {
	const password, token = "\x00ada\x00secret", "user=ada\x01auth=Bearer t\x01\x01"
	for _, c := range []struct {
		service                   Service
		feature, initial, refusal string
		explained                 bool
	}{
		{Submission, "AUTH XOAUTH2", password, "504 5.5.4 Unsupported", true},
		{Submission, "AUTH LOGIN XOAUTH2", password, "535 5.7.139 Authentication unsuccessful, basic authentication is disabled.", true},
		{POP3, "SASL OAUTHBEARER", password, "-ERR [AUTH] Unsupported", true},
		{Submission, "AUTH LOGIN XOAUTH2", password, "535 5.7.8 Wrong", false},
		{Submission, "AUTH XOAUTH2", password, "454 4.7.0 Later", false},
		{Submission, "AUTH XOAUTH2", token, "535 5.7.8 Wrong", false},
		{POP3, "USER", password, "-ERR Wrong", false},
	} {
		s := &server{features: []string{c.feature}, Target: &Target{Mechanism: "PLAIN", Initial: []byte(c.initial)}}
		if c.initial == token {
			s.Mechanism = auth.XOAuth2
		}
		got := s.explainOAuth(c.service, response{lines: []string{c.refusal}}).lines[0]
		if !strings.HasPrefix(got, c.refusal) || strings.HasSuffix(got, needsOAuth) != c.explained {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
