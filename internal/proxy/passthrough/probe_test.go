package passthrough

import (
	"errors"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

func TestProbe(t *testing.T) {
	const pop3, smtp = "+OK ready\n", "220 mx\n"
	capa := func(lines string) map[string]string { return map[string]string{"CAPA": lines, "QUIT": "+OK\n"} }
	ehlo := func(line string) map[string]string {
		return map[string]string{"EHLO": "250-mx\n250 " + line + "\n", "QUIT": "221 Bye\n"}
	}
	logout := map[string]string{"LOGOUT": "OK\n"}
	sent := map[Service]string{POP3: "CAPA\nQUIT", ManageSieve: "LOGOUT", Submission: "EHLO node.example.org\nQUIT"}
	for _, test := range []struct {
		service  Service
		greeting string
		replies  map[string]string
		want     error
	}{
		{POP3, pop3, capa("+OK\nUSER\n.\n"), nil},
		{POP3, pop3, capa("+OK\nSASL XOAUTH2\n.\n"), nil},
		{POP3, pop3, capa("-ERR unknown\n"), nil},
		{POP3, "+OK [XCLIENT] ready\n", capa("-ERR unknown\n"), nil},
		{POP3, pop3, capa("+OK\nSTLS\nSASL\n.\n"), ErrNoLogin},
		{POP3, pop3, capa("+OK\nSASL GSSAPI\n.\n"), ErrNoLogin},
		{ManageSieve, "\"SASL\" \"GSSAPI PLAIN\"\nOK\n", logout, nil},
		{ManageSieve, "\"SASL\" \"\"\n\"STARTTLS\"\nOK\n", logout, ErrNoLogin},
		{ManageSieve, pop3, logout, ErrTurnedAway},
		{Submission, smtp, ehlo("AUTH PLAIN"), nil},
		{Submission, smtp, ehlo("AUTH=LOGIN"), nil},
		{Submission, smtp, ehlo("XCLIENT ADDR LOGIN"), nil},
		{Submission, smtp, ehlo("XCLIENT ADDR"), ErrNoLogin},
		{Submission, smtp, ehlo("STARTTLS"), ErrNoLogin},
	} {
		f := newFake(t, test.greeting, test.replies)
		greeted := errors.New("not called")
		target := &Target{Address: f.address, Greeted: func(err error) { greeted = err }}
		err := Probe(t.Context(), test.service, target, "node.example.org")
		if !errors.Is(err, test.want) || greeted != nil {
			t.Errorf("%+v: got %v, and %v for the greeting", test, err, greeted)
		}
		var came string
		testwait.Until(t, "the probe sends only "+sent[test.service], func() bool {
			came = strings.TrimSpace(came + "\n" + f.came())
			return came == sent[test.service]
		})
	}
}

// A server may offer logins only to the clients that a PROXY header names.
func TestProbeWithProxyHeaderNeedsNoLogin(t *testing.T) {
	f := newFake(t, "\"SASL\" \"\"\nOK\n", nil)
	err := Probe(t.Context(), ManageSieve, &Target{Address: f.address, SendProxy: true}, "node.example.org")
	if err != nil {
		t.Error(err)
	}
}
