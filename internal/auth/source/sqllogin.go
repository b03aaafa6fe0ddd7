package source

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"database/sql"
	"database/sql/driver"
	"errors"
	"slices"

	"github.com/go-sql-driver/mysql"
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
	roots     *x509.CertPool // may be nil
	connector driver.Connector
}

func (l sqlLogin) equal(other sqlLogin) bool { return l.dsn == other.dsn && l.roots.Equal(other.roots) }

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

	// The default of pgx compares the translated severity.
	config.OnPgError = func(_ *pgconn.PgConn, pg *pgconn.PgError) (keepOpen bool) {
		severity := cmp.Or(pg.SeverityUnlocalized, pg.Severity)
		return severity != "FATAL" && severity != "PANIC"
	}
	return sqlLogin{dsn: dsn, roots: rootsOf(config.TLSConfig), connector: stdlib.GetConnector(*config)}, nil
}

// A rotatingConnector implements driver.Connector with the login that the server accepts.
type rotatingConnector struct{ login *secret.Value[sqlLogin] }

// Connect implements driver.Connector.
func (r rotatingConnector) Connect(ctx context.Context) (c driver.Conn, err error) {
	err = r.login.Use(ctx, func(l sqlLogin) (_ secret.Verdict, err error) {
		c, err = l.connector.Connect(ctx)
		return secret.Judge(err, rejectsLogin), err
	})
	return c, err
}

// Driver implements driver.Connector.
func (r rotatingConnector) Driver() driver.Driver { return r.login.Current().connector.Driver() }

// rejectsLogin reports whether connecting has failed because of the user, the password or the CAs.
func rejectsLogin(err error) bool {
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok {
		const pgBouncer = "08P01" // it has this state for all errors
		return slices.Contains([]string{"28P01", "28000", "42501", pgBouncer}, pg.Code)
	}
	if my, ok := errors.AsType[*mysql.MySQLError](err); ok {
		return deniesAccess(my)
	}
	_, untrusted := errors.AsType[x509.UnknownAuthorityError](err)
	return untrusted
}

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
	return s.login.Change(next, func(l sqlLogin) (secret.Verdict, error) {
		err := s.tryLogin(ctx, l)
		if err == nil { // the sessions of the old user may lose their rights
			s.db.SetMaxIdleConns(0)
			s.db.SetMaxIdleConns(s.connections)
		}
		return secret.Judge(err, rejectsLogin), err
	})
}

// tryLogin connects, and runs the query for a made-up user, since a new user may lack the rights.
func (s *SQL) tryLogin(ctx context.Context, l sqlLogin) error {
	trial := *s
	trial.db = sql.OpenDB(l.connector)
	defer trial.db.Close()
	err := trial.db.PingContext(ctx)
	if err != nil || s.checksPassword() { // a stored procedure may count failures
		return err
	}
	_, err = trial.run(ctx, madeUpUser())
	if errors.Is(err, ErrUnknown) || errors.Is(err, errEntry) || refusesValue(err) {
		return nil
	}
	return err
}
