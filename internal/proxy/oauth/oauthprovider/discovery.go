package oauthprovider

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
)

const (
	metadataPath = "/.well-known/openid-configuration"
	maxAnswer    = 1 << 20 // bytes that are read of a provider's answer
)

// metadata is a provider's description of itself (OpenID Connect Discovery §3).
type metadata struct {
	Issuer      string   `json:"issuer"`
	AuthURL     string   `json:"authorization_endpoint"`
	TokenURL    string   `json:"token_endpoint"`
	DeviceURL   string   `json:"device_authorization_endpoint"`
	RevokeURL   string   `json:"revocation_endpoint"`
	Scopes      []string `json:"scopes_supported"`
	AuthMethods []string `json:"token_endpoint_auth_methods_supported"`
}

func discover(ctx context.Context, client *http.Client, issuer string) (*Provider, error) {
	issuer = strings.TrimSuffix(issuer, metadataPath) // providers' consoles often show the whole URL
	address := issuer + metadataPath
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	answer, err := client.Do(request)
	if err != nil {
		return nil, fmt.Errorf("OpenID discovery: %w", err)
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("OpenID discovery: %s answers with status %d", address, answer.StatusCode)
	}
	p, err := parseMetadata(io.LimitReader(answer.Body, maxAnswer), issuer)
	if err != nil {
		return nil, fmt.Errorf("OpenID discovery: %s: %w", address, err)
	}
	return p, nil
}

func parseMetadata(r io.Reader, issuer string) (*Provider, error) {
	var m metadata
	err := json.NewDecoder(r).Decode(&m)
	if err != nil {
		return nil, fmt.Errorf("the answer is not a provider's metadata: %w", err)
	}
	if strings.TrimSuffix(m.Issuer, "/") != issuer { // OpenID Connect Discovery §4.3
		return nil, fmt.Errorf("the provider calls itself %q: give this URL as the issuer", m.Issuer)
	}
	if m.AuthURL == "" || m.TokenURL == "" {
		return nil, errors.New("authorization_endpoint or token_endpoint is missing")
	}
	for _, endpoint := range []string{m.AuthURL, m.TokenURL, m.DeviceURL, m.RevokeURL} {
		if endpoint != "" && !Secure(endpoint) {
			return nil, fmt.Errorf("the endpoint %q is not a URL with https://", endpoint)
		}
	}

	scopes := []string{"openid"}
	if slices.Contains(m.Scopes, "email") { // mail servers usually know their users by this claim
		scopes = append(scopes, "email")
	}
	if len(m.Scopes) == 0 || slices.Contains(m.Scopes, offlineAccess) {
		scopes = append(scopes, offlineAccess)
	}
	return &Provider{
		Name:         OpenID,
		AuthURL:      m.AuthURL,
		TokenURL:     m.TokenURL,
		DeviceURL:    m.DeviceURL,
		RevokeURL:    m.RevokeURL,
		Scopes:       scopes,
		IMAPScopes:   scopes,
		AuthParams:   map[string]string{"prompt": "consent"}, // offline_access needs it
		RedirectHost: "127.0.0.1",                            // RFC 8252 §8.3
		// Basic is the default, and the method that RFC 6749 §2.3.1 requires of all providers.
		secretInHeader: len(m.AuthMethods) == 0 || slices.Contains(m.AuthMethods, "client_secret_basic"),
	}, nil
}
