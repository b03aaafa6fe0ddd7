package records

import (
	"strings"

	"github.com/starling-mail/starling/mailbox"
)

// LevelPrefix returns the text with which all names below parent begin. It is empty for the top level.
func LevelPrefix(parent string) string {
	if parent == "" {
		return ""
	}
	return parent + mailbox.Delimiter
}

// levelQuery goes through the index of names. After the first name below a child "a" it continues at
// "a0", because 0 follows the slash in ASCII.
const levelQuery = `WITH RECURSIVE level(name) AS (
		SELECT (SELECT name FROM {table} WHERE account = {account} AND name > {prefix} ORDER BY name LIMIT 1)
		UNION ALL
		SELECT CASE WHEN {slash} = 0
			THEN (SELECT name FROM {table} WHERE account = {account} AND name > level.name ORDER BY name LIMIT 1)
			ELSE (SELECT name FROM {table} WHERE account = {account} AND name >= {child} || '0' ORDER BY name LIMIT 1)
		END FROM level WHERE {inside})
	SELECT name FROM level WHERE {inside}`

// LevelQuery returns SQL for some names in a table: those directly below a LevelPrefix, and the first
// below each child. account and prefix are SQL expressions. position is the database's function that
// finds a text in another.
func LevelQuery(table, account, prefix, position string) string {
	slash := position + `(substr(level.name, length(` + prefix + `) + 1), '/')`
	return strings.NewReplacer(
		"{table}", table,
		"{account}", account,
		"{prefix}", prefix,
		"{slash}", slash,
		"{child}", `substr(level.name, 1, length(`+prefix+`) + `+slash+` - 1)`,
		"{inside}", `substr(level.name, 1, length(`+prefix+`)) = `+prefix,
	).Replace(levelQuery)
}
