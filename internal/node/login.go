package node

import (
	"context"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/oauth"
	"github.com/starling-mail/starling/internal/auth/saslsocket"
	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/network/cafile"
	"github.com/starling-mail/starling/internal/network/clientconn"
	"github.com/starling-mail/starling/internal/network/httpclient"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
	"github.com/starling-mail/starling/mailbox"
)

// saltKey returns the key for the salts of unknown users (auth.Options.SaltKey). The nodes of a
// cluster derive it from the key that they share. A node without a cluster needs it only for SCRAM,
// and stores it in its data directory.
func saltKey(c *config.Config) ([]byte, error) {
	if c.Cluster.Enabled {
		keys, err := clusterKeys(c)
		if err != nil {
			return nil, err
		}
		return hkdf.Key(sha256.New, keys[0][:], nil, "salts for unknown users", sha256.Size)
	}
	if c.Auth.PasswordHash != config.HashSCRAM {
		return nil, nil
	}
	path := filepath.Join(c.Server.DataDir, "scram.key")
	key, err := os.ReadFile(path)
	incomplete := err == nil && len(key) != sha256.Size // after a crash
	if incomplete || errors.Is(err, fs.ErrNotExist) {
		key = make([]byte, sha256.Size)
		rand.Read(key)
		err = atomicfile.Write(path, key, 0o600)
	}
	return key, err
}

// clientUser returns the function that finds the user of a client's certificate, or nil if users
// cannot log in with certificates.
func clientUser(c *config.Config, certs *clientconn.Certificates) func(tls.ConnectionState) (string, error) {
	if c.TLS.ClientCA == "" {
		return nil
	}
	return func(state tls.ConnectionState) (string, error) {
		cert, err := certs.Client(state)
		if cert == nil || err != nil {
			return "", err
		}
		name := auth.CertificateUser(cert, c.TLS.ClientUser)
		if name == "" {
			return "", fmt.Errorf("the certificate has no field %q (tls.client_user)", c.TLS.ClientUser)
		}
		return name, nil
	}
}

// tokenVerifier returns the verifier for OAuth 2.0 tokens, or nil if it is not configured.
func tokenVerifier(c *config.Config) (auth.Tokens, error) {
	o := &c.Auth.OAuth
	if !o.Enabled() {
		return nil, nil
	}
	roots, err := cafile.Watch(o.CAFile)
	if err != nil {
		return nil, fmt.Errorf("auth.oauth.ca_file: %w", err)
	}
	client := httpclient.New(httpclient.Options{
		Timeout:         o.Timeout,
		RenewedRoots:    roots,
		FollowRedirects: true,
		MaxIdleConns:    10,
	})
	return oauth.New(oauth.Options{
		KeepConnections: !o.EndAtExpiry,
		Client:          client,
		Issuer:          o.Issuer,
		Audience:        o.Audience,
		Clients:         o.Clients,
		Scopes:          o.Scopes,
		UserClaim:       o.UserClaim,
		UnverifiedEmail: o.UnverifiedEmail,
		Introspection:   o.Introspection,
		ClientID:        o.ClientID,
		ClientSecret:    o.ClientSecret,
		CacheLife:       o.CacheLife,
	}), nil
}

const (
	// usesAtOnce is the largest number of uses that are written at the same time. Further ones are
	// left out: the next login with the app password tries again.
	usesAtOnce = 16
	// recordTimeout is the time limit for writing one use, or one batch of last logins.
	recordTimeout = 10 * time.Second
)

// appPasswordUses records the last use of app passwords in the store. Logins do not wait for it.
type appPasswordUses struct {
	store   mailstore.Users
	log     zerolog.Logger
	writing errgroup.Group

	mu      sync.Mutex
	pending map[string]bool // the hashes of the app passwords whose use is being written
}

func newAppPasswordUses(store mailstore.Users, log zerolog.Logger) *appPasswordUses {
	w := &appPasswordUses{store: store, log: log, pending: make(map[string]bool)}
	w.writing.SetLimit(usesAtOnce)
	return w
}

// record begins to write a use, and returns immediately.
func (w *appPasswordUses) record(u mailbox.User, use mailbox.AppPasswordUse) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.pending[use.Hash] {
		return
	}
	started := w.writing.TryGo(func() error {
		w.write(u, use)
		return nil
	})
	if started {
		w.pending[use.Hash] = true
	}
}

func (w *appPasswordUses) write(u mailbox.User, use mailbox.AppPasswordUse) {
	ctx, cancel := context.WithTimeout(context.Background(), recordTimeout)
	defer cancel()
	err := w.store.UpdateUser(ctx, u.Account, mailbox.UserChange{UseAppPassword: &use})
	if err != nil {
		w.log.Warn().Err(err).Str("user", u.Name).Msg("the last use of an app password cannot be recorded")
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.pending, use.Hash)
}

