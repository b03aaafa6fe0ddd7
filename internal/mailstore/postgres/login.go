package postgres

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/starling-mail/starling/internal/base/secret"
	"github.com/starling-mail/starling/internal/format/pgdsn"
)

// A Login has the user, the password and the CAs for new connections. It can change while a store
// is open, or waits for its database. pgx itself reads the client certificate for each connection.
type Login struct {
	value   *secret.Value[credentials]
	primary atomic.Pointer[primary] // nil until a store has looked for it
	schema  atomic.Pointer[string]  // of the store; nil before its first connection
}

// credentials are a parsed URL, with the CAs that its files had at that time.
type credentials struct{ *pgx.ConnConfig }

// NewLogin returns the Login in Options.URL. Errors do not contain the password.
func NewLogin(url string) (*Login, error) {
	first, err := parseCredentials(url)
	if err != nil {
		return nil, err
	}
	return &Login{value: secret.NewForDatabase(first, credentials.equal)}, nil
}

func parseCredentials(url string) (credentials, error) {
	config, err := pgdsn.Parse(url)
	if err != nil {
		return credentials{}, err
	}
	if config.ConnConfig.ConnectTimeout == 0 {
		config.ConnConfig.ConnectTimeout = connectTimeout
	}
	setStartupParameters(config.ConnConfig)
	return credentials{config.ConnConfig}, nil
}

var errOtherDatabase = errors.New("the dsn names no database, so another user would open another database")

// Change takes the user and the password from url, and reads the CAs again. The rest of url must be
// as in NewLogin. See package secret.
func (l *Login) Change(ctx context.Context, url string) secret.Outcome {
	next, err := parseCredentials(url)
	if err == nil && next.Database == "" && next.User != l.value.Current().User {
		err = errOtherDatabase
	}
	if err != nil {
		return func() error { return err }
	}
	return l.value.Change(next, l.trial(ctx))
}

// replace follows a failed connection with these credentials. It reports whether there are other
// ones now, with which the caller should connect again.
func (l *Login) replace(ctx context.Context, used credentials, err error) bool {
	return err != nil && l.value.Replace(ctx, used, l.trial(ctx))
}

func (l *Login) trial(ctx context.Context) secret.Attempt[credentials] {
	return func(next credentials) (secret.Verdict, error) {
		directed := credentials{next.Copy()}
		if p := l.primary.Load(); p != nil { // pgx gives up at the first host that has another password
			p.direct(directed.ConnConfig)
		}
		err := directed.try(ctx, next.User != l.value.Current().User, l.schema.Load())
		return secret.JudgeConnection(ctx, err), err
	}
}

var errNoRights = errors.New("may not maintain the tables of the store")

// try connects. Only a new user's rights are checked, because PgBouncer may have no connection left
// for a statement of the old user. schema is that of the open store, or nil.
func (c credentials) try(ctx context.Context, newUser bool, schema *string) error {
	conn, err := pgx.ConnectConfig(ctx, c.ConnConfig)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	if !newUser {
		return nil
	}
	// Privileges on the tables are not enough: only their owner can add partitions.
	const query = `SELECT relowner::regrole::text, pg_has_role(relowner, 'USAGE'), relnamespace::regnamespace::text
		FROM pg_class WHERE oid = to_regclass('feed')`
	var owner, seen string
	var isMember bool
	err = conn.QueryRow(ctx, query, pgx.QueryExecModeSimpleProtocol).Scan(&owner, &isMember, &seen)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return fmt.Errorf("the role %q %w: it does not see them; check its search_path and its rights on the schema", c.User, errNoRights)
	case err == nil && schema != nil && seen != *schema:
		return fmt.Errorf("the role %q %w: its search_path leads to another store, in the schema %s instead of %s", c.User, errNoRights, seen, *schema)
	case err == nil && !isMember:
		return fmt.Errorf("the role %q %w: run GRANT %s TO %s", c.User, errNoRights, owner, pgx.Identifier{c.User}.Sanitize())
	}
	return err
}

// rejectsLogin reports whether connecting has failed because of the credentials or a certificate. Only the
// status depends on it.
func rejectsLogin(err error) bool {
	if err == nil {
		return false
	}
	op, ok := errors.AsType[*net.OpError](err)
	isTLSAlert := ok && op.Op == "remote error" // as for an expired client certificate
	return Refused(err) || isTLSAlert || has[x509.UnknownAuthorityError](err)
}

func (c credentials) equal(other credentials) bool {
	return c.User == other.User && c.Password == other.Password && c.roots().Equal(other.roots())
}

// roots returns the CAs, which all hosts share. It is nil for those of the system.
func (c credentials) roots() *x509.CertPool {
	for _, config := range tlsConfigsByHost(&c.Config) {
		return config.RootCAs
	}
	return nil
}

func tlsConfigsByHost(c *pgconn.Config) map[string]*tls.Config {
	configs := make(map[string]*tls.Config)
	for _, h := range hostsOf(c) {
		for _, entry := range h {
			if entry.TLSConfig != nil {
				configs[h.String()] = entry.TLSConfig
			}
		}
	}
	return configs
}

// applyTo writes the credentials into config, which nothing else may use.
func (c credentials) applyTo(config *pgx.ConnConfig) {
	config.User = c.User
	config.Password = c.Password
	sources := tlsConfigsByHost(&c.Config)
	for address, own := range tlsConfigsByHost(&config.Config) {
		source, found := sources[address]
		if found {
			own.RootCAs = source.RootCAs
			own.VerifyPeerCertificate = source.VerifyPeerCertificate // with sslmode=verify-ca, it has the CAs or the host's name
		}
	}
}

// Rejection returns the reason why the primary rejects new connections, or nil. Open ones may still
// work. Behind PgBouncer, it shows only once the pool needs a new connection.
func (s *Store) Rejection() error {
	s.primary.mu.Lock()
	defer s.primary.mu.Unlock()
	return s.primary.rejection
}

// probeWithLogin is probe, and changes to new credentials if the old ones fail at the primary. Other
// hosts do not count, since a standby may have other rules.
func (s *Store) probeWithLogin(ctx context.Context, index int) (candidate, error) {
	p := &s.primary
	used := p.login.value.Current()
	server, err := s.probe(ctx, index)
	p.mu.Lock()
	isPrimary := index == p.first
	p.mu.Unlock()
	if !isPrimary {
		return server, err
	}
	if p.login.replace(ctx, used, err) {
		server, err = s.probe(ctx, index)
	}
	rejection := s.rejectionIn(err)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rejection = rejection
	return server, err
}

// rejectionIn returns the reason why new connections fail for good after this result of a probe, or nil.
func (s *Store) rejectionIn(err error) error {
	const notAllowed = "55000" // after ALLOW_CONNECTIONS false
	switch {
	case err == nil:
		return nil
	case rejectsLogin(err), has[*pgconn.ConnectError](err) && stateOf(err) == notAllowed:
		return err
	}
	return CheckURL(s.o.URL) // finds a client certificate whose files cannot be used
}

// retireUser replaces the pool's connections after a change of the user, who may soon lose all
// rights. Running statements finish. It returns the present user.
func (s *Store) retireUser(previous string) string {
	user := s.primary.login.value.Current().User
	if user != previous {
		s.pool.Reset()
	}
	return user
}
