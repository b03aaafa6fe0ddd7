package tokenfile

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
)

// TestRefreshTokenIsSentOnce: a provider that may have spent a refresh token takes a second request
// for a theft. Only a refusal of the client's authentication is tried again, in the other style.
func TestRefreshTokenIsSentOnce(t *testing.T) {
	const (
		microsoft = `"provider": "microsoft", "issuer": "$URL",`
		openID    = `"provider": "openid", "issuer": "$URL",`
	)
	for _, c := range []struct {
		name, members string
		status        int // of the first answer; 0: the connection breaks
		body          string
		want          []string
		succeeds      bool
	}{
		{"broken connection", "", 0, "", []string{"header"}, false},
		{"gateway", "", 504, "", []string{"header"}, false},
		{"overload", "", 429, "", []string{"header"}, false},
		{"answer without a token", "", 200, "{}", []string{"header"}, false},
		{"ended grant", "", 400, `{"error": "invalid_grant"}`, []string{"header"}, false},
		{"redirect", "", 307, "", []string{"header"}, false},
		{"no Basic", "", 401, `{"error": "invalid_client"}`, []string{"header", "form"}, true},
		{"no client_id", "", 400, `{"error": "invalid_request"}`, []string{"header", "form"}, true},
		{"refusal with status 200", "", 200, `{"error": "invalid_client"}`, []string{"header", "form"}, true},
		{"preset", microsoft, 401, `{"error": "invalid_client"}`, []string{"form"}, false},
		{"discovery", openID, 401, `{"error": "invalid_client"}`, []string{"form"}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			var mu sync.Mutex
			var styles []string
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Content-Type", "application/json")
				if r.Method == http.MethodGet {
					fmt.Fprintf(w, `{"issuer": "http://%s", "authorization_endpoint": "http://%[1]s", "token_endpoint": "http://%[1]s",
						"token_endpoint_auth_methods_supported": ["client_secret_post"]}`, r.Host)
					return
				}
				mu.Lock()
				defer mu.Unlock()
				style := "header"
				if r.FormValue("client_secret") != "" {
					style = "form"
				}
				styles = append(styles, style)
				switch {
				case len(styles) > 1:
					fmt.Fprint(w, `{"access_token": "access"}`)
				case c.status == 0:
					panic(http.ErrAbortHandler)
				default:
					w.Header().Set("Location", "/elsewhere")
					w.WriteHeader(c.status)
					fmt.Fprint(w, c.body)
				}
			}))
			defer server.Close()
			text := `{` + c.members + `"token_url": "$URL", "client_id": "app", "client_secret": "s", "refresh_token": "r"}`
			f, err := Open(tempFile(t, strings.ReplaceAll(text, "$URL", server.URL)))
			if err != nil {
				t.Fatal(err)
			}
			_, err = f.Token(t.Context(), "ada")
			mu.Lock()
			defer mu.Unlock()
			if !slices.Equal(styles, c.want) || (err == nil) != c.succeeds {
				t.Errorf("requests %q, want %q; %v", styles, c.want, err)
			}
		})
	}
}
