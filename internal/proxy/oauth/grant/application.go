package grant

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/jwt"

	"github.com/starling-mail/starling/internal/base/textfile"
	"github.com/starling-mail/starling/internal/config"
)

// applicationClient identifies an application's tokens. After a reload has changed the settings,
// neither the earlier tokens nor their failures count.
func applicationClient(u *config.Upstream) string {
	return fmt.Sprintf("%s %q", u.Name, fmt.Sprint(u.OAuth))
}

// loadApplication is load for an application's own credentials.
func (s *Service) loadApplication(u *config.Upstream, user string) tokenState {
	owner := subject{client: applicationClient(u)}
	if u.OAuth.ServiceAccountFile != "" { // Google's tokens open one mailbox each
		owner.user = user
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.applications[owner]
	t.subject = owner
	t.refresh = func() error { return s.refreshApplication(u, owner) }
	return t
}

// refreshApplication gets a new token for an application. All nodes may do so at the same time.
func (s *Service) refreshApplication(u *config.Upstream, owner subject) error {
	p, err := s.providerOf(u)
	if err != nil {
		return err
	}
	answer, err := p.applicationToken(s.open, owner.user)
	now := time.Now().UTC()

	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.applications[owner]
	previous := t.failure
	if err == nil {
		t = tokenState{value: answer.AccessToken, issued: now, expiry: expiryOf(answer, now)}
	} else {
		t.failure = failureOf(err, u.OAuth.ClientSecret)
		if t.failure.State.NeedsSignIn() { // nobody signs in: the key is wrong, or the user is unknown
			t.failure.State, t.failure.Hint = ClientRefused, ""
		}
		t.failure.follow(previous, now)
	}
	s.applications[owner] = t
	s.logChange(u, owner.user, previous, t.failure)
	return nil
}

// applicationToken asks for a token by the client's secret, or by a service account for one user.
func (p *provider) applicationToken(ctx context.Context, user string) (*oauth2.Token, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	endpoints, err := p.resolve(ctx)
	if err != nil {
		return nil, err
	}
	if p.settings.ServiceAccountFile == "" {
		request := p.request(endpoints)
		request.Scopes = endpoints.AppScopes
		return p.exchange(ctx, request)
	}
	request, err := readServiceAccount(p.settings.ServiceAccountFile)
	if err != nil {
		return nil, err
	}
	request.Subject, request.Scopes, request.TokenURL = user, endpoints.AppScopes, endpoints.TokenURL
	client := *p.client
	client.Timeout = requestTimeout // package jwt does not end its request with ctx
	return request.TokenSource(context.WithValue(ctx, oauth2.HTTPClient, &client)).Token()
}

// readServiceAccount reads the key of a service account as Google's console writes it (RFC 7523).
func readServiceAccount(path string) (*jwt.Config, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, fmt.Errorf("service_account_file: %w", err)
	}
	var account struct {
		Email string `json:"client_email"`
		Key   string `json:"private_key"`
		KeyID string `json:"private_key_id"`
	}
	err = json.Unmarshal([]byte(text), &account)
	if err != nil || account.Email == "" || account.Key == "" {
		return nil, fmt.Errorf("service_account_file: %s is not the JSON key of a service account, with client_email and private_key", path)
	}
	return &jwt.Config{Email: account.Email, PrivateKey: []byte(account.Key), PrivateKeyID: account.KeyID}, nil
}
