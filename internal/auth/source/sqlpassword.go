package source

import (
	"errors"
	"slices"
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

// sqlState returns the standard code of a database's error, or "".
func sqlState(err error) string {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code
	}
	if e, ok := errors.AsType[*mysql.MySQLError](err); ok {
		return string(e.SQLState[:])
	}
	return ""
}

// refusesValue reports whether the query has failed because of its values, as some do for a wrong password.
func refusesValue(err error) bool {
	if e, ok := errors.AsType[*mysql.MySQLError](err); ok && e.Number == mysqlSignal {
		return true
	}
	const data, authorization, externalRoutine, plpgsql = "22", "28", "39", "P0"
	isOfClass := func(class string) bool { return strings.HasPrefix(sqlState(err), class) }
	return slices.ContainsFunc([]string{data, authorization, externalRoutine, plpgsql}, isOfClass)
}

// mysqlSignal is the number of an error that a procedure has raised, with any SQLSTATE.
const mysqlSignal = 1644

// controlsTransaction reports whether a procedure has failed because it begins or ends a transaction itself.
func controlsTransaction(err error) bool {
	const activeTransaction, invalidTermination = "25001", "2D000"
	state := sqlState(err)
	return state == activeTransaction || state == invalidTermination
}
