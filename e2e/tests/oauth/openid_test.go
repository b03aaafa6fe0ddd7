//go:build unix

package oauth

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-sasl"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/testhost"
)

// openID is the package of a real OpenID provider for tests.
const openID = "github.com/zitadel/oidc/v3/example/server@v3.57.2"

// A provider is a running OpenID provider with the tests' user. Its OAuth client "web" has the
// secret "secret".
type provider struct {
	*testhost.Process
	t        *testing.T
	issuer   string
	metadata struct {
		Authorization string `json:"authorization_endpoint"`
		Token         string `json:"token_endpoint"`
		Introspection string `json:"introspection_endpoint"`
		Revocation    string `json:"revocation_endpoint"`
	}
}

// redirect is the page to which the provider sends the browser of a user who has logged in. No
// program needs to serve it.
const redirect = "http://localhost:9999/auth/callback"

func startProvider(t *testing.T) *provider {
	t.Helper()
	dir := t.TempDir()
	build := exec.CommandContext(t.Context(), "go", "install", openID)
	build.Dir, build.Env = dir, append(os.Environ(), "GOBIN="+dir, "GOFLAGS=")
	if out, err := build.CombinedOutput(); err != nil && !e2e.Strict() {
		t.Skipf("%s cannot be built: %s", openID, out)
	} else if err != nil {
		t.Fatalf("build %s: %v\n%s", openID, err, out)
	}
	everywhere, err := testhost.FreeAddrOf("0.0.0.0") // the provider cannot be bound to one address
	if err != nil {
		t.Fatal(err)
	}
	addr := "127.0.0.1:" + e2e.Port(everywhere)
	users := e2e.WriteFile(t, dir, "users.json", fmt.Sprintf(`{"1": {"ID": "1", "Username": "ada", "Password": "lovelace", "Email": %q, "EmailVerified": true}}`, e2e.User))
	p := &provider{t: t, issuer: "http://" + addr + "/"}
	p.Process, err = testhost.Start(t.Context(), []testhost.Endpoint{{Network: "tcp", Addr: addr}},
		"env", "PORT="+e2e.Port(addr), "USERS_FILE="+users, "REDIRECT_URI="+redirect, filepath.Join(dir, "server"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Logf("log of the provider:\n%s", p.Log())
		}
	})
	p.decode(http.Get(p.issuer + ".well-known/openid-configuration"))(&p.metadata)
	return p
}

// decode returns a function that decodes the answer to a request.
func (p *provider) decode(answer *http.Response, err error) func(into any) {
	p.t.Helper()
	return func(into any) {
		p.t.Helper()
		if err != nil {
			p.t.Fatal(err)
		}
		defer answer.Body.Close()
		b, err := io.ReadAll(answer.Body)
		if err != nil || answer.StatusCode != http.StatusOK || json.Unmarshal(b, into) != nil {
			p.t.Fatalf("%s answers %s: %s, %v", answer.Request.URL, answer.Status, b, err)
		}
	}
}

// logIn logs the user in as a browser does, and returns the parameters of the final redirection. An
// ID token contains the nonce, so a long nonce makes a long token.
func (p *provider) logIn(response, scope, nonce string) url.Values {
	p.t.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		p.t.Fatal(err)
	}
	browser := &http.Client{Jar: jar, CheckRedirect: func(r *http.Request, _ []*http.Request) error {
		if strings.HasPrefix(r.URL.String(), redirect) {
			return http.ErrUseLastResponse
		}
		return nil
	}}
	page, err := browser.Get(p.metadata.Authorization + "?" + url.Values{"client_id": {"web"}, "redirect_uri": {redirect}, "response_type": {response},
		"scope": {scope}, "state": {"s"}, "nonce": {nonce}}.Encode())
	if err != nil {
		p.t.Fatal(err)
	}
	page.Body.Close()
	done, err := browser.PostForm(p.issuer+"login/username", url.Values{"username": {"ada"}, "password": {"lovelace"}, "id": {page.Request.URL.Query().Get("authRequestID")}})
	if err != nil {
		p.t.Fatal(err)
	}
	done.Body.Close()
	target, err := done.Location()
	if err != nil {
		p.t.Fatalf("%s answers %s: %v", done.Request.URL, done.Status, err)
	}
	fragment, err := url.ParseQuery(target.Fragment)
	if err != nil {
		p.t.Fatal(err)
	}
	if len(fragment) > 0 {
		return fragment
	}
	return target.Query()
}

