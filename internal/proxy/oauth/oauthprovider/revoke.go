package oauthprovider

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"

	"golang.org/x/oauth2"
)

// ErrNoRevocation means that the provider has no endpoint to end a grant.
var ErrNoRevocation = errors.New("the provider has no revocation endpoint")

// Revoke ends the grant of a refresh token (RFC 7009). A grant that has already ended is no error.
func (p *Provider) Revoke(ctx context.Context, client *http.Client, clientID, clientSecret, refreshToken string) error {
	if p.RevokeURL == "" {
		return ErrNoRevocation
	}
	basic := p.Endpoint(clientSecret).AuthStyle == oauth2.AuthStyleInHeader
	form := url.Values{"token": {refreshToken}, "token_type_hint": {"refresh_token"}}
	if !basic {
		form.Set("client_id", clientID)
	}
	if !basic && clientSecret != "" {
		form.Set("client_secret", clientSecret)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, p.RevokeURL, strings.NewReader(form.Encode()))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if basic {
		request.SetBasicAuth(url.QueryEscape(clientID), url.QueryEscape(clientSecret))
	}
	answer, err := client.Do(request)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode == http.StatusOK {
		return nil
	}

	body, err := io.ReadAll(io.LimitReader(answer.Body, maxAnswer))
	if err != nil {
		return err
	}
	refusal := &Error{Status: answer.StatusCode}
	refusal.decode(body)
	if refusal.Code == "invalid_token" { // Google's answer for a grant that has ended
		return nil
	}
	return refusal
}
