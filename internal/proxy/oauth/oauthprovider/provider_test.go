package oauthprovider

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"golang.org/x/oauth2"
)

// Presets send no request, so they need no HTTP client.
func TestPresets(t *testing.T) {
	for _, c := range []struct {
		settings    Settings
		auth, token string
	}{
		{Settings{Name: Microsoft}, "https://login.microsoftonline.com/common/oauth2/v2.0/authorize", "https://login.microsoftonline.com/common/oauth2/v2.0/token"},
		{Settings{Name: Microsoft, Tenant: "example.org", Issuer: "https://login.example/"}, "https://login.example/example.org/oauth2/v2.0/authorize", "https://login.example/example.org/oauth2/v2.0/token"},
		{Settings{Name: Google}, "https://accounts.google.com/o/oauth2/v2/auth", "https://oauth2.googleapis.com/token"},
		{Settings{Name: Google, Issuer: "http://127.0.0.1:1"}, "http://127.0.0.1:1/o/oauth2/v2/auth", "http://127.0.0.1:1/token"},
	} {
		p, err := c.settings.Resolve(t.Context(), nil)
		if err != nil || p.AuthURL != c.auth || p.TokenURL != c.token {
			t.Errorf("%+v: %+v, %v", c.settings, p, err)
		}
	}
	p, err := Settings{Name: Microsoft, Scopes: []string{"mail"}}.Resolve(t.Context(), nil)
	if err != nil || fmt.Sprint(p.Scopes, p.IMAPScopes, p.AppScopes) != "[mail] [mail] [mail]" {
		t.Errorf("own scopes: %+v, %v", p, err)
	}
}

func TestFaultySettings(t *testing.T) {
	for want, s := range map[string]Settings{
		"unknown provider": {Name: "yahoo"},
		"only for":         {Name: Google, Tenant: "example.org"},
		"directory":        {Name: Microsoft, Tenant: "../other"},
		"needs the URL":    {Name: OpenID},
		"https://":         {Name: OpenID, Issuer: "http://id.example.org"},
	} {
		err := s.Check()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", s, err, want)
		}
	}
}

const goodMetadata = `{"issuer": "ISSUER/", "authorization_endpoint": "ISSUER/auth", "token_endpoint": "ISSUER/token",
	"revocation_endpoint": "ISSUER/revoke", "scopes_supported": ["openid", "profile", "email", "offline_access"]}`

// serve starts a provider with this metadata, and with a handler for revocations.
func serve(t *testing.T, metadata string, revoke http.HandlerFunc) *httptest.Server {
	mux := http.NewServeMux()
	mux.HandleFunc(metadataPath, func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, strings.ReplaceAll(metadata, "ISSUER", "http://"+r.Host))
	})
	if revoke != nil {
		mux.Handle("POST /revoke", revoke)
	}
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server
}

func TestDiscovery(t *testing.T) {
	server := serve(t, goodMetadata, nil)
	for _, suffix := range []string{"", "/", metadataPath} {
		p, err := Settings{Name: OpenID, Issuer: server.URL + suffix}.Resolve(t.Context(), server.Client())
		if err != nil {
			t.Fatal(err)
		}
		if p.TokenURL != server.URL+"/token" || p.DeviceURL != "" || !slices.Equal(p.Scopes, []string{"openid", "email", "offline_access"}) {
			t.Errorf("%+v", p)
		}
		if p.Endpoint("").AuthStyle != oauth2.AuthStyleInParams || p.Endpoint("secret").AuthStyle != oauth2.AuthStyleInHeader {
			t.Error("wrong style of authentication")
		}
	}
	for want, metadata := range map[string]string{
		"not a provider's": "<html>",
		"calls itself":     strings.Replace(goodMetadata, "ISSUER/", "https://other.example", 1),
		"is missing":       `{"issuer": "ISSUER"}`,
		"https://":         strings.Replace(goodMetadata, "ISSUER/token", "http://other.example/token", 1),
	} {
		server := serve(t, metadata, nil)
		_, err := Settings{Name: OpenID, Issuer: server.URL}.Resolve(t.Context(), server.Client())
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", metadata, err, want)
		}
	}
}

func TestRevoke(t *testing.T) {
	server := serve(t, goodMetadata, func(w http.ResponseWriter, r *http.Request) {
		_, secret, _ := r.BasicAuth()
		switch {
		case secret != "right" && r.FormValue("client_id") != "public":
			http.Error(w, `{"error": "invalid_client"}`, http.StatusUnauthorized)
		case r.FormValue("token") != "valid":
			http.Error(w, `{"error": "invalid_token"}`, http.StatusBadRequest)
		}
	})
	p, err := Settings{Name: OpenID, Issuer: server.URL}.Resolve(t.Context(), server.Client())
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ id, secret, token, want string }{
		{"public", "", "valid", "<nil>"},
		{"public", "", "ended", "<nil>"},
		{"web", "right", "valid", "<nil>"},
		{"web", "wrong", "valid", "the provider answers invalid_client"},
	} {
		err := p.Revoke(t.Context(), server.Client(), c.id, c.secret, c.token)
		if fmt.Sprint(err) != c.want {
			t.Errorf("%+v: %v", c, err)
		}
	}
	err = microsoft(server.URL, "").Revoke(t.Context(), server.Client(), "public", "", "valid")
	if !errors.Is(err, ErrNoRevocation) {
		t.Errorf("Microsoft: %v", err)
	}
}

func TestExplain(t *testing.T) {
	for _, c := range []struct{ code, description, text, remedy string }{
		{"invalid_client", "AADSTS7000218: No secret.\r\nTrace ID: 1\r\nTimestamp: 2", "invalid_client: AADSTS7000218: No secret.", "Allow public client flows"},
		{"invalid_grant", "AADSTS70043: Too old.", "invalid_grant: AADSTS70043: Too old.", "sign-in frequency"},
		{"invalid_grant", "AADSTS1: New.", "invalid_grant: AADSTS1: New.", "sign in again"},
		{"invalid_request", "client_secret is missing.", "invalid_request: client_secret is missing.", "client file"},
		{"invalid_grant", "Token has been expired or revoked.", "invalid_grant: Token has been expired or revoked.", "seven days"},
		{"access_denied", "a\x1b[2J\nb", "access_denied: a [2J b", "test users"},
		{"", "", "with status 400", ""},
	} {
		err := Explain(&oauth2.RetrieveError{Response: &http.Response{StatusCode: 400}, Body: []byte("secret"), ErrorCode: c.code, ErrorDescription: c.description})
		if err.Error() != "the provider answers "+c.text || !strings.Contains(Remedy(err), c.remedy) {
			t.Errorf("%s %q: %q, remedy %q", c.code, c.description, err, Remedy(err))
		}
	}
}

func FuzzMetadata(f *testing.F) {
	const issuer = "https://id.example.org"
	f.Add(strings.ReplaceAll(goodMetadata, "ISSUER", issuer))
	f.Fuzz(func(t *testing.T, text string) {
		p, err := parseMetadata(strings.NewReader(text), issuer)
		if err == nil && !Secure(p.TokenURL) {
			t.Errorf("accepted the token endpoint %q", p.TokenURL)
		}
	})
}
