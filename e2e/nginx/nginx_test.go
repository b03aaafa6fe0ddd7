package nginx_test

import (
	"crypto/tls"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2/imapclient"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/nginx"
	"github.com/starling-mail/starling/e2e/testhost"
)

// TestProxies checks that clients of nginx, and of a Dovecot that is a proxy, can log in with the
// backend's password and see the backend's mail.
func TestProxies(t *testing.T) {
	testhost.NeedReal(t)
	behind, err := dovecot.Start(t.Context(), dovecot.Config{Users: []string{"ada"}, Password: "secret", Master: "root"})
	closeAtEnd(t, behind, err)
	if _, err := behind.Doveadm(t.Context(), "Subject: here\r\n\r\nmail\r\n", "save", "-u", "ada"); err != nil {
		t.Fatalf("%v\n%s", err, behind.Log())
	}
	n, err := nginx.Start(t.Context(), nginx.Config{Upstream: behind.IMAP, Clients: 10, LogLogins: true})
	closeAtEnd(t, n, err)
	d, err := dovecot.Start(t.Context(), dovecot.Config{Proxy: behind.IMAP})
	closeAtEnd(t, d, err)
	for name, addr := range map[string]struct {
		plain, tls string
		users      []string
	}{
		"direct":  {behind.IMAP, behind.IMAPS, []string{"ada", "ada*root"}},
		"nginx":   {n.IMAP, n.IMAPS, []string{"ada", "ada*root"}},
		"dovecot": {d.IMAP, d.IMAPS, []string{"ada"}}, // as a proxy, Dovecot accepts no user name with an asterisk
	} {
		t.Run(name, func(t *testing.T) {
			for _, user := range addr.users {
				c, err := imapclient.DialInsecure(addr.plain, nil)
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				if err := c.Login(user, "secret").Wait(); err != nil {
					t.Fatalf("login of %s: %v", user, err)
				}
				if data, err := c.Select("INBOX", nil).Wait(); err != nil || data.NumMessages != 1 {
					t.Errorf("INBOX: %+v, %v", data, err)
				}
			}
			c, err := imapclient.DialTLS(addr.tls, &imapclient.Options{TLSConfig: &tls.Config{InsecureSkipVerify: true}})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if err := c.Login("ada", "guess").Wait(); err == nil {
				t.Error("a wrong password was accepted")
			}
		})
	}
	if err := n.Stop(time.Minute); err != nil { // so that its log is complete
		t.Fatal(err)
	}
	if !strings.Contains(n.Log(), "client logged in") {
		t.Errorf("got this log of nginx, want one with logins:\n%s", n.Log())
	}
}

// closeAtEnd closes the server s at the end of the test.
func closeAtEnd(t *testing.T, s io.Closer, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
}
