package grant

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

const ada = "ada@example.org"

// A world is a store and a provider that several nodes share. Its time is fake.
type world struct {
	t      *testing.T
	config *config.Config

	mu        sync.Mutex
	entries   map[mailbox.AccountID][]byte
	storeDown bool
	listeners []*Service
	log       bytes.Buffer

	// The provider accepts each refresh token once, and revokes the grant at a second use.
	current    int           // the number of the valid refresh token; 0: revoked
	issued     int           // access tokens
	requests   []url.Values  // all, with their paths
	delay      time.Duration // before each answer
	down       bool
	refusal    string // "status body": the answer to all requests
	retryAfter string // the header of a refusal
	onAnswer   func()
}

// simulate runs f in a world with a preset for Microsoft, whose requests never leave the process.
func simulate(t *testing.T, f func(t *testing.T, w *world)) {
	c, err := config.Parse("", []byte(`
[[upstream]]
name = "cloud"
address = "127.0.0.1"
users = ["*@example.org"]
login = "oauth"
oauth = { provider = "microsoft", issuer = "http://127.0.0.1:1", client_id = "id", client_secret = "client-secret" }
`))
	must(t, err)
	c.Proxy.OAuthKeyFile = filepath.Join(t.TempDir(), "oauth.key")
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, config: c, entries: map[mailbox.AccountID][]byte{}}
		f(t, w)
		w.set(func() {
			for _, secret := range []string{"refresh-", "access-", "client-secret"} {
				if strings.Contains(w.log.String(), secret) {
					t.Errorf("the log has %q:\n%s", secret, &w.log)
				}
			}
		})
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (w *world) set(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
}

func (w *world) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.log.Write(line)
}

// node returns a Service with the present settings of the backend.
func (w *world) node() *Service {
	s := New(Options{
		Entries: w,
		Config:  func() *config.Config { return w.config },
		UpstreamOf: func(user string) *config.Upstream {
			if i := w.config.Upstream(user); i >= 0 {
				return &w.config.Upstreams[i]
			}
			return nil
		},
		TryToken: func(_ context.Context, _ *config.Upstream, user, _ string, _ imapclient.Token) error {
			if user == "private@example.org" {
				return errors.New("User is authenticated but not connected.")
			}
			return nil
		},
		Log: zerolog.New(w),
	})
	s.providers["cloud"] = &provider{settings: w.config.Upstreams[0].OAuth, client: &http.Client{Transport: w}}
	w.set(func() { w.listeners = append(w.listeners, s) })
	w.t.Cleanup(s.Close)
	return s
}

// signIn gives ada a new grant without an access token.
func (w *world) signIn(s *Service) {
	w.t.Helper()
	w.set(func() { w.current = 1 })
	must(w.t, s.Put(w.t.Context(), ada, SignIn{RefreshToken: "refresh-1", Scope: "imap offline_access"}))
}

// token returns a user's access token, or the state of the failure.
func (w *world) token(s *Service, user string) string {
	token, err := s.Source(user, "imap").Token(w.t.Context())
	if f, ok := errors.AsType[*Failure](err); ok {
		return string(f.State)
	}
	if err != nil {
		return mailbox.KindOf(err).String()
	}
	return token.Value
}

func (w *world) expect(s *Service, user string, want State) {
	w.t.Helper()
	if got := w.token(s, user); got != string(want) {
		w.t.Fatalf("%s gets %q, want %q", user, got, want)
	}
}

func (w *world) asked() (n int) {
	w.set(func() { n = len(w.requests) })
	return n
}

func (w *world) writeKeys(lines ...string) {
	must(w.t, os.WriteFile(w.config.Proxy.OAuthKeyFile, []byte(strings.Join(lines, "\n")), 0o600))
}

// RoundTrip is the provider.
func (w *world) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := r.ParseForm(); err != nil {
		return nil, err
	}
	r.PostForm.Set("path", r.URL.Path)
	w.mu.Lock()
	if w.down {
		w.mu.Unlock()
		return nil, errors.New("connection refused")
	}
	w.requests = append(w.requests, r.PostForm)
	status, body := w.answer(r.PostForm)
	delay, onAnswer, retryAfter := w.delay, w.onAnswer, w.retryAfter
	w.mu.Unlock()
	select {
	case <-time.After(delay):
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
	if onAnswer != nil {
		onAnswer()
	}
	answer := httptest.NewRecorder()
	answer.Header().Set("Content-Type", "application/json")
	answer.Header().Set("Retry-After", retryAfter)
	answer.WriteHeader(status)
	answer.WriteString(body)
	return answer.Result(), nil
}

func (w *world) answer(form url.Values) (status int, body string) {
	if w.refusal != "" {
		fmt.Sscan(w.refusal, &status)
		return status, w.refusal[len("400 "):]
	}
	if form.Get("grant_type") != "refresh_token" {
		w.issued++
		return http.StatusOK, fmt.Sprintf(`{"access_token":"access-%d","expires_in":3600}`, w.issued)
	}
	if form.Get("refresh_token") != fmt.Sprint("refresh-", w.current) {
		w.current = 0
		return http.StatusBadRequest, fmt.Sprintf(`{"error":"invalid_grant","error_description":"%s is invalid"}`, form.Get("refresh_token"))
	}
	w.current++
	w.issued++
	return http.StatusOK, fmt.Sprintf(`{"access_token":"access-%d","refresh_token":"refresh-%d","expires_in":3600}`, w.issued, w.current)
}

var errStore = &mailbox.Error{Kind: mailbox.Unavailable, Op: "store"}

func (w *world) EntriesOf(_ context.Context, _ string, account mailbox.AccountID) ([]mailstore.Entry, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.storeDown:
		return nil, errStore
	case w.entries[account] == nil:
		return nil, nil
	}
	return []mailstore.Entry{{Account: account, Value: w.entries[account]}}, nil
}

func (w *world) EachEntry(context.Context, string) iter.Seq2[mailstore.Entry, error] {
	return func(yield func(mailstore.Entry, error) bool) {
		w.mu.Lock()
		values, down := maps.Clone(w.entries), w.storeDown
		w.mu.Unlock()
		if down {
			yield(mailstore.Entry{}, errStore)
			return
		}
		for account, value := range values {
			if !yield(mailstore.Entry{Account: account, Value: value}, nil) {
				return
			}
		}
	}
}

func (w *world) ChangeEntry(_ context.Context, _ string, account mailbox.AccountID, _ string, change mailstore.EntryChange) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.storeDown {
		return errStore
	}
	value, events, err := change(w.entries[account])
	if err != nil {
		return err
	}
	w.entries[account] = value
	if len(value) == 0 {
		delete(w.entries, account)
	}
	for _, s := range w.listeners {
		s.OnEvents(events)
	}
	return nil
}