// tokens returns an access token and a refresh token. They have no signature, so only the provider
// can verify them.
func (p *provider) tokens(scope string) (access, refresh string) {
	p.t.Helper()
	var answer struct {
		Access  string `json:"access_token"`
		Refresh string `json:"refresh_token"`
	}
	p.decode(http.PostForm(p.metadata.Token, url.Values{"grant_type": {"authorization_code"}, "code": {p.logIn("code", scope, "n").Get("code")},
		"redirect_uri": {redirect}, "client_id": {"web"}, "client_secret": {"secret"}}))(&answer)
	return answer.Access, answer.Refresh
}

// A bearer is the client's side of OAUTHBEARER and XOAUTH2.
type bearer struct{ mechanism, response string }

func oauthBearer(user, token string) bearer {
	return bearer{"OAUTHBEARER", "n,a=" + user + ",\x01auth=Bearer " + token + "\x01\x01"}
}

func xoauth2(user, token string) bearer {
	return bearer{"XOAUTH2", "user=" + user + "\x01auth=Bearer " + token + "\x01\x01"}
}

func (b bearer) Start() (string, []byte, error) { return b.mechanism, []byte(b.response), nil }

// Next answers the description of an error (RFC 7628 §3.2.3).
func (bearer) Next([]byte) ([]byte, error) { return []byte{1}, nil }

// TestOpenID logs in with the tokens of a real provider: those with a signature, and those that the
// provider must verify itself.
func TestOpenID(t *testing.T) {
	t.Parallel()
	p := startProvider(t)
	check := func(t *testing.T, when string, n *node.Node, credentials sasl.Client, want imap.ResponseCode) {
		t.Helper()
		if got := e2e.Authenticate(t, n, credentials); got != want {
			t.Errorf("%s: refused with %q, want %q", when, got, want)
		}
	}
	const wrong, down = imap.ResponseCodeAuthenticationFailed, imap.ResponseCodeUnavailable

	signed := e2e.StartNode(t, node.Settings{"auth": {"throttle": false, "oauth": map[string]any{"issuer": p.issuer, "audience": []string{"web"}}}})
	token := p.logIn("id_token", "openid email", "n").Get("id_token")
	check(t, "OAUTHBEARER", signed, oauthBearer(e2e.User, token), "")
	check(t, "without a name", signed, bearer{"OAUTHBEARER", "n,,\x01auth=Bearer " + token + "\x01\x01"}, "")
	check(t, "XOAUTH2", signed, xoauth2(e2e.User, token), "")
	check(t, "for another user", signed, xoauth2("grace@example.org", token), wrong)
	check(t, "changed token", signed, xoauth2(e2e.User, token[:len(token)-8]+"AAAAAAAA"), wrong)
	check(t, "password", signed, sasl.NewPlainClient("", e2e.User, e2e.Password), "")

	asking := e2e.StartNode(t, node.Settings{"auth": {"throttle": false, "oauth": map[string]any{"issuer": p.issuer, "clients": []string{"web"}, "scopes": []string{"email"},
		"introspection": p.metadata.Introspection, "client_id": "web", "client_secret": "secret", "cache_life": "0s"}}})
	access, _ := p.tokens("openid email")
	check(t, "access token", asking, xoauth2(e2e.User, access), "")
	other, _ := p.tokens("openid")
	check(t, "without the scope", asking, xoauth2(e2e.User, other), wrong)
	answer, err := http.PostForm(p.metadata.Revocation, url.Values{"token": {access}, "client_id": {"web"}, "client_secret": {"secret"}})
	if err != nil || answer.StatusCode != http.StatusOK {
		t.Fatalf("revoke the token: %v, %v", answer, err)
	}
	answer.Body.Close()
	check(t, "revoked", asking, xoauth2(e2e.User, access), wrong)

	p.Kill()
	check(t, "without the provider, with known keys", signed, xoauth2(e2e.User, token), "")
	check(t, "without the provider", asking, xoauth2(e2e.User, access), down)
	for _, n := range []*node.Node{signed, asking} {
		if log := e2e.FinalLog(t, n); strings.Contains(log, token[:40]) || strings.Contains(log, access[:20]) {
			t.Error("a token is in the log")
		}
	}
	if want := "reason=token-scope"; !strings.Contains(asking.Log(), want) {
		t.Errorf("the log does not have %s", want)
	}
}

