package source

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"database/sql"
	"database/sql/driver"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/starling-mail/starling/internal/base/secret"
	"github.com/starling-mail/starling/internal/format/pgdsn"
)

// A sqlLogin is the way into a database server: a DSN, and the CAs that its files had when it was
// parsed.
type sqlLogin struct {
	dsn       string
	password  string         // of PostgreSQL, which may come from its password file
	roots     *x509.CertPool // may be nil
	connector driver.Connector
}

func (l sqlLogin) equal(other sqlLogin) bool {
	return l.dsn == other.dsn && l.password == other.password && l.roots.Equal(other.roots)
}

func rootsOf(c *tls.Config) *x509.CertPool {
	if c == nil {
		return nil
	}
	return c.RootCAs
}

// parseLogin reads the DSN of MySQL, MariaDB or PostgreSQL. Errors do not contain the password.
func parseLogin(dsn string) (sqlLogin, error) {
	if isMySQL(dsn) {
		return mysqlLogin(dsn)
	}
	return postgresLogin(dsn)
}

func postgresLogin(dsn string) (sqlLogin, error) {
	parsed, err := pgdsn.Parse(dsn)
	if err != nil {
		return sqlLogin{}, err
	}
	config := parsed.ConnConfig
	config.DefaultQueryExecMode = pgx.QueryExecModeExec // without prepared statements, for the sake of pgbouncer
	// The default is the encoding of the database, and pgx converts nothing.
	config.RuntimeParams["client_encoding"] = cmp.Or(config.RuntimeParams["client_encoding"], "UTF8")

	// The default of pgx compares the translated severity.
	config.OnPgError = func(_ *pgconn.PgConn, pg *pgconn.PgError) (keepOpen bool) {
		severity := cmp.Or(pg.SeverityUnlocalized, pg.Severity)
		return severity != "FATAL" && severity != "PANIC"
	}
	return sqlLogin{dsn: dsn, password: config.Password, roots: rootsOf(config.TLSConfig), connector: stdlib.GetConnector(*config)}, nil
}

// A rotatingConnector implements driver.Connector with the login that the server accepts.
type rotatingConnector struct{ source *SQL }

// Connect implements driver.Connector.
func (r rotatingConnector) Connect(ctx context.Context) (driver.Conn, error) {
	login := r.source.login
	used := login.Current()
	c, err := used.connector.Connect(ctx)
	if err != nil && login.Replace(ctx, used, r.source.trial(ctx)) {
		return login.Current().connector.Connect(ctx)
	}
	return c, err
}

// Driver implements driver.Connector.
func (r rotatingConnector) Driver() driver.Driver { return r.source.login.Current().connector.Driver() }

// ChangeDSN gives further connections the user and the password in dsn, and the CAs that its files
// have now. The rest of dsn must be as in SQLOptions. See package secret.
func (s *SQL) ChangeDSN(ctx context.Context, dsn string) secret.Outcome {
	if s.login == nil { // SQLite
		return func() error { return nil }
	}
	next, err := parseLogin(dsn)
	if err != nil {
		return func() error { return err }
	}
	outcome := s.login.Change(next, s.trial(ctx))
	s.pool.release(s.pool.acquire()) // closes the old login's connections now, and not at the next query
	return outcome
}

func (s *SQL) trial(ctx context.Context) secret.Attempt[sqlLogin] {
	return func(l sqlLogin) (secret.Verdict, error) {
		err := s.tryLogin(ctx, l)
		return secret.JudgeConnection(ctx, err), err
	}
}

// tryLogin connects, and runs the query for a made-up user, since a new user may lack the rights.
func (s *SQL) tryLogin(ctx context.Context, l sqlLogin) error {
	db := sql.OpenDB(l.connector)
	defer db.Close()
	err := db.PingContext(ctx)
	if err != nil || s.checksPassword() { // a stored procedure may count failures
		return err
	}
	_, err = s.runIn(ctx, db, madeUpUser())
	if errors.Is(err, ErrUnknown) || errors.Is(err, errEntry) || refusesValue(err) {
		return nil
	}
	return err
}
