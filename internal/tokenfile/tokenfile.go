// Package tokenfile reads token files, and gets OAuth 2.0 tokens for logins to other IMAP servers.
package tokenfile

import (
	"cmp"
	"context"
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

	"github.com/starling-mail/starling/internal/oauthprovider"
	"github.com/starling-mail/starling/internal/textfile"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// requestTimeout limits one request to the provider.
const requestTimeout = 30 * time.Second

// A File has an access token, or the credentials to get them. Tokens usually expire after an hour,
// so each login asks for the current one. Any goroutine may call Token and Login.
type File struct {
	path        string
	credentials *credentials // nil: the file has an access token
	stateDir    string       // see SaveIn
	elsewhere   func(string) // see OnSavedElsewhere; may be nil
	client      *http.Client // for requests to the provider

	mu      sync.Mutex
	sources map[string]oauth2.TokenSource // by user; "" if all users have the same tokens
}

// Open reads a file. Its errors name the path.
func Open(path string) (*File, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, err
	}
	f := &File{path: path, client: newHTTPClient(), sources: map[string]oauth2.TokenSource{}}
	if strings.HasPrefix(strings.TrimSpace(text), "{") {
		f.credentials, err = parseCredentials(text)
	} else {
		_, err = parseToken(text)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return f, nil
}

func newHTTPClient() *http.Client {
	client := oauthprovider.NewClient(nil)
	client.Timeout = requestTimeout
	return client
}

// SaveIn names the directory for renewed refresh tokens if the file is read-only. The default is
// imapd in the user's state directory. Call it before Token.
func (f *File) SaveIn(dir string) { f.stateDir = dir }

// OnSavedElsewhere names a function that gets a warning, once, when a renewed refresh token is not
// saved in the file. Call it before Token.
func (f *File) OnSavedElsewhere(warn func(string)) {
	var once sync.Once
	f.elsewhere = func(path string) {
		once.Do(func() {
			warn(fmt.Sprintf("%s cannot be replaced, so its current refresh token is in %s. "+
				"Using the file as another user or with another state directory may end the grant.", f.path, path))
		})
	}
}

// ExplainRefusal returns the error for a server that refuses the file's tokens for a user.
func (f *File) ExplainRefusal(user string) error {
	refusal := fmt.Sprintf("the server refuses the token of %s for %s", f.path, user)
	if f.credentials != nil && f.credentials.User != "" && !strings.EqualFold(f.credentials.User, user) {
		return fmt.Errorf("%s: the file is from a sign-in for %s", refusal, f.credentials.User)
	}
	return errors.New(refusal)
}

// ReadToken returns the token in a file that has no credentials. Its errors name the path.
func ReadToken(path string) (string, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return "", err
	}
	token, err := parseToken(text)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return token, nil
}

// tokenForm matches visible ASCII characters, except those that show JSON or a Markdown code fence.
var tokenForm = regexp.MustCompile("^[^[:^graph:]\"`{]+$")

// parseToken returns the first line that is not empty. Other text may be secret, and goes to no
// server.
func parseToken(text string) (string, error) {
	line, _, _ := strings.Cut(strings.TrimSpace(text), "\n")
	token := strings.TrimSpace(line)
	switch {
	case token == "":
		return "", errors.New("the file is empty")
	case !tokenForm.MatchString(token):
		return "", errors.New("the first line is not a token: write the token alone, without spaces or quotes")
	}
	return token, nil
}

