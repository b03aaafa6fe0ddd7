package source

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/starling-mail/starling/internal/network/cafile"
)

func isMySQL(dsn string) bool {
	return strings.HasPrefix(dsn, "mysql:") || strings.HasPrefix(dsn, "mariadb:")
}

// mysqlLogin is parseLogin for MySQL and MariaDB.
func mysqlLogin(dsn string) (sqlLogin, error) {
	c, err := mysqlConfig(dsn)
	if err != nil {
		return sqlLogin{}, err
	}
	connector, err := mysql.NewConnector(c)
	return sqlLogin{dsn: dsn, roots: rootsOf(c.TLS), connector: connector}, err
}

// mysqlConfig reads a URL such as mysql://user:password@host/database?ssl-mode=VERIFY_IDENTITY. The
// parameters have the names and values of MySQL's own clients.
func mysqlConfig(dsn string) (*mysql.Config, error) {
	u, err := url.Parse(dsn)
	if err != nil || u.Opaque != "" {
		return nil, errors.New("not a URL such as mysql://user:password@host/database " +
			"(in the password, write % for special characters as %25, and so on)")
	}
	c := mysql.NewConfig()
	c.User = u.User.Username()
	c.Passwd, _ = u.User.Password()
	c.DBName = strings.TrimPrefix(u.Path, "/")
	if c.DBName == "" || strings.Contains(c.DBName, "/") {
		return nil, errors.New("the name of the database is missing: mysql://user:password@host/database")
	}
	c.Net, c.Addr = "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "3306"))
	c.Logger = silent{} // errors are returned too
	c.Params = map[string]string{
		// Without autocommit, a connection would see for ever the rows of its first query.
		"autocommit": "1",
		// The driver asks for UTF-8 in the handshake too, but a server may ignore that.
		"character_set_client":  "utf8mb4",
		"character_set_results": "utf8mb4",
		// Queries and views may depend on a collation that the server has chosen.
		"collation_connection": "IF(@@character_set_connection = 'utf8mb4', @@collation_connection, 'utf8mb4_general_ci')",
	}
	mode, authority := "", ""
	for name, values := range u.Query() {
		value := values[len(values)-1]
		switch name {
		case "socket":
			c.Net, c.Addr = "unix", value
		case "ssl-mode":
			mode = strings.ToUpper(value)
		case "ssl-ca":
			authority = value
		default:
			return nil, fmt.Errorf("unknown parameter %q; allowed: socket, ssl-mode, ssl-ca", name)
		}
	}
	if c.Net == "tcp" && u.Hostname() == "" {
		return nil, errors.New("the host is missing; allowed: mysql://user:password@host/database, " +
			"or mysql://user@/database?socket=/run/mysqld/mysqld.sock")
	}
	switch {
	case c.Net == "unix":
		mode = "DISABLED" // nobody can listen
	case mode == "" && authority != "":
		mode = "VERIFY_IDENTITY"
	case mode == "":
		mode = "PREFERRED"
	}
	return c, secure(c, mode, authority, u.Hostname())
}

// secure sets the encryption of connections. Without VERIFY_IDENTITY, nobody who only listens can
// read passwords, but a false server could.
func secure(c *mysql.Config, mode, authority, host string) error {
	if authority != "" && mode != "VERIFY_IDENTITY" {
		return errors.New("ssl-ca has no effect without ssl-mode=VERIFY_IDENTITY")
	}
	switch mode {
	case "DISABLED":
	case "PREFERRED", "REQUIRED":
		c.TLS = &tls.Config{InsecureSkipVerify: true}
		c.AllowFallbackToPlaintext = mode == "PREFERRED"
	case "VERIFY_IDENTITY":
		roots, err := cafile.Load(authority)
		if err != nil {
			return fmt.Errorf("ssl-ca: %w", err)
		}
		c.TLS = &tls.Config{ServerName: host, RootCAs: roots}
	default:
		return fmt.Errorf("ssl-mode=%s; allowed: DISABLED, PREFERRED, REQUIRED, VERIFY_IDENTITY", mode)
	}
	return nil
}

// Numbers of errors of MySQL and MariaDB.
const (
	mixOfTwoCollations   = 1267
	mixOfThreeCollations = 1270
	mixOfManyCollations  = 1271
	incorrectStringValue = 1366 // for the parameter of a stored routine
	impossibleConversion = 3988 // MySQL 8
)

// isCharsetError reports whether the database could not convert a value to a character set.
func isCharsetError(err error) bool {
	refusal, ok := errors.AsType[*mysql.MySQLError](err)
	if !ok {
		const untranslatable = "22P05" // PostgreSQL
		return sqlState(err) == untranslatable
	}
	switch refusal.Number {
	case mixOfTwoCollations, mixOfThreeCollations, mixOfManyCollations, incorrectStringValue, impossibleConversion:
		return true
	}
	return false
}

// A silent logger drops the lines that the driver would write to standard error.
type silent struct{}

func (silent) Print(...any) {}