// TestPostfixOpenID submits mail with tokens, as Thunderbird does. Postfix needs the setting in
// docs/guides/postfix.md for long tokens.
func TestPostfixOpenID(t *testing.T) {
	t.Parallel()
	p := startProvider(t)
	const setting = "line_length_limit = 12288"
	if page, err := os.ReadFile("../docs/guides/postfix.md"); err != nil || !strings.Contains(string(page), setting) {
		t.Errorf("docs/guides/postfix.md does not have %q, %v", setting, err)
	}
	mta, n := e2e.StartPostfix(t, node.Settings{"auth": {"oauth": map[string]any{"issuer": p.issuer, "audience": []string{"web"}}}}, setting+"\n")
	for _, length := range []int{1, 4000} {
		token := p.logIn("id_token", "openid email", strings.Repeat("n", length)).Get("id_token")
		for _, credentials := range []sasl.Client{xoauth2(e2e.User, token), oauthBearer(e2e.User, token)} {
			if refused := e2e.Submit(t, mta.Addr["submission"], "submission", e2e.Trust(t, n), credentials, e2e.User, e2e.Mail("token")); refused != "" {
				t.Errorf("token of %d characters: refused with %s", len(token), refused)
			}
		}
		if refused := e2e.Submit(t, mta.Addr["submission"], "submission", e2e.Trust(t, n), xoauth2("grace@example.org", token), e2e.User, e2e.Mail("token")); refused != "AUTH 535" {
			t.Errorf("token of another user: got %q, want AUTH 535", refused)
		}
	}
}

// TestThunderbirdOpenID logs in with Thunderbird, which gets its tokens from a real provider. The
// add-on that names the provider is in the documentation.
func TestThunderbirdOpenID(t *testing.T) {
	e2e.Need(t, "python3", "thunderbird")
	t.Parallel()
	p := startProvider(t)
	n := e2e.StartNode(t, node.Settings{"auth": {"oauth": map[string]any{"issuer": p.issuer, "clients": []string{"web"},
		"introspection": p.metadata.Introspection, "client_id": "web", "client_secret": "secret"}}})
	_, refresh := p.tokens("openid email offline_access")
	e2e.Thunderbird(t, "--imap", n.IMAPS, "--cert", n.CertFile, "--security", "tls", "--addon", documentedAddon(t, p), "--refresh-token", refresh,
		"deliver", n.IMAPS, "read")
	if !strings.Contains(e2e.FinalLog(t, n), "mechanism=XOAUTH2") {
		t.Error("Thunderbird has not logged in with a token")
	}
}

// documentedAddon returns a directory with the add-on for Thunderbird from
// docs/guides/login-methods.md, with the URLs of the provider.
func documentedAddon(t *testing.T, p *provider) string {
	t.Helper()
	text, err := os.ReadFile("../docs/guides/login-methods.md")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(text), "```json\n{\n  \"manifest_version\"")
	manifest, _, ok := strings.Cut(rest, "```")
	if !ok {
		t.Fatal("docs/guides/login-methods.md has no manifest.json")
	}
	manifest = "{\n  \"manifest_version\"" + manifest
	for documented, here := range map[string]string{
		"https://id.example.org/realms/mail/protocol/openid-connect/auth":  p.metadata.Authorization,
		"https://id.example.org/realms/mail/protocol/openid-connect/token": p.metadata.Token,
		`"clientId": "thunderbird"`:                                        `"clientId": "web", "clientSecret": "secret"`,
		`"imap.example.org", "smtp.example.org"`:                           `"127.0.0.1"`,
	} {
		if !strings.Contains(manifest, documented) {
			t.Errorf("the manifest does not have %s", documented)
		}
		manifest = strings.ReplaceAll(manifest, documented, here)
	}
	dir := t.TempDir()
	e2e.WriteFile(t, dir, "manifest.json", manifest)
	return dir
}
