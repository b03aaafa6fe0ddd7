//go:build unix

package delivery

import (
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/testhost"
)

// TestSieveLoop: behind Postfix, two users who are away forward to each other. The mail comes to rest without
// a bounce, and the sender gets one reply from the user whom the header names.
func TestSieveLoop(t *testing.T) {
	mta := e2e.NewPostfix(t)
	t.Parallel()
	relay, err := testhost.FreeAddr()
	e2e.Must(t, err)
	n, _ := startFilteringNode(t, node.Settings{"auth": {"admin_login": true, "default_domain": "example.org"}}, relay)
	for _, user := range []string{"ada", "bob", "grace", "postmaster --admin"} {
		e2e.Administer(t, n, e2e.Password+"\n", strings.Fields("user add --password-stdin "+user)...)
	}
	for user, other := range map[string]string{"ada": "bob", "bob": "ada"} {
		script := `require "vacation"; vacation :subject "` + user + ` is away" "Back soon."; redirect "` + other + `@example.org";`
		e2e.Administer(t, n, script, "sieve", "put", user, "main", "-")
		e2e.Administer(t, n, "", "sieve", "activate", user, "main")
	}
	page := e2e.DocumentedPostfix(t, e2e.OnThisMachine(mta, n, map[string]string{"127.0.0.1:24": n.LMTP}))
	e2e.Must(t, mta.Start(t.Context(), page.Main+"smtpd_sasl_auth_enable = no\n", relay+" inet n - n - - smtpd\n"))

	const text = "From: grace@example.org\r\nTo: ada@example.org\r\nSubject: hello\r\n\r\nText\r\n"
	if refused := e2e.Submit(t, mta.Addr["smtp"], "smtp", nil, nil, "ada@example.org", text); refused != "" {
		t.Fatal(refused)
	}
	const deliveries = 4 // to ada, to bob, to ada again, and the reply
	e2e.Within(t, e2e.Soon, "Postfix has delivered all mail", func() bool { return strings.Count(mta.Log(), "status=sent") >= deliveries })

	got := placesBySubject(t, n, map[string][]string{"ada": {"INBOX"}, "bob": {"INBOX"}, "grace": {"INBOX"}})
	for subject, want := range map[string]place{"hello": {"ada", "INBOX"}, "ada is away": {"grace", "INBOX"}} {
		if len(got) != 2 || len(got[subject]) != 1 || got[subject][0] != want {
			t.Errorf("got %v, want %q only in %v", got, subject, want)
		}
	}
	log := e2e.FinalLog(t, n)
	if strings.Count(log, "mail redirected") != 2 || strings.Contains(mta.Log(), "status=bounced") {
		t.Errorf("want two redirects and no bounce:\n%s", log)
	}
}
