package tokenfile

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// A provider accepts each refresh token once. Its access tokens expire at once.
type provider struct {
	*testing.T
	file, stateDir string

	mu    sync.Mutex
	valid string
}

func newProvider(t *testing.T, form string, mode os.FileMode) *provider {
	p := &provider{T: t, file: filepath.Join(t.TempDir(), "token.json"), stateDir: filepath.Join(t.TempDir(), "state"), valid: "r"}
	server := httptest.NewServer(p)
	t.Cleanup(server.Close)
	p.must(os.WriteFile(p.file, fmt.Appendf(nil, form, server.URL), mode))
	return p
}

func (p *provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	if r.FormValue("refresh_token") != p.valid || r.FormValue("scope") != "imap offline" {
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprint(w, `{"error": "invalid_grant"}`)
		return
	}
	p.valid += "+"
	fmt.Fprintf(w, `{"access_token": "access", "expires_in": 1, "refresh_token": %q}`, p.valid)
}

func (p *provider) must(err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

// run gets a token as a new process does.
func (p *provider) run() error {
	f, err := Open(p.file)
	if err != nil {
		return err
	}
	f.SaveIn(p.stateDir)
	_, err = f.Token(p.Context(), "ada")
	return err
}

func (p *provider) content() string {
	text, err := os.ReadFile(p.file)
	p.must(err)
	return string(text)
}

const plainForm = `{"token_url": %q, "client_id": "app", "refresh_token": "r", "scope": "imap offline", "note": 12345678901234567890}`

func TestRenewedTokenIsSaved(t *testing.T) {
	p := newProvider(t, plainForm, 0o600)
	p.must(os.Chmod(p.file, 0o640))
	target := p.file
	p.file += ".link"
	p.must(os.Symlink(target, p.file))
	for range 3 {
		p.must(p.run())
	}
	p.file = target
	for _, want := range []string{`"r+++"`, `"imap offline"`, "12345678901234567890"} {
		if !strings.Contains(p.content(), want) {
			t.Errorf("no %s in %s", want, p.content())
		}
	}
	info, err := os.Stat(p.file)
	if err != nil || info.Mode() != 0o640 {
		t.Errorf("mode %v, %v", info.Mode(), err)
	}
}

func TestGoogleClientFile(t *testing.T) {
	for _, form := range []string{
		`{"installed": {"token_uri": %q, "client_id": "app", "client_secret": "s"}, "refresh_token": "r", "scope": "imap offline"}`,
		`{"web": {"token_uri": %q, "client_id": "app", "client_secret": "s", "refresh_token": "r", "scope": "imap offline"}}`,
	} {
		p := newProvider(t, form, 0o600)
		p.must(p.run())
		p.must(p.run())
	}
	p := newProvider(t, `{"installed": {"token_uri": %q, "client_id": "app", "client_secret": "s"}}`, 0o600)
	if err := p.run(); err == nil || !strings.Contains(err.Error(), `add the user's "refresh_token"`) {
		t.Error(err)
	}
}

func TestReadOnlyFile(t *testing.T) {
	p := newProvider(t, plainForm, 0o400)
	before := p.content()
	for range 3 {
		p.must(p.run())
	}
	if p.content() != before {
		t.Errorf("the file has changed: %s", p.content())
	}

	// The operator's new token takes precedence over the saved one.
	p.valid = "new"
	p.must(os.Remove(p.file))
	p.must(os.WriteFile(p.file, []byte(strings.Replace(before, `"r"`, `"new"`, 1)), 0o400))
	p.must(p.run())

	t.Setenv("XDG_STATE_HOME", t.TempDir())
	p = newProvider(t, plainForm, 0o400)
	p.stateDir = ""
	p.must(p.run())
	p.must(p.run())
}

// TestNowhereToSave: logins work with a warning, and the token is saved once there is room.
func TestNowhereToSave(t *testing.T) {
	for _, form := range []string{plainForm, signedInForm} {
		p := newProvider(t, form, 0o400)
		f, err := Open(p.file)
		p.must(err)
		f.SaveIn(filepath.Join(p.file, "below a file"))
		var warnings []string
		f.OnWarning(func(text string) { warnings = append(warnings, text) })
		for range 3 {
			_, err = f.Token(t.Context(), "ada")
			p.must(err)
			f.Forget("ada")
		}
		if len(warnings) != 1 || !strings.Contains(warnings[0], "cannot save") {
			t.Errorf("%q", warnings)
		}
		p.must(os.Chmod(p.file, 0o600))
		_, err = f.Token(t.Context(), "ada")
		p.must(err)
		p.must(p.run())
	}
}

// openPipe opens a pipe with this content, as a shell's <(command) makes it.
func (p *provider) openPipe(content string) *File {
	r, w, err := os.Pipe()
	p.must(err)
	defer r.Close()
	_, err = w.WriteString(content)
	p.must(errors.Join(err, w.Close()))
	f, err := Open(fmt.Sprint("/dev/fd/", r.Fd()))
	p.must(err)
	f.SaveIn(p.stateDir)
	return f
}

// TestPipe: each process gets the first refresh token, and finds its successor in the state directory.
func TestPipe(t *testing.T) {
	p := newProvider(t, plainForm, 0o600)
	for content, want := range map[string]string{p.content(): "access", "plain\n": "plain"} {
		for range 2 {
			f := p.openPipe(content)
			for range 2 {
				if got, err := f.Token(t.Context(), "ada"); got != want {
					t.Errorf("%q, %v; want %q", got, err, want)
				}
			}
		}
	}
}

// The answer is from https://github.com/AzureAD/MSAL.PS/issues/10.
func TestThrottlingIsTemporary(t *testing.T) {
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprint(w, `{"error": "invalid_grant", "error_description": "AADSTS50196: The server terminated an operation"}`)
	}))
	defer server.Close()
	f, err := Open(tempFile(t, fmt.Sprintf(plainForm, server.URL)))
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		_, err := f.Token(t.Context(), "ada")
		if _, temporary := errors.AsType[*imapclient.NetworkError](err); !temporary {
			t.Error(err)
		}
	}
	if n := requests.Load(); n != 1 {
		t.Errorf("%d requests", n)
	}
}

