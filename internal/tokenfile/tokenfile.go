// Package tokenfile gets OAuth 2.0 tokens for logins to other IMAP servers.
package tokenfile

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/emersion/go-imap/v2"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"
	"golang.org/x/oauth2/jwt"

	"github.com/starling-mail/starling/internal/textfile"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// A File has OAuth 2.0 tokens, or the credentials to get them. Tokens
// usually expire after an hour, so each login asks for the present one.
type File struct {
	path string
	keys tokenKeys // empty: the first line of the file is a token

	mu      sync.Mutex
	sources map[string]oauth2.TokenSource // by user; "" if all users have the same tokens
}

// tokenKeys are credentials to get tokens. Files for Google have some of the fields too.
type tokenKeys struct {
	Type         string `json:"type"`
	TokenURL     string `json:"token_url"`
	TokenURI     string `json:"token_uri"` // Google's name of token_url
	ClientID     string `json:"client_id"`
	ClientSecret string `json:"client_secret"`
	RefreshToken string `json:"refresh_token"`
	Scope        string `json:"scope"`

	// A service account of Google, which gets tokens for all users of a domain.
	ClientEmail  string `json:"client_email"`
	PrivateKey   string `json:"private_key"`
	PrivateKeyID string `json:"private_key_id"`
}

const (
	googleTokens = "https://oauth2.googleapis.com/token"
	googleMail   = "https://mail.google.com/" // the scope for IMAP
)

// Open reads a file. Its errors name the path.
func Open(path string) (*File, error) {
	f := &File{path: path, sources: map[string]oauth2.TokenSource{}}
	text, err := textfile.Read(path)
	if err != nil {
		return nil, err
	}
	if !strings.HasPrefix(strings.TrimSpace(text), "{") {
		_, err := f.line()
		return f, err
	}
	k := &f.keys
	err = json.Unmarshal([]byte(text), k)
	k.TokenURL = cmp.Or(k.TokenURL, k.TokenURI)
	if k.TokenURL == "" && k.Type != "" { // as in all files of Google with a type
		k.TokenURL = googleTokens
	}
	switch {
	case err != nil:
	case k.TokenURL == "":
		err = errors.New(`"token_url" is missing`)
	case k.Type == "service_account" && (k.ClientEmail == "" || k.PrivateKey == ""):
		err = errors.New(`"client_email" or "private_key" is missing`)
	case k.Type == "service_account":
	case k.ClientID == "":
		err = errors.New(`"client_id" is missing`)
	case k.ClientSecret == "" && k.RefreshToken == "":
		err = errors.New(`"client_secret" or "refresh_token" is missing`)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return f, nil
}

// line returns the token in the first line of the file. Other text may be secret, and goes to no server.
func (f *File) line() (string, error) {
	text, err := textfile.Read(f.path)
	token, _, _ := strings.Cut(text, "\n")
	if token = strings.TrimSpace(token); err == nil && !tokenForm.MatchString(token) {
		return "", fmt.Errorf("%s: the first line is empty, or neither a token nor the start of a JSON object", f.path)
	}
	return token, err
}

var tokenForm = regexp.MustCompile("^[^[:^graph:]\"`{]+$")

// Token returns a valid token for the user. A temporary failure is a *conn.NetworkError.
func (f *File) Token(ctx context.Context, user string) (string, error) {
	if f.keys.TokenURL == "" {
		return f.line()
	}
	t, err := f.source(ctx, user).Token()
	if err == nil {
		return t.AccessToken, nil
	}
	err = fmt.Errorf("no token from %s: %w", f.keys.TokenURL, err)
	if e, ok := errors.AsType[*oauth2.RetrieveError](err); ok && e.Response.StatusCode < 500 && e.Response.StatusCode != http.StatusTooManyRequests {
		return "", err
	}
	return "", &conn.NetworkError{Op: "token", Err: err} // the caller tries again
}

// source returns the source of the user's tokens, which keeps each token until it expires.
func (f *File) source(ctx context.Context, user string) oauth2.TokenSource {
	k := f.keys
	if k.Type != "service_account" {
		user = ""
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if s := f.sources[user]; s != nil {
		return s
	}
	// The source outlives the login, so it must not end with its context.
	ctx = context.WithValue(context.WithoutCancel(ctx), oauth2.HTTPClient, &http.Client{Timeout: 30 * time.Second})
	scopes := strings.Fields(k.Scope)
	var s oauth2.TokenSource
	switch {
	case k.Type == "service_account":
		scopes = strings.Fields(cmp.Or(strings.TrimSpace(k.Scope), googleMail))
		c := jwt.Config{Email: k.ClientEmail, PrivateKey: []byte(k.PrivateKey), PrivateKeyID: k.PrivateKeyID, Subject: user, Scopes: scopes, TokenURL: k.TokenURL}
		s = c.TokenSource(ctx)
	case k.RefreshToken != "":
		c := oauth2.Config{ClientID: k.ClientID, ClientSecret: k.ClientSecret, Endpoint: oauth2.Endpoint{TokenURL: k.TokenURL}, Scopes: scopes}
		s = c.TokenSource(ctx, &oauth2.Token{RefreshToken: k.RefreshToken})
	default:
		c := clientcredentials.Config{ClientID: k.ClientID, ClientSecret: k.ClientSecret, TokenURL: k.TokenURL, Scopes: scopes}
		s = c.TokenSource(ctx)
	}
	f.sources[user] = s
	return s
}

// Login returns the function with which remote.Account gets the user's credentials. Microsoft knows
// only XOAUTH2.
func (f *File) Login(user string) func(context.Context, imap.CapSet) (conn.Auth, error) {
	return func(ctx context.Context, caps imap.CapSet) (conn.Auth, error) {
		token, err := f.Token(ctx, user)
		if caps.Has("AUTH=OAUTHBEARER") && !caps.Has("AUTH=XOAUTH2") {
			return conn.OAuthBearer(user, "", 0, token), err
		}
		return conn.XOAuth2(user, token), err
	}
}
