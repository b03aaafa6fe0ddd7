package grant

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"reflect"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// Options configure a Service. All names of users are normalised.
type Options struct {
	Entries mailstore.Entries     // nil without a store; then no backend has login = "oauth"
	Config  func() *config.Config // the configuration in effect
	// UpstreamOf returns the backend of a user, or nil.
	UpstreamOf func(user string) *config.Upstream
	// TryToken returns an error unless the token of delegate gives access to the mailbox of user.
	TryToken func(ctx context.Context, u *config.Upstream, user, delegate string, token imapclient.Token) error
	Log      zerolog.Logger
}

// A Service keeps grants and refreshes their tokens. Any goroutine may call its methods.
type Service struct {
	o Options

	open       context.Context // ends when Close begins
	stop       context.CancelFunc
	finishing  context.Context // ends when Close no longer waits for the provider
	abort      context.CancelFunc
	background sync.WaitGroup
	rescan     chan struct{}
	creating   sync.Mutex // held while the key file may be created

	mu           sync.Mutex
	providers    map[string]*provider // by backend
	flights      map[subject]*flight
	applications map[subject]tokenState
	inUse        map[string]use // by user
	refusals     map[login]*Failure
	replacements map[subject]replacement
	accepted     map[login]time.Time // the last success; kept for serverPause
	scanned      map[string]Status   // the grants at the last scan, by user; replaced as a whole
}

// New returns a Service, which must be closed.
func New(o Options) *Service {
	s := &Service{
		o:            o,
		rescan:       make(chan struct{}, 1),
		providers:    make(map[string]*provider),
		flights:      make(map[subject]*flight),
		applications: make(map[subject]tokenState),
		inUse:        make(map[string]use),
		refusals:     make(map[login]*Failure),
		replacements: make(map[subject]replacement),
		accepted:     make(map[login]time.Time),
	}
	s.open, s.stop = context.WithCancel(context.Background())
	s.finishing, s.abort = context.WithCancel(context.Background())
	return s
}

// closeGrace is how long Close waits for refreshes in progress.
const closeGrace = 10 * time.Second

// Close waits for the refreshes in progress, since their new refresh tokens would be lost. The store
// must still be open.
func (s *Service) Close() {
	s.mu.Lock()
	s.stop() // no refresh begins after this
	s.mu.Unlock()
	timer := time.AfterFunc(closeGrace, s.abort)
	s.background.Wait()
	timer.Stop()
	s.abort()
}

// Serves reports whether a user belongs to a backend with login = "oauth". s may be nil.
func (s *Service) Serves(user string) bool { return s != nil && s.upstreamOf(user) != nil }

// upstreamOf returns the user's backend if it has login = "oauth", and otherwise nil.
func (s *Service) upstreamOf(user string) *config.Upstream {
	u := s.o.UpstreamOf(user)
	if u == nil || u.Login != config.LoginOAuth {
		return nil
	}
	return u
}

// providerOf returns the provider for the present settings of a backend.
func (s *Service) providerOf(u *config.Upstream) (*provider, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.providers[u.Name]
	if old != nil && reflect.DeepEqual(old.settings, u.OAuth) {
		return old, nil
	}
	p, err := newProvider(u.OAuth)
	if err != nil {
		return nil, err
	}
	s.providers[u.Name] = p
	return p, nil
}

// keys reads the key file. It does so for each use, so that a corrected file needs no reload.
func (s *Service) keys() (keyring, error) {
	keys, err := readKeys(s.o.Config().Proxy.OAuthKeyFile)
	if err != nil {
		return nil, fmt.Errorf("proxy.oauth_key_file: %w", err)
	}
	return keys, nil
}

// newKeyCommand returns the command that creates a key file.
func newKeyCommand(path string) string {
	return fmt.Sprintf("(umask 077; imapd cluster keys new > %s) as the server's user", display.ShellWord(path))
}

// Check returns the faults of the files that backends with login = "oauth" need.
func Check(c *config.Config) error {
	var faults []error
	needsKey := false
	for i := range c.Upstreams {
		u := &c.Upstreams[i]
		if u.Login != config.LoginOAuth {
			continue
		}
		needsKey = needsKey || !u.OAuth.Application
		_, err := newProvider(u.OAuth)
		if err == nil && u.OAuth.ServiceAccountFile != "" {
			_, err = readServiceAccount(u.OAuth.ServiceAccountFile)
		}
		if err != nil {
			faults = append(faults, fmt.Errorf("upstream[%d].oauth.%w", i, err))
		}
	}
	if needsKey {
		faults = append(faults, checkKeyFile(c))
	}
	return errors.Join(faults...)
}

func checkKeyFile(c *config.Config) error {
	path := c.Proxy.OAuthKeyFile
	_, err := readKeys(path)
	missing := errors.Is(err, fs.ErrNotExist)
	switch {
	case err == nil, missing && c.Store.Kind == config.StoreSQLite: // the first sign-in creates it
		return nil
	case missing:
		return fmt.Errorf("proxy.oauth_key_file: %s does not exist, and all nodes need the same one: "+
			"copy it from another node, or create the first one with %s",
			path, newKeyCommand(path))
	}
	return fmt.Errorf("proxy.oauth_key_file: %w", err)
}

// refuse returns the error for an administrator's request.
func refuse(kind mailbox.Kind, format string, args ...any) error {
	return &mailbox.Error{Kind: kind, Op: "OAuth grant", Text: fmt.Sprintf(format, args...)}
}
