package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/proxy/oauth/tokenfile"
	"github.com/starling-mail/starling/internal/setup/signin"
)

const oauthUser = "ada@example.org"

// A person reads a command's output, and opens the sign-in page that it names.
type person struct {
	output  bytes.Buffer
	browser sync.WaitGroup
}

var signInPage = regexp.MustCompile(`in a browser:\s+(http://127\.0\.0\.1:\S+)`)

func (p *person) Write(text []byte) (int, error) {
	match := signInPage.FindStringSubmatch(string(text))
	if match != nil {
		p.browser.Go(func() {
			answer, err := http.Get(match[1])
			if err == nil {
				io.Copy(io.Discard, answer.Body)
				answer.Body.Close()
			}
		})
	}
	return p.output.Write(text)
}

// runAsPerson runs a command, and checks its exit code and that its output has want and no secret.
func runAsPerson(t *testing.T, code int, want string, args ...string) string {
	t.Helper()
	var p person
	got := run(args, strings.NewReader(""), &p, &p)
	p.browser.Wait()
	output := p.output.String()
	if got != code || !strings.Contains(output, want) || strings.Contains(output, "hush") {
		t.Errorf("%q: exit code %d, want %d and %q:\n%s", args, got, code, want, output)
	}
	return output
}

func writeTemp(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	err := os.WriteFile(path, []byte(text), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// loginArgs returns the command line that writes a token file.
func (p *scriptedProvider) loginArgs(t *testing.T, file string, more ...string) []string {
	args := []string{"oauth", "login", oauthUser, "-c", os.DevNull, "--no-browser", "--token-file", file, "--issuer", p.URL, "--upstream", p.IMAP}
	if p.google {
		client := fmt.Sprintf(`{"installed": {"client_id": "id", "client_secret": %q, "redirect_uris": ["http://localhost"]}}`, scriptedSecret)
		args = append(args, "--client-file", writeTemp(t, client))
	} else {
		args = append(args, "--tenant", scriptedTenant, "--client-id", "id")
	}
	return append(args, more...)
}

func TestOAuthTokenFile(t *testing.T) {
	const microsoftScope = "https://outlook.office.com/IMAP.AccessAsUser.All offline_access"
	for name, c := range map[string]struct {
		google         bool
		flags          []string
		scope, removed string
	}{
		"Microsoft":        {false, nil, microsoftScope, "not revoked"},
		"Microsoft device": {false, []string{"--device"}, microsoftScope, "not revoked"},
		"Google":           {true, nil, "https://mail.google.com/", "has revoked"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := startScripted(t, c.google, oauthUser)
			p.locked(func() { p.notConnected = 1 })
			file := filepath.Join(t.TempDir(), "token.json")
			runAsPerson(t, 0, "imapd watch", p.loginArgs(t, file, c.flags...)...)

			var grant tokenfile.Grant
			text, _ := os.ReadFile(file)
			err := json.Unmarshal(text, &grant)
			if err != nil || grant.Scope != c.scope || grant.RefreshToken != "refresh-hush" || !strings.HasPrefix(grant.TokenURL, p.URL) {
				t.Fatalf("%s, %v", text, err)
			}
			info, err := os.Stat(file)
			if err != nil || info.Mode().Perm() != 0o600 {
				t.Errorf("%v, %v", info, err)
			}

			runAsPerson(t, 0, c.removed, "oauth", "remove", "-c", os.DevNull, "--token-file", file)
			_, err = os.Stat(file)
			p.locked(func() {
				if err == nil || c.google && p.revoked != grant.RefreshToken {
					t.Errorf("revoked %q; the file: %v", p.revoked, err)
				}
			})
		})
	}
}

// Microsoft's refusals are from https://github.com/MicrosoftDocs/azure-docs/issues/31986,
// https://github.com/MicrosoftDocs/azure-docs/issues/39189 and
// https://github.com/MartinIngesen/MSOLSpray/issues/5.
func TestOAuthFailures(t *testing.T) {
	microsoft := func(code, number string) func(*scriptedProvider) {
		return func(p *scriptedProvider) {
			p.tokenError = fmt.Sprintf(`{"error": %q, "error_description": "AADSTS%s: Refused.\r\nTrace ID: 1", "error_codes": [%[2]s]}`, code, number)
		}
	}
	otherAccount := func(p *scriptedProvider) { p.account = "bob@example.org" }
	device := []string{"--device"}
	for want, c := range map[string]struct {
		google bool
		fault  func(*scriptedProvider)
		flags  []string
	}{
		"signed in as bob@example.org, not as ada": {false, otherAccount, nil},
		"may have used another account than ada":   {true, otherAccount, nil},
		"bob@example.org needs full access":        {false, otherAccount, []string{"--delegate", "bob@example.org"}},
		"IMAP must be enabled":                     {false, func(p *scriptedProvider) { p.notConnected = signin.ProofAttempts }, nil},
		"remove the application from":              {true, func(p *scriptedProvider) { p.noRefresh = true }, nil},
		"Allow public client flows":                {false, microsoft("invalid_client", "7000218"), device},
		"Many tenants block the device flow":       {false, microsoft("interaction_required", "53003"), device},
		"Grant admin consent":                      {false, microsoft("invalid_grant", "65001"), nil},
		"Sign in without --device":                 {true, func(*scriptedProvider) {}, device},
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			p := startScripted(t, c.google, oauthUser)
			p.locked(func() { c.fault(p) })
			dir := t.TempDir()
			runAsPerson(t, exitFailure, want, p.loginArgs(t, filepath.Join(dir, "token.json"), c.flags...)...)
			files, _ := os.ReadDir(dir)
			if len(files) > 0 {
				t.Errorf("left %v", files)
			}
		})
	}
}

