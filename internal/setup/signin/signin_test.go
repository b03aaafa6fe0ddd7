package signin

import (
	"context"
	"encoding/base64"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"

	"golang.org/x/oauth2"

	"github.com/starling-mail/starling/internal/proxy/oauth/oauthprovider"
)

const tokens = `{"access_token": "access", "refresh_token": "refresh", "expires_in": 3600}`

// A script is a provider without sockets. It returns the JSON that answers a request.
type script func(*http.Request) string

func (s script) RoundTrip(r *http.Request) (*http.Response, error) {
	body := s(r)
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/json")
	if strings.Contains(body, `"error"`) {
		w.WriteHeader(http.StatusBadRequest)
	}
	io.WriteString(w, body)
	return w.Result(), nil
}

// newFlow returns a flow with a preset, and the grant that it will accept.
func newFlow(t *testing.T, name string, provider script) (*Flow, *Grant) {
	p, err := oauthprovider.Settings{Name: name, Issuer: "https://provider.invalid"}.Resolve(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	accepted := new(Grant)
	return &Flow{
		Provider: p,
		HTTP:     &http.Client{Transport: provider},
		ClientID: "id",
		Scopes:   []string{"mail", "offline_access"},
		User:     "ada@example.org",
		Accept: func(_ context.Context, g Grant) error {
			*accepted = g
			return nil
		},
	}, accepted
}

// A visit is a running sign-in with a browser.
type visit struct {
	request  url.Values // the parameters of the authorization URL
	paste    chan string
	rejected chan error
	result   chan error
}

func begin(ctx context.Context, f *Flow) *visit {
	v := &visit{paste: make(chan string), rejected: make(chan error), result: make(chan error, 1)}
	shown := make(chan string)
	terminal := Terminal{Show: func(address string) { shown <- address }, Pasted: v.paste, Reject: func(err error) { v.rejected <- err }}
	go func() { v.result <- f.Browser(ctx, 0, terminal) }()
	_, query, _ := strings.Cut(<-shown, "?")
	v.request, _ = url.ParseQuery(query)
	return v
}

// redirect returns the URL of a redirect with these parameters and the right state.
func (v *visit) redirect(parameters string) string {
	return v.request.Get("redirect_uri") + "/?" + parameters + "&state=" + v.request.Get("state")
}

func get(t *testing.T, address string) string {
	t.Helper()
	answer, err := http.Get(address)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	page, err := io.ReadAll(answer.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}

func TestRedirect(t *testing.T) {
	var sent url.Values
	f, grant := newFlow(t, oauthprovider.Microsoft, func(r *http.Request) string {
		r.ParseForm()
		sent = r.PostForm
		return tokens
	})
	v := begin(t.Context(), f)
	close(v.paste) // as without a terminal
	for _, stray := range []string{"/favicon.ico", "/?code=other", "/?code=other&state=other", "/?error=access_denied&state=other"} {
		page := get(t, v.request.Get("redirect_uri")+stray)
		if !strings.Contains(page, "Not signed in") {
			t.Errorf("%s: %s", stray, page)
		}
	}
	page := get(t, v.redirect("code=right"))
	err := <-v.result
	if err != nil || !strings.Contains(page, "<h1>Signed in") {
		t.Fatalf("%v\n%s", err, page)
	}
	if sent.Get("code") != "right" || oauth2.S256ChallengeFromVerifier(sent.Get("code_verifier")) != v.request.Get("code_challenge") {
		t.Errorf("sent %v after %v", sent, v.request)
	}
	if grant.RefreshToken != "refresh" || grant.Scope != "mail offline_access" || v.request.Get("login_hint") != f.User {
		t.Errorf("%+v after %v", grant, v.request)
	}
}

func TestPaste(t *testing.T) {
	f, grant := newFlow(t, oauthprovider.Google, func(r *http.Request) string {
		if r.FormValue("code") != "4/right" {
			return `{"error": "invalid_grant"}`
		}
		return tokens
	})
	v := begin(t.Context(), f)
	for line, want := range map[string]error{
		"4/right": errNoResponse,
		"https://provider.invalid/?" + v.request.Encode(): errNoResponse,
		"http://127.0.0.1/?code=4/right":                  errOtherSignIn,
		v.redirect("code=4/right") + "x":                  errOtherSignIn,
	} {
		v.paste <- line
		got := <-v.rejected
		if got != want {
			t.Errorf("%s: %v, want %v", line, got, want)
		}
	}
	v.paste <- ""
	v.paste <- ` "` + strings.TrimPrefix(v.redirect("code=4%2Fright"), "http://") + "#\"\r"
	err := <-v.result
	if err != nil || grant.RefreshToken != "refresh" {
		t.Errorf("%+v, %v", grant, err)
	}
}

func TestFailuresReachTheBrowser(t *testing.T) {
	for _, c := range []struct{ redirect, answer, want string }{
		{"error=access_denied&error_description=%3Cb%3E", "", "access_denied: &lt;b&gt;"},
		{"code=c", `{"access_token": "access"}`, "offline_access"},
		{"code=c", `{"error": "invalid_client"}`, "Check the client ID"},
		{"code=c", tokens, "the disk is full"},
	} {
		f, _ := newFlow(t, oauthprovider.Google, func(*http.Request) string { return c.answer })
		f.Accept = func(context.Context, Grant) error { return errors.New("the disk is full") }
		v := begin(t.Context(), f)
		page := get(t, v.redirect(c.redirect))
		if <-v.result == nil || !strings.Contains(page, "has failed") || !strings.Contains(page, c.want) {
			t.Errorf("%+v: %s", c, page)
		}
	}
}

func TestCancel(t *testing.T) {
	f, _ := newFlow(t, oauthprovider.Google, nil)
	ctx, cancel := context.WithCancel(t.Context())
	v := begin(ctx, f)
	cancel()
	err := <-v.result
	if !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

func TestDevice(t *testing.T) {
	const pending = `{"error": "authorization_pending"}`
	// The wording is from https://github.com/AzureAD/MSAL.PS/issues/28.
	const throttled = `{"error": "invalid_grant", "error_description": "AADSTS50196: The server terminated an operation"}`
	for want, polls := range map[string][]string{
		"":                    {pending, `{"error": "slow_down"}`, throttled, pending, tokens},
		"not entered in time": {pending},
		"in time":             {throttled},
		"declined":            {pending, `{"error": "authorization_declined"}`},
		"without --device":    {`{"error": "invalid_grant", "error_description": "AADSTS53003: Blocked."}`},
	} {
		synctest.Test(t, func(t *testing.T) {
			f, grant := newFlow(t, oauthprovider.Microsoft, func(r *http.Request) string {
				if r.FormValue("client_secret") != "secret" {
					return `{"error": "invalid_client"}`
				}
				if strings.HasSuffix(r.URL.Path, "/devicecode") {
					return `{"device_code": "d", "user_code": "ABC", "verification_uri": "https://page.invalid", "expires_in": 900, "interval": 5}`
				}
				answer := polls[0]
				if len(polls) > 1 {
					polls = polls[1:]
				}
				return answer
			})
			f.ClientSecret = "secret"
			var shown string
			err := f.Device(t.Context(), func(page, code string) { shown = page + " " + code })
			succeeds := want == ""
			if shown != "https://page.invalid ABC" || (err == nil) != succeeds || (grant.RefreshToken != "") != succeeds || !strings.Contains(Remedy(err), want) {
				t.Errorf("shown %q: %v, remedy %q; want %q", shown, err, Remedy(err), want)
			}
		})
	}
}

func TestDeviceWithoutCode(t *testing.T) {
	for name, want := range map[string]string{oauthprovider.Google: "no device flow", oauthprovider.Microsoft: "lacks the user code"} {
		f, _ := newFlow(t, name, func(*http.Request) string { return "{}" })
		err := f.Device(t.Context(), func(page, code string) { t.Fatalf("shows %q and %q", page, code) })
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", name, err, want)
		}
	}
}

func jwt(claims string) string {
	return "e30." + base64.RawURLEncoding.EncodeToString([]byte(claims)) + ".signature"
}

func TestAccountIn(t *testing.T) {
	for token, want := range map[string]string{
		jwt(`{"upn": "ada@example.org", "sub": "1"}`): "ada@example.org",
		jwt(`{"sub": "ada@example.org"}`):             "ada@example.org",
		jwt(`{"sub": "1"}`):                           "",
		jwt(`[]`):                                     "",
		"e30.*.signature":                             "",
		"opaque":                                      "",
	} {
		got := oauthprovider.AccountIn(token)
		if got != want {
			t.Errorf("%s: %q, want %q", token, got, want)
		}
	}
}

func FuzzPasted(f *testing.F) {
	f.Add("http://localhost:1/?code=c&state=right#")
	f.Add(jwt(`{"email": "a@b"}`))
	f.Fuzz(func(t *testing.T, line string) {
		oauthprovider.AccountIn(line)
		response, err := parsePasted(line, "right")
		if err == nil && response.Get("state") != "right" {
			t.Errorf("accepted %q", line)
		}
	})
}
