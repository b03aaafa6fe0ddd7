package source

import (
	"errors"
	"strings"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/starling-mail/starling/internal/base/lazy"
)

var (
	// stringOrComment matches the text in which parentheses and commas have no meaning.
	stringOrComment = lazy.Regexp(`(?s)'[^']*'|--[^\n]*|/\*.*?\*/`)
	innermost       = lazy.Regexp(`\([^()]*\)`)
	// selectList matches the columns of a query without parentheses.
	selectList = lazy.Regexp(`(?is)\bSELECT\b(?:\s+(?:DISTINCT|ALL)\b)?(.*?)(?:\b(?:FROM|WHERE|UNION)\b|$)`)
	// passingColumn matches a column that only passes a value on: the bare password, or one of Dovecot's
	// fields for that purpose.
	passingColumn = lazy.Regexp(`(?i)^\s*\{password\}\s*AS\b|\b(pass|userdb_\w+)\W*$`)
)

// comparesPassword reports whether a query may check the password: it has a {password} outside the
// columns that only pass it on. Source.refusesOtherPassword has the last word.
func comparesPassword(query string) bool {
	code := stringOrComment().ReplaceAllString(query, " ")
	for innermost().MatchString(code) {
		code = innermost().ReplaceAllStringFunc(code, func(group string) string {
			return " [" + strings.Repeat("{password}", strings.Count(group, "{password}")) + "] "
		})
	}
	passed := 0
	for _, list := range selectList().FindAllStringSubmatch(code, -1) {
		for column := range strings.SplitSeq(list[1], ",") {
			if passingColumn().MatchString(column) {
				passed += strings.Count(column, "{password}")
			}
		}
	}
	return strings.Count(query, "{password}") > passed
}

// isRaised reports whether a stored procedure has raised the error, as some do for a wrong password.
func isRaised(err error) bool {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		const plpgsqlClass, authorizationClass = "P0", "28"
		return strings.HasPrefix(e.Code, plpgsqlClass) || strings.HasPrefix(e.Code, authorizationClass)
	}
	const signalException = 1644
	e, ok := errors.AsType[*mysql.MySQLError](err)
	return ok && e.Number == signalException
}

// hasTriedToCommit reports whether PostgreSQL has refused a procedure's COMMIT inside a transaction.
func hasTriedToCommit(err error) bool {
	const invalidTransactionTermination = "2D000"
	e, ok := errors.AsType[*pgconn.PgError](err)
	return ok && e.Code == invalidTransactionTermination
}
