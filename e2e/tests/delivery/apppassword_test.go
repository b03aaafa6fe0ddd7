//go:build unix

package delivery

import (
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"testing"

	"github.com/emersion/go-sasl"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
)

// A consoleUser submits the forms of the console.
type consoleUser struct {
	t      *testing.T
	client *http.Client
	url    string
}

// find returns the first group of a pattern in a response.
func (u consoleUser) find(response *http.Response, pattern string) string {
	u.t.Helper()
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	e2e.Must(u.t, err)
	found := regexp.MustCompile(pattern).FindSubmatch(page)
	if found == nil {
		u.t.Fatalf("the page has no %s:\n%s", pattern, page)
	}
	return string(found[1])
}

// submit sends a form of a page to a path, and returns the first group of a pattern in the response.
func (u consoleUser) submit(page, path string, fields url.Values, pattern string) string {
	u.t.Helper()
	response, err := u.client.Get(u.url + page)
	e2e.Must(u.t, err)
	fields.Set("token", u.find(response, `name="token" value="([^"]+)"`))
	response, err = u.client.PostForm(u.url+path, fields)
	e2e.Must(u.t, err)
	return u.find(response, pattern)
}

// TestPostfixAppPasswords: a user makes app passwords in the console, and sends mail with them.
func TestPostfixAppPasswords(t *testing.T) {
	t.Parallel()
	address := e2e.FreeOn(t, 1)
	mta, n := e2e.StartPostfix(t, node.Settings{"auth": {"throttle_base": "1ms"}, "console": {"listen": address, "tls": false}}, "")
	jar, err := cookiejar.New(nil)
	e2e.Must(t, err)
	user := consoleUser{t: t, client: &http.Client{Jar: jar}, url: "http://" + address}
	user.submit("/login", "/login", url.Values{"user": {e2e.User}, "password": {e2e.Password}}, "(App passwords)")
	create := func(name, protocol string) string {
		return user.submit("/account", "/app-password", url.Values{"name": {name}, "protocol": {protocol}}, "<code>([^<]+)</code>")
	}
	send := func(what, password, want string) {
		t.Helper()
		credentials := sasl.NewPlainClient("", e2e.User, password)
		if got := e2e.Submit(t, mta.Addr["submission"], "submission", e2e.Trust(t, n), credentials, e2e.User, e2e.Mail(what)); got != want {
			t.Errorf("%s: rejected: %q, want %q", what, got, want)
		}
	}
	phone := create("Phone", "")
	scanner := create("Scanner", "smtp")
	send("a password for all protocols", phone, "")
	send("a password only for sending", scanner, "")
	send("a password only for IMAP", create("Archive", "imap"), "AUTH 535")

	user.submit("/account", "/do", url.Values{"do": {"revoke"}, "name": {"Phone"}, "sure": {"yes"}}, "(is revoked)")
	send("a revoked password", phone, "AUTH 535")
	send("another password after that", scanner, "")

	c := e2e.Login(t, n, nil)
	e2e.Within(t, e2e.Soon, "three messages arrive", func() bool {
		inbox, err := c.Select("INBOX", nil).Wait()
		e2e.Must(t, err)
		return inbox.NumMessages == 3
	})
}
