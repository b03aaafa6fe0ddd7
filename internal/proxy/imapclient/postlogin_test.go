package imapclient_test

import (
	"errors"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/refusal"
)

// TestPostLoginRefusal: only an untagged NO [ALERT] and a close are the refusal of a post-login script.
func TestPostLoginRefusal(t *testing.T) {
	const plain, login = "AUTHENTICATE PLAIN AGFkYQBzZWNyZXQ=", `LOGIN "ada" "secret"`
	for name, c := range map[string]struct {
		steps []step
		want  string // the text of the refusal; empty: there is no such refusal
	}{
		"a close":             {[]step{{plain, "* NO [ALERT] Office only\n\x00"}}, "Office only"},
		"BYE":                 {[]step{{plain, "* NO [ALERT] Office only\n* BYE Logging out\n\x00"}}, "Office only"},
		"two lines":           {[]step{{plain, "* NO [ALERT] Office only.\n* NO [ALERT] Call us\n\x00"}}, "Office only. Call us"},
		"words of a password": {[]step{{plain, "* NO [ALERT] Password expired, locked\n\x00"}}, "Password expired, locked"},
		"words of a limit":    {[]step{{plain, "* NO [ALERT] Too many connections\n\x00"}}, "Too many connections"},
		"words of an outage":  {[]step{{plain, "* NO [ALERT] Internal error\n\x00"}}, "Internal error"},
		"words of OAuth":      {[]step{{plain, "* NO [ALERT] Basic auth not supported\n\x00"}}, "Basic auth not supported"},
		"the second command":  {[]step{{plain, "$ BAD no\n"}, {login, "* NO [ALERT] Office only\n\x00"}}, "Office only"},

		"OK [ALERT]":           {steps: []step{{plain, "* OK [ALERT] Maintenance\n\x00"}}},
		"no ALERT":             {steps: []step{{plain, "* NO Office only\n\x00"}}},
		"BYE with a code":      {steps: []step{{plain, "* NO [ALERT] Office only\n* BYE [UNAVAILABLE] Stopping\n\x00"}}},
		"a tagged NO":          {steps: []step{{plain, "* NO [ALERT] Office only\n$ NO [AUTHENTICATIONFAILED] no\n\x00"}}},
		"a tagged OK":          {steps: []step{{plain, "* NO [ALERT] Nearly full\n$ OK [CAPABILITY IMAP4rev1] in\n"}}},
		"of the first command": {steps: []step{{plain, "* NO [ALERT] Hello\n$ BAD no\n"}, {login, "\x00"}}},
	} {
		t.Run(name, func(t *testing.T) {
			server := dial(t, "SASL-IR AUTH=PLAIN AUTH=XOAUTH2", c.steps...)
			err := server.Login(t.Context(), imapclient.Password("ada", "secret"))
			if got := imapclient.VerdictOf(err).Scope == refusal.PostLogin; got != (c.want != "") {
				t.Fatalf("got %v, want the refusal %q", err, c.want)
			}
			if c.want == "" {
				return
			}
			answer, _ := errors.AsType[*imapclient.StatusError](err)
			if answer.Code != imap.ResponseCodeAlert || answer.Text != c.want {
				t.Errorf("got %v, want the ALERT %q", answer, c.want)
			}
			if imapclient.LoginRefused(err) || imapclient.ConnectionLimit(err) || imapclient.ReasonOf(err) != refusal.Unclear {
				t.Errorf("the words of %v have got a meaning", err)
			}
		})
	}
}
