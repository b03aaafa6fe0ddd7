package source

import (
	"crypto/rand"
	"encoding/base64"
	"net/http"
	"net/url"
	"strings"
	"testing"
)

// FuzzEcho: no encoding of the client's password replaces it, but another value does.
func FuzzEcho(f *testing.F) {
	for _, password := range []string{"simple", "not my password", "100%wrong", "a+b c", "%41%", " ends ", "wörd???>"} {
		f.Add(password)
	}
	f.Fuzz(func(t *testing.T, password string) {
		replacement := func(authPass string) string {
			return nginxEntry(http.Header{"Auth-Pass": {authPass}}, Login{Password: password}).Place.Password
		}
		for _, sent := range []string{password, escapeHeader(password)} {
			asQuery, _ := url.QueryUnescape(sent)
			inBase64 := base64.StdEncoding.EncodeToString([]byte(sent))
			for _, echo := range []string{
				sent, strings.TrimSpace(sent), asQuery, url.QueryEscape(sent), url.PathEscape(sent),
				inBase64, url.QueryEscape(inBase64), base64.RawURLEncoding.EncodeToString([]byte(sent)),
			} {
				if replacement(echo) != "" {
					t.Errorf("%q replaces %q", echo, password)
				}
			}
		}
		other := rand.Text()
		if replacement(other) != other {
			t.Errorf("%q does not replace %q", other, password)
		}
	})
}
