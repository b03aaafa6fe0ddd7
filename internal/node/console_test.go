package node

import (
	"context"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/config"
)

// TestConsoleWithoutStore: the administrator from the configuration uses all pages, although no server
// of the pool answers.
func TestConsoleWithoutStore(t *testing.T) {
	c, err := config.Parse("config.toml", []byte(`
tls.certificates = []
store.kind = "none"
auth = { default_domain = "example.org", argon2_memory = "8KiB", argon2_time = 1, throttle = false }
listen = [{ address = "127.0.0.1:0", protocol = "imap" }]
upstream = [{ name = "pool", servers = ["127.0.0.1:1"], users = ["*"] }]
console = { listen = "127.0.0.1:0", tls = false, admin_user = "root", admin_password = "correct horse" }
`))
	if err != nil {
		t.Fatal(err)
	}
	c.Server = load(t, "").Server
	ctx, stop := context.WithCancel(t.Context())
	s, err := Start(ctx, c, Options{Log: zerolog.Nop()})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() { ended <- s.Run(ctx, nil) }()
	defer func() {
		stop()
		<-ended
		s.Close()
	}()
	jar, _ := cookiejar.New(nil)
	browser, site := &http.Client{Jar: jar}, "http://"+s.Addresses()[ProtocolConsole]
	read := func(r *http.Response, err error) (int, string) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		b, _ := io.ReadAll(r.Body)
		return r.StatusCode, string(b)
	}
	logIn := func(user, password string) (int, string) {
		_, form := read(browser.Get(site + "/login"))
		token := regexp.MustCompile(`name="token" value="(.*?)"`).FindStringSubmatch(form)[1]
		return read(browser.PostForm(site+"/login", url.Values{"token": {token}, "user": {user}, "password": {password}}))
	}
	for _, wrong := range [][2]string{{"root", "wrong"}, {"ada", "correct horse"}} {
		if status, _ := logIn(wrong[0], wrong[1]); status != http.StatusForbidden {
			t.Errorf("%q: status %d", wrong, status)
		}
	}
	status, overview := logIn("root", "correct horse")
	if status != http.StatusOK || !strings.Contains(overview, `href="/servers"`) {
		t.Fatalf("status %d: %s", status, overview)
	}
	for _, link := range regexp.MustCompile(`href="(/.*?)"`).FindAllStringSubmatch(overview, -1) {
		if status, page := read(browser.Get(site + link[1])); status != http.StatusOK {
			t.Errorf("%s: status %d: %s", link[1], status, page)
		}
	}
}
