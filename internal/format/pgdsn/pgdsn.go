// Package pgdsn parses the addresses of PostgreSQL databases.
package pgdsn

import (
	"errors"
	"strings"

	"github.com/jackc/pgx/v5/pgxpool"
)

var errSyntax = errors.New("the address of the database has a syntax error: " +
	"in a URL, write special characters of the password in hexadecimal, such as %25 for % and %2F for /")

// Parse is pgxpool.ParseConfig, but its errors do not contain the password.
func Parse(dsn string) (*pgxpool.Config, error) {
	config, err := pgxpool.ParseConfig(dsn)
	// A syntax error quotes the faulty part, and pgx has no type for it.
	if err != nil && strings.Contains(err.Error(), "failed to parse as ") {
		return nil, errSyntax
	}
	return config, err
}
