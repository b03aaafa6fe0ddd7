package tokenfile

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// TestTokenFile gets tokens in all the ways that a file can describe.
func TestTokenFile(t *testing.T) {
	requests := 0
	status, life := http.StatusOK, 3600
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests++
		who := r.FormValue("refresh_token")
		if claims := strings.Split(r.FormValue("assertion"), "."); len(claims) == 3 {
			b, _ := base64.RawURLEncoding.DecodeString(claims[1])
			var c struct{ Sub, Scope string }
			if err := json.Unmarshal(b, &c); err != nil || c.Scope != "https://mail.google.com/" {
				t.Errorf("%s: %v", b, err)
			}
			who = c.Sub
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		fmt.Fprintf(w, `{"access_token": "%s %s %s %d", "expires_in": %d}`, r.FormValue("grant_type"), r.FormValue("scope"), who, requests, life)
	}))
	defer server.Close()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	private, err := json.Marshal(string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})))
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "token")
	open := func(text string) (*File, error) {
		t.Helper()
		if err := os.WriteFile(path, []byte(strings.ReplaceAll(text, "$URL", server.URL)), 0o600); err != nil {
			t.Fatal(err)
		}
		return Open(path)
	}
	for text, want := range map[string][3]string{
		"\ufeffabc\r\nnext": {"abc", "abc", "abc"},
		`{"token_url": "$URL", "client_id": "a", "client_secret": "b", "scope": "imap"}`:                                 {"client_credentials imap  1", "client_credentials imap  1", "client_credentials imap  1"},
		`{"type": "authorized_user", "token_uri": "$URL", "client_id": "a", "client_secret": "b", "refresh_token": "r"}`: {"refresh_token  r 1", "refresh_token  r 1", "refresh_token  r 1"},
		`{"type": "service_account", "token_uri": "$URL", "client_email": "m@example.org", "private_key": ` + string(private) + `}`: {
			"urn:ietf:params:oauth:grant-type:jwt-bearer  ada 1", "urn:ietf:params:oauth:grant-type:jwt-bearer  bob 2", "urn:ietf:params:oauth:grant-type:jwt-bearer  ada 1"},
	} {
		requests = 0
		f, err := open(text)
		if err != nil {
			t.Error(err)
			continue
		}
		for i, user := range []string{"ada", "bob", "ada"} {
			if got, err := f.Token(t.Context(), user); err != nil || got != want[i] {
				t.Errorf("%s: token %d is %q %v, want %q", text, i, got, err, want[i])
			}
		}
	}

	// Each login gets the present token.
	f, err := open("old")
	if err != nil {
		t.Fatal(err)
	}
	login := f.Login("ada")
	for _, token := range []string{"old", "new"} {
		if err := os.WriteFile(path, []byte(token), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := login(t.Context(), imap.CapSet{}); err != nil || !got.Equal(imapclient.XOAuth2("ada", token)) {
			t.Errorf("%s: %v", token, err)
		}
	}
	const credentials = `{"token_url": "$URL", "client_id": "a", "client_secret": "b"}`
	requests, life = 0, 1 // expires immediately
	if f, err = open(credentials); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if _, err := f.Token(t.Context(), "ada"); err != nil {
			t.Error(err)
		}
	}
	if requests != 2 {
		t.Errorf("%d requests for two tokens", requests)
	}

	// The import tries again only if the server of the tokens has failed.
	for code, again := range map[int]bool{http.StatusUnauthorized: false, http.StatusServiceUnavailable: true, http.StatusTooManyRequests: true} {
		if f, err = open(credentials); err != nil {
			t.Fatal(err)
		}
		status = code
		_, err := f.Token(t.Context(), "ada")
		if _, network := errors.AsType[*imapclient.NetworkError](err); err == nil || network != again {
			t.Errorf("status %d: %v", code, err)
		}
	}

	for text, want := range map[string]string{
		"\n":                    "the file is empty",
		`{"client_id": "a"}`:    `"token_url" is missing`,
		`{"token_url": "$URL"}`: `"client_id" is missing`,
		`{"token_url": "$URL", "client_id": "a"}`: `"client_secret" or "refresh_token" is missing`,
		`{"type": "service_account"}`:             `"client_email" or "private_key" is missing`,
		`{"client_id": `:                          "unexpected end",
	} {
		if _, err := open(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", text, err, want)
		}
	}
}

// TestOtherText: credentials in an unknown form are not taken for a token.
func TestOtherText(t *testing.T) {
	for text, valid := range map[string]bool{"\xff\xfet\x00\n\x00": true, "a.b-c_~+/=\n": true, "// note\n{}": false, "```json\n{}": false} {
		path := filepath.Join(t.TempDir(), "token")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(path); (err == nil) != valid {
			t.Errorf("%q: %v", text, err)
		}
	}
}
