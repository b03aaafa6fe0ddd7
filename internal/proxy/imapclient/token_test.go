package imapclient_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
)

func TestPasswordForOAuthServer(t *testing.T) {
	const (
		sure     = "the mail server accepts only OAuth, no passwords"
		perhaps  = "wrong user name or password, or the mail server accepts only OAuth"
		exchange = "The Microsoft Exchange IMAP4 service is ready."
	)
	for _, c := range []struct{ caps, greeting, answer, want string }{
		{"AUTH=XOAUTH2 LOGINDISABLED", exchange, "", sure},
		{"AUTH=XOAUTH2 STARTTLS LOGINDISABLED", "Dovecot ready.", "", sure},
		{"AUTH=XOAUTH2 AUTH=PLAIN", exchange, "NO Basic authentication is disabled.", sure},
		{"AUTH=XOAUTH2 AUTH=PLAIN", "hi", "NO LOGIN failed: BasicAuthBlocked", sure},
		{"AUTH=XOAUTH2 AUTH=PLAIN", exchange, "NO LOGIN failed.", perhaps},
		{"AUTH=OAUTHBEARER", "Dovecot ready.", "NO [ALERT] Unsupported authentication mechanism.", sure},

		{"AUTH=PLAIN", exchange, "NO LOGIN failed.", ""},
		{"AUTH=XOAUTH2 AUTH=PLAIN", "Gimap ready", "NO [AUTHENTICATIONFAILED] Invalid credentials (Failure)", ""},
		{"AUTH=XOAUTH2", exchange, "NO Server Unavailable. 15", ""},
		{"STARTTLS LOGINDISABLED", exchange, "", ""},
	} {
		nc := imaptest.NewConn()
		nc.Tap = func(b []byte) { nc.Send(strings.Fields(string(b))[0] + " " + c.answer + "\r\n") }
		nc.Send("* OK [CAPABILITY IMAP4rev1 SASL-IR " + c.caps + "] " + c.greeting + "\r\n")
		d := &imapclient.Dialer{Addr: "mail.example.org:143", Security: imapclient.Plain, Limits: imapclient.DefaultLimits(), Timeouts: imapclient.DefaultTimeouts(),
			Connect: func(context.Context, string, string) (net.Conn, error) { return nc, nil }}
		server, err := d.Dial(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		err = server.Login(t.Context(), imapclient.Password("ada", "secret"))
		server.Close()
		alert := ""
		if e, ok := errors.AsType[*imapclient.StatusError](err); ok {
			alert = e.Alert
		}
		if !strings.HasPrefix(alert, c.want) || (alert == "") != (c.want == "") || imapclient.NeedsOAuth(err) != (c.want == sure) || c.want != "" && !imapclient.LoginRefused(err) {
			t.Errorf("%+v: %q, %v", c, alert, err)
		}
	}
}