// wait returns when all uses are written.
func (w *appPasswordUses) wait() {
	w.writing.Wait()
}

const (
	// recordLoginsEvery is how long logins wait to be recorded together. Several logins of a user in
	// this time cost one write.
	recordLoginsEvery = 2 * time.Second
	// loginsAtOnce is the largest number of logins in one transaction. Other writers wait for it, some
	// milliseconds at most.
	loginsAtOnce = 100
)

// lastLogins records the last login of each user in the store. Logins do not wait for it.
type lastLogins struct {
	store mailstore.Users
	log   zerolog.Logger

	mu      sync.Mutex
	waiting map[string]mailbox.LastLogin // by user name

	writing sync.Mutex // held by write, so that the write at shutdown waits for that of a timer
}

func newLastLogins(store mailstore.Users, log zerolog.Logger) *lastLogins {
	return &lastLogins{store: store, log: log, waiting: make(map[string]mailbox.LastLogin)}
}

// record notes a successful login. It leaves out users whom a backend has verified, and
// administrators who have logged in for the user.
func (l *lastLogins) record(login *auth.Login, remote netip.Addr, protocol string) {
	if login.Method == auth.ByBackend || login.Agent != nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.waiting) == 0 { // otherwise a write is scheduled or running
		time.AfterFunc(recordLoginsEvery, l.write)
	}
	l.waiting[login.Name] = mailbox.LastLogin{
		At:       time.Now().UTC().Truncate(time.Second),
		Protocol: protocol,
		Address:  remote.Unmap(),
	}
}

// write records all waiting logins.
func (l *lastLogins) write() {
	l.writing.Lock()
	defer l.writing.Unlock()
	for {
		batch := l.takeBatch()
		if len(batch) == 0 {
			return
		}
		ctx, cancel := context.WithTimeout(context.Background(), recordTimeout)
		err := l.store.RecordLogins(ctx, batch)
		cancel()
		if err != nil {
			l.log.Warn().Err(err).Int("users", len(batch)).Msg("the last logins of some users cannot be recorded")
		}
	}
}

// takeBatch removes up to loginsAtOnce waiting logins, and returns them.
func (l *lastLogins) takeBatch() map[string]mailbox.LastLogin {
	l.mu.Lock()
	defer l.mu.Unlock()
	batch := make(map[string]mailbox.LastLogin)
	for name, login := range l.waiting {
		if len(batch) == loginsAtOnce {
			break
		}
		batch[name] = login
		delete(l.waiting, name)
	}
	return batch
}

// A recordedAuth is an Authenticator that records the logins by IMAP.
type recordedAuth struct {
	*auth.Authenticator
	logins *lastLogins
}

func (a recordedAuth) Authenticate(ctx context.Context, remote netip.Addr, c auth.Credentials) (auth.Login, error) {
	login, err := a.Authenticator.Authenticate(ctx, remote, c)
	if err == nil {
		a.logins.record(&login, remote, auth.ProtocolIMAP)
	}
	return login, err
}

// newSASL returns the server that verifies logins for mail servers.
func (n *Node) newSASL(c *config.Config) *saslsocket.Server {
	return saslsocket.New(saslsocket.Options{
		Auth:           verifyOnly{n.auth, n},
		Log:            n.log,
		MaxConnections: c.SASL.MaxConnections,
		MaxLogins:      c.SASL.MaxLogins,
		Stages:         &n.frontends.Stages,
		Timeout:        c.SASL.Timeout,
		Trusted:        c.SASL.Trusted,
	})
}

// verifyOnly is an Authenticator for logins that only check a password: no connection to the user's
// mail follows.
type verifyOnly struct {
	*auth.Authenticator
	node *Node
}

// Authenticate verifies and records a login for sending mail.
func (v verifyOnly) Authenticate(ctx context.Context, remote netip.Addr, c auth.Credentials) (auth.Login, error) {
	c.Protocol = auth.ProtocolSMTP
	attempt := clientstage.Attempt{Protocol: clientstage.SASL, Stage: clientstage.Login, Address: remote, User: c.User, Password: c.Password}
	pending := v.node.frontends.Stages.Begin(attempt)
	defer pending.Cancel() // in case of a panic
	login, err := v.AuthenticateWith(ctx, remote, c, v.node.proxy.Check)
	result := passthrough.LoginResult(err, c)
	result.User = login.Name
	pending.End(result)
	if err == nil {
		v.node.lastLogins.record(&login, remote, c.Protocol)
	}
	return login, err
}