// All these faults are found before the user is sent to the browser.
func TestOAuthUsage(t *testing.T) {
	p := startScripted(t, false, oauthUser)
	file := filepath.Join(t.TempDir(), "token.json")
	login := "oauth login ada --no-browser --token-file " + file + " --upstream " + p.IMAP
	issuer := " --issuer " + p.URL
	web := writeTemp(t, `{"web": {"client_id": "id", "client_secret": "hush"}}`)
	for _, c := range []struct {
		line string
		code int
		want string
	}{
		{login + " --client-id id", exitUsage, "name the provider"},
		{login + issuer, exitUsage, "give --client-id"},
		{login + issuer + " --client-id id --provider yahoo", exitUsage, "unknown provider"},
		{login + issuer + " --client-id id --client-secret hidden", exitUsage, "unknown flag"},
		{login + issuer + " --client-id id --client-secret-file " + web, exitFailure, "the secret alone"},
		{login + issuer + " --client-file " + web, exitFailure, "Desktop app"},
		{login + issuer + " --tenant t --client-file " + web, exitUsage, "for the provider google"},
		{login + issuer + " --client-id id --token-file " + web, exitFailure, "it is not replaced"},
		{login + issuer + " --client-id id", exitFailure, "OpenID discovery"},
		{"oauth login ada --client-id id --token-file " + file + issuer, exitUsage, "--upstream is missing"},
		{"oauth login ada --client-id id", exitUsage, "--client-id works only with --token-file"},
		{"oauth login ada", exitFailure, "give --token-file"},
		{"oauth remove", exitUsage, "either a user or --token-file"},
		{"serve --quickstart --oauth ada", exitUsage, "--oauth works only with --upstream"},
		{"serve --quickstart --upstream 127.0.0.1:1 --oauth --client-id=id", exitUsage, "--oauth needs a value"},
		{"serve --quickstart --tenant t", exitUsage, "--tenant works only with --oauth"},
	} {
		output := runAsPerson(t, c.code, c.want, append(strings.Fields(c.line), "-c", os.DevNull)...)
		if signInPage.MatchString(output) {
			t.Errorf("%s began a sign-in", c.line)
		}
	}
}