const signedInForm = `{"user": "bob", "provider": "openid", "token_url": %q, "client_id": "app", "refresh_token": "r", "scope": "imap offline"}`

func TestWarningNamesTheSavedToken(t *testing.T) {
	p := newProvider(t, signedInForm, 0o400)
	f, err := Open(p.file)
	p.must(err)
	f.SaveIn(p.stateDir)
	var warnings []string
	f.OnWarning(func(text string) { warnings = append(warnings, text) })
	for range 2 {
		_, err = f.Token(t.Context(), "ada")
		p.must(err)
	}
	if len(warnings) != 1 || !strings.Contains(warnings[0], p.stateDir) {
		t.Errorf("%q", warnings)
	}
}

func TestErrorsNameTheRemedy(t *testing.T) {
	p := newProvider(t, signedInForm, 0o600)
	f, err := Open(p.file)
	p.must(err)
	p.valid = "revoked"
	_, syntax := parseCredentials("{\n\"scope\": \"x\",\n}")
	for want, err := range map[string]error{
		"imapd oauth login bob --token-file " + p.file: p.run(),
		"from a sign-in for bob":                       f.ExplainRefusal("eve"),
		"line 3 is not valid JSON":                     syntax,
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestProcessesShareAFile(t *testing.T) {
	p := newProvider(t, plainForm, 0o600)
	var running sync.WaitGroup
	for range 8 {
		running.Go(func() {
			if err := p.run(); err != nil {
				t.Error(err)
			}
		})
	}
	running.Wait()
}

func TestReadToken(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	for text, want := range map[string]string{"\n \r\ntk_1 \nnote": "tk_1", "\n": "", "Bearer tk_1": "", `{"refresh_token":"r"}`: ""} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := ReadToken(path); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
}

// A token in the state directory could no longer be found, and some providers keep old ones valid.
func TestFileBecomesWritable(t *testing.T) {
	p := newProvider(t, plainForm, 0o400)
	p.must(p.run())
	p.must(os.Chmod(p.file, 0o600))
	p.must(p.run())
	saved, err := os.ReadDir(p.stateDir)
	if err != nil || len(saved) != 0 {
		t.Errorf("saved tokens: %v, %v", saved, err)
	}
	p.must(p.run())
}