// Token returns a valid access token for the user. A temporary failure is a *conn.NetworkError.
func (f *File) Token(ctx context.Context, user string) (string, error) {
	if f.credentials == nil {
		return ReadToken(f.path)
	}
	t, err := f.source(ctx, user).Token()
	if err == nil {
		return t.AccessToken, nil
	}
	err = fmt.Errorf("no token from %s: %w", f.credentials.TokenURL, oauthprovider.Explain(err))
	if !permanent(err) {
		return "", &conn.NetworkError{Op: "token", Err: err} // the caller tries again
	}
	remedy := oauthprovider.Remedy(err)
	refusal, refused := errors.AsType[*oauthprovider.Error](err)
	fromSignIn := f.credentials.User != ""
	if refused && refusal.Code == "invalid_grant" && fromSignIn {
		const signIn = ` Run "imapd oauth login %s --token-file %s" with the flags of the first sign-in.`
		remedy += fmt.Sprintf(signIn, f.credentials.User, f.path)
	}
	redirected := refused && refusal.Status >= http.StatusMultipleChoices && refusal.Status < http.StatusBadRequest
	if redirected {
		remedy = `Secrets follow no redirect: give the provider's final URL as "token_url".`
	}
	if remedy != "" {
		return "", fmt.Errorf("%w (%s)", err, remedy)
	}
	return "", err
}

// Forget drops the user's access token, which a server has refused before its expiry. It reports
// whether the next call of Token asks the provider for another one.
func (f *File) Forget(user string) bool {
	if f.credentials == nil {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.sources, f.sourceKey(user))
	return true
}

// sourceKey returns the key of the user's tokens in File.sources.
func (f *File) sourceKey(user string) string {
	if f.credentials.Type != serviceAccount {
		return ""
	}
	return user
}

// permanent reports whether another attempt would fail too, until the operator acts.
func permanent(err error) bool {
	answer, ok := errors.AsType[*oauthprovider.Error](err)
	if !ok {
		return errors.Is(err, errNotSaved)
	}
	return answer.Status < http.StatusInternalServerError && answer.Status != http.StatusTooManyRequests
}

// source returns the source of the user's tokens, which keeps each token until it expires.
func (f *File) source(ctx context.Context, user string) oauth2.TokenSource {
	user = f.sourceKey(user)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.sources[user] == nil {
		f.sources[user] = f.newSource(ctx, user)
	}
	return f.sources[user]
}

func (f *File) newSource(ctx context.Context, user string) oauth2.TokenSource {
	// The source outlives the login, so it must not end with its context.
	ctx = context.WithValue(context.WithoutCancel(ctx), oauth2.HTTPClient, f.client)
	c := f.credentials
	switch {
	case c.Type == serviceAccount:
		config := jwt.Config{
			Email:        c.ClientEmail,
			PrivateKey:   []byte(c.PrivateKey),
			PrivateKeyID: c.PrivateKeyID,
			Subject:      user,
			Scopes:       strings.Fields(cmp.Or(strings.TrimSpace(c.Scope), googleMailScope)),
			TokenURL:     c.TokenURL,
		}
		return config.TokenSource(ctx)
	case c.RefreshToken != "":
		r := &refresher{ctx: ctx, client: f.client, path: f.path, stateDir: f.stateDir, elsewhere: f.elsewhere}
		return oauth2.ReuseTokenSource(nil, r)
	}
	config := clientcredentials.Config{
		ClientID:     c.ClientID,
		ClientSecret: c.ClientSecret,
		TokenURL:     c.TokenURL,
		Scopes:       strings.Fields(c.Scope),
	}
	return config.TokenSource(ctx)
}

// Login returns the function with which remote.Account gets the user's credentials.
func (f *File) Login(user string) func(context.Context, imap.CapSet) (conn.Auth, error) {
	return func(ctx context.Context, caps imap.CapSet) (conn.Auth, error) {
		token, err := f.Token(ctx, user)
		return Auth(caps, user, token), err
	}
}

// Auth returns the login with a token at a server with these capabilities. Microsoft knows only
// XOAUTH2.
func Auth(caps imap.CapSet, user, token string) conn.Auth {
	if caps.Has("AUTH=OAUTHBEARER") && !caps.Has("AUTH=XOAUTH2") {
		return conn.OAuthBearer(user, "", 0, token)
	}
	return conn.XOAuth2(user, token)
}