// The server gets the grant at Microsoft with the scopes of all protocols.
func TestOAuthGrantForServer(t *testing.T) {
	t.Parallel()
	p := startScripted(t, false, oauthUser)
	file := writeTemp(t, fmt.Sprintf(`
[server]
data_dir = "."
[store]
reserve = "1MiB"
[auth]
argon2_memory = "8KiB"
default_domain = "example.org"
[[upstream]]
name = "m365"
address = %q
tls = "none"
users = ["*@example.org"]
login = "oauth"
[upstream.oauth]
provider = "microsoft"
tenant = %q
issuer = %q
client_id = "id"
`, strings.TrimPrefix(p.IMAP, "imap://"), scriptedTenant, p.URL))
	oauth := func(code int, want, line string) string {
		t.Helper()
		return runAsPerson(t, code, want, append(strings.Fields("oauth "+line), "-c", file)...)
	}
	oauth(exitFailure, "is not a user of an [[upstream]]", "login ada@example.net --no-browser")
	oauth(exitFailure, "not as bob@example.org", "login bob --no-browser")
	oauth(exitFailure, "not as late@example.org", "login late --no-browser")
	oauth(exitFailure, "another user", "login ada --delegate ADA --no-browser")
	oauth(0, "[]", "list --json")
	runAsPerson(t, 0, `does not work yet: there is no OAuth grant. Run "imapd oauth login aad@example.org"`,
		"user", "app-password", "add", "aad", "--name", "Fax", "-c", file)
	runAsPerson(t, exitFailure, `there are: "Fax"`, "user", "app-password", "revoke", "aad", "fax", "-c", file)
	oauth(0, "app-password add ada@example.org", "login Ada --no-browser")
	p.locked(func() {
		scope := p.request.Get("scope")
		if !strings.Contains(scope, "POP.") || !strings.Contains(scope, "SMTP.") || !strings.HasPrefix(p.request.Get("redirect_uri"), "http://localhost:") {
			t.Errorf("asked for %v", p.request)
		}
	})
	oauth(0, `"user": "ada@example.org"`, "list --json")
	oauth(0, "ada@example.org  m365      own    ok", "list")
	oauth(0, `"revoked": false`, "remove ada --json")
	oauth(exitFailure, "there is no OAuth grant", "remove ada")
	placeholder := "damaged-" + strings.Repeat("1", 32) // it must not get the default domain
	oauth(exitFailure, placeholder+": there is no OAuth grant", "remove "+placeholder)
}

func TestQuickstartServerFlags(t *testing.T) {
	// The advice names flags, since a failed first start leaves no configuration.
	p := startScripted(t, false, oauthUser)
	serve := func(code int, want string, flags ...string) {
		t.Helper()
		runAsPerson(t, code, want, append([]string{"serve", "--quickstart", "--data", t.TempDir()}, flags...)...)
	}
	plain := strings.TrimPrefix(p.IMAP, "imap://")
	serve(exitFailure, "--upstream-tls starttls", "--upstream", plain)
	serve(exitFailure, "--upstream-tls starttls", "--upstream", plain, "--oauth", oauthUser, "--issuer", p.URL, "--client-id", "id", "--no-browser")
	serve(exitUsage, "allowed: host", "--upstream", "pop3://"+plain)
	serve(exitUsage, "must be implicit", "--upstream", plain, "--upstream-tls", "ssl")
	serve(exitUsage, "need --quickstart and --upstream", "--upstream-tls", "none")
}

func TestGrantProblemsArePrintedOnce(t *testing.T) {
	var out strings.Builder
	printGrantProblems(&out, []admin.Grant{{User: "a", Detail: "no key", Remedy: "Restore it."}, {User: "b"}, {User: "c", Detail: "no key", Remedy: "Restore it."}})
	if out.String() != "\na, c: no key\n  Restore it.\n" {
		t.Errorf("%q", &out)
	}
}
