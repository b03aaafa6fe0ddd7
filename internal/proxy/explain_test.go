package proxy

import (
	"errors"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/auth"
)

func TestExplain(t *testing.T) {
	lookup := passwdFile(t, "ada: | host=192.0.2.1\nally: | host=192.0.2.1 user=ada@example.org\n")
	withAddress, without := start(t, "address = 'mail.example:993'\n", lookup), start(t, "", lookup)
	const pattern = `the name matches the pattern "*" of the [[upstream]] mail`
	for _, c := range []struct {
		proxy                *testProxy
		user, account, steps string
		fails                bool
	}{
		{withAddress, "ada", "ada", pattern + "|the lookup places names the host 192.0.2.1", false},
		{withAddress, "ally", "ada", pattern + "|the lookup places names the host 192.0.2.1|the name on the backend is ada@example.org", false},
		{withAddress, "bob", "bob", pattern + "|the lookup places names no host, so the setting in the [[upstream]] applies", false},
		{without, "bob", "bob", pattern, true},
	} {
		steps, account, err := c.proxy.Explain(t.Context(), c.user+"@example.org")
		if strings.Join(steps, "|") != c.steps || account != c.account+"@example.org" || (err != nil) != c.fails {
			t.Errorf("%s: %q, %s, %v", c.user, steps, account, err)
		}
	}
}

// TestServerTextOfFailedLogin: administrators get the server's words even if the client does not,
// and never the password.
func TestServerTextOfFailedLogin(t *testing.T) {
	for answer, want := range map[string]string{
		"NO [AUTHENTICATIONFAILED] Authentication failed.": "upstream NO [AUTHENTICATIONFAILED] Authentication failed.",
		"NO [AUTHENTICATIONFAILED] hunter2 is too old":     "upstream *** is too old",
		"NO [UNAVAILABLE] The database is down":            "The database is down",
	} {
		p := start(t, "tls = 'none'\naddress = '"+scriptedIMAP(t, refusing("LOGIN", answer))+"'\n", nil)
		_, err := p.logIn(client, "ada", "hunter2")
		if _, shown := errors.AsType[*auth.RefusedError](err); shown != strings.Contains(answer, "too old") {
			t.Errorf("%s: the client gets %v", answer, err)
		}
		got := p.auth.Refusals()
		if len(got) != 1 || !strings.Contains(got[0].Reason+" "+got[0].Text, want) {
			t.Errorf("%s: %+v", answer, got)
		}
	}
}
