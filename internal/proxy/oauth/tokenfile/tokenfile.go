// Package tokenfile reads token files, and gets OAuth 2.0 tokens for logins to other IMAP servers.
package tokenfile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/emersion/go-imap/v2"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"
	"golang.org/x/oauth2/jwt"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/base/lazy"
	"github.com/starling-mail/starling/internal/base/textfile"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/oauth/oauthprovider"
)

// requestTimeout limits one request to the provider.
const requestTimeout = 30 * time.Second

// A File has an access token, or the credentials to get them. Tokens usually expire after an hour,
// so each login asks for the current one. Any goroutine may call Token and Login.
type File struct {
	path        string
	piped       string       // see refresher
	credentials *credentials // nil: the file has an access token
	stateDir    string       // see SaveIn
	warn        func(string) // see OnWarning
	client      *http.Client // for requests to the provider

	mu        sync.Mutex
	sources   map[string]*source // by user; "" if all users have the same tokens
	throttled error              // the provider's request to wait until retryAt
	retryAt   time.Time
}

// A source keeps an access token until it expires. File.mu guards cached and forgotten.
type source struct {
	fresh     oauth2.TokenSource // asks the provider at each call
	cached    oauth2.TokenSource
	forgotten time.Time
}

// Open reads a file, which may be a pipe. Its errors name the path.
func Open(path string) (*File, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, err
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	f := &File{path: path, warn: func(string) {}, client: newHTTPClient(), sources: map[string]*source{}}
	if !info.Mode().IsRegular() {
		f.piped = text
	}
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

// OnWarning names a function that learns when a renewed refresh token is not saved in the file. It
// gets each text once. Call it before Token.
func (f *File) OnWarning(warn func(string)) {
	var told sync.Map
	f.warn = func(text string) {
		kind, _, _ := strings.Cut(text, " (") // the cause may name a temporary file
		if _, repeated := told.LoadOrStore(kind, true); !repeated {
			warn(text)
		}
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
var tokenForm = lazy.Regexp("^[^[:^graph:]\"`{]+$")

// parseToken returns the first line that is not empty. Other text may be secret, and goes to no
// server.
func parseToken(text string) (string, error) {
	line, _, _ := strings.Cut(strings.TrimSpace(text), "\n")
	token := strings.TrimSpace(line)
	switch {
	case token == "":
		return "", errors.New("the file is empty")
	case !tokenForm().MatchString(token):
		return "", errors.New("the first line is not a token: write the token alone, without spaces or quotes")
	}
	return token, nil
}

// Token returns a valid access token for the user. A temporary failure is a *imapclient.NetworkError.
func (f *File) Token(ctx context.Context, user string) (string, error) {
	if f.credentials == nil && f.piped != "" {
		return parseToken(f.piped)
	}
	if f.credentials == nil {
		return ReadToken(f.path)
	}
	t, err := f.source(ctx, user).Token()
	if err == nil {
		return t.AccessToken, nil
	}
	err = fmt.Errorf("no token from %s: %w", f.credentials.TokenURL, err)
	if !permanent(err) {
		return "", &imapclient.NetworkError{Op: "token", Err: err} // the caller tries again
	}
	remedy := oauthprovider.Remedy(err)
	refusal, refused := errors.AsType[*oauthprovider.Error](err)
	fromSignIn := f.credentials.User != ""
	if refused && refusal.Code == "invalid_grant" && fromSignIn {
		const signIn = ` Run "imapd oauth login %s --token-file %s" with the flags of the first sign-in.`
		remedy += fmt.Sprintf(signIn, display.ShellWord(f.credentials.User), display.ShellWord(f.path))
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

// forgetPause is the least time between two tokens that replace refused ones. A server that refuses
// all tokens must not make the provider throttle the grant.
const forgetPause = time.Minute

// Forget drops the user's access token, which a server has refused before its expiry, unless the
// token has just replaced another one. It reports whether the file has changing tokens.
func (f *File) Forget(user string) bool {
	if f.credentials == nil {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	s := f.sources[f.sourceKey(user)]
	if s != nil && time.Since(s.forgotten) >= forgetPause {
		s.cached = oauth2.ReuseTokenSource(nil, s.fresh)
		s.forgotten = time.Now()
	}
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
	return ok && answer.Status < http.StatusInternalServerError && !answer.Throttled()
}

// source returns the source of the user's tokens, which keeps each token until it expires.
func (f *File) source(ctx context.Context, user string) oauth2.TokenSource {
	user = f.sourceKey(user)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.sources[user] == nil {
		// The source outlives the login, so it must not end with its context.
		ctx = context.WithValue(context.WithoutCancel(ctx), oauth2.HTTPClient, f.client)
		fresh := f.unlessThrottled(f.requester(ctx, user))
		f.sources[user] = &source{fresh: fresh, cached: oauth2.ReuseTokenSource(nil, fresh)}
	}
	return f.sources[user].cached
}

// A requestFunc asks the provider for a token. It implements oauth2.TokenSource.
type requestFunc func() (*oauth2.Token, error)

func (request requestFunc) Token() (*oauth2.Token, error) { return request() }

// unlessThrottled repeats the provider's refusal for as long as it has asked to be left alone.
func (f *File) unlessThrottled(request requestFunc) requestFunc {
	return func() (*oauth2.Token, error) {
		f.mu.Lock()
		throttled, retryAt := f.throttled, f.retryAt
		f.mu.Unlock()
		if time.Now().Before(retryAt) {
			return nil, throttled
		}
		token, err := request()
		err = oauthprovider.Explain(err)
		refusal, refused := errors.AsType[*oauthprovider.Error](err)
		if refused && refusal.Throttled() {
			f.mu.Lock()
			f.throttled, f.retryAt = err, time.Now().Add(refusal.Pause())
			f.mu.Unlock()
		}
		return token, err
	}
}

// requester returns the request that suits the file's credentials.
func (f *File) requester(ctx context.Context, user string) requestFunc {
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
		return func() (*oauth2.Token, error) { return config.TokenSource(ctx).Token() }
	case c.RefreshToken != "":
		r := &refresher{ctx: ctx, client: f.client, path: f.path, piped: f.piped, stateDir: f.stateDir, warn: f.warn}
		return r.Token
	}
	config := &clientcredentials.Config{
		ClientID:     c.ClientID,
		ClientSecret: c.ClientSecret,
		TokenURL:     c.TokenURL,
		Scopes:       strings.Fields(c.Scope),
	}
	return func() (*oauth2.Token, error) { return config.Token(ctx) }
}

// Login returns the function with which imapimport.Account gets the user's credentials.
func (f *File) Login(user string) func(context.Context, imap.CapSet) (imapclient.Auth, error) {
	return func(ctx context.Context, caps imap.CapSet) (imapclient.Auth, error) {
		token, err := f.Token(ctx, user)
		return Auth(caps, user, token), err
	}
}

// Auth returns the login with a token at a server with these capabilities. Microsoft knows only
// XOAUTH2.
func Auth(caps imap.CapSet, user, token string) imapclient.Auth {
	if caps.Has("AUTH=OAUTHBEARER") && !caps.Has("AUTH=XOAUTH2") {
		return imapclient.OAuthBearer(user, "", 0, token)
	}
	return imapclient.XOAuth2(user, token)
}
