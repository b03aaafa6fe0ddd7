package records

import (
	"context"
	"slices"
	"unicode"

	"github.com/starling-mail/starling/internal/base/searchform"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
)

// isPlain returns the condition that a column is its own search form. The database filters and sorts such names,
// and passes all others on, because it cannot remove accents.
func isPlain(column string) string {
	return `ltrim(` + column + `, '` + searchform.Plain + `') = ''`
}

// contains returns the condition that a column contains a text that is not empty.
func contains(column, text string) string {
	return `replace(` + column + `, ` + text + `, '') <> ` + column
}

// rankSQL returns the columns with the storage and the last login of the user u, of which only that of the order
// has a value, and the terms for ORDER BY.
func rankSQL(order mailstore.UserOrder) (columns, terms string) {
	switch order {
	case mailstore.ByStorage:
		const storage = `coalesce((SELECT a.storage FROM accounts a WHERE a.account = u.account), 0)`
		return storage + ` AS used, ''`, `used DESC, u.name`
	case mailstore.ByLastLogin:
		const timeOfLogin = `substr(coalesce(u.last_login, ''), 1, 20)` // such as 2027-01-02T03:04:05Z
		return `CAST(0 AS bigint), coalesce(u.last_login, '')`, timeOfLogin + ` DESC, u.name`
	}
	return `CAST(0 AS bigint), ''`, `u.name`
}

// scanMatch reads a user's name, the columns of rankSQL, and further columns.
func scanMatch(r Row, further ...any) (m mailstore.UserMatch, err error) {
	var login string
	err = r.Scan(append([]any{&m.Name, &m.Rank, &login}, further...)...)
	at := semantics.ParseLastLogin(login).At
	if !at.IsZero() {
		m.Rank = at.Unix()
	}
	return m, err
}

const opSearch = "search users"

// SearchUsers implements mailstore.Inventory.
func (s *Store) SearchUsers(ctx context.Context, search mailstore.UserSearch) (mailstore.UserMatches, error) {
	if len(search.Words) == 0 {
		return s.firstUsers(ctx, search)
	}
	if slices.ContainsFunc(search.Words, func(word string) bool { return !Text(word) }) {
		return mailstore.UserMatches{}, nil
	}
	// The database checks three words, so that there are few statements to prepare.
	word := func(i int) string { return search.Words[i%len(search.Words)] }
	hasWords := contains("n.name", "$1") + ` AND ` + contains("n.name", "$2") + ` AND ` + contains("n.name", "$3")
	columns, _ := rankSQL(search.Order)
	query := `SELECT u.name, ` + columns + `, n.name FROM names n JOIN users u ON u.name = n.username
		WHERE ` + hasWords + ` OR NOT ` + isPlain("n.name") + ` ORDER BY n.username`

	ranking := mailstore.UserRanking{Limit: search.Limit}
	total := 0
	previous := "" // the last user who has matched
	scan := func(r Row) error {
		var name string
		m, err := scanMatch(r, &name)
		if err != nil || m.Name == previous || !searchform.HasAll(name, search.Words) {
			return err
		}
		previous = m.Name
		total++
		ranking.Add(m)
		return nil
	}
	err := s.rows(ctx, opSearch, query, scan, word(0), word(1), word(2))
	return mailstore.UserMatches{First: ranking.First(), Total: total}, err
}

// firstUsers is SearchUsers without words.
func (s *Store) firstUsers(ctx context.Context, search mailstore.UserSearch) (mailstore.UserMatches, error) {
	ranking := mailstore.UserRanking{Limit: search.Limit}
	scan := func(r Row) error {
		m, err := scanMatch(r)
		ranking.Add(m)
		return err
	}
	columns, terms := rankSQL(search.Order)
	from := `SELECT u.name, ` + columns + ` FROM users u WHERE `
	var total int64
	err := s.db.Read(ctx, opSearch,
		Statement{SQL: from + isPlain("u.name") + ` ORDER BY ` + terms + ` LIMIT $1`, Args: []any{int64(search.Limit)}, Scan: scan},
		Statement{SQL: from + `NOT ` + isPlain("u.name"), Scan: scan},
		Statement{SQL: `SELECT count(*) FROM users`, Scan: Into(&total)},
	)
	return mailstore.UserMatches{First: ranking.First(), Total: int(total)}, err
}

// FirstName implements mailstore.Inventory.
func (s *Store) FirstName(ctx context.Context, prefix, suffix string) (name string, err error) {
	if !Text(prefix) || !Text(suffix) {
		return "", nil
	}
	const query = `SELECT name FROM names WHERE name >= $1 AND name < $2
		AND substr(name, length(name) - length($3) + 1) = $3 ORDER BY name LIMIT 1`
	err = s.rows(ctx, "find name", query, Into(&name), prefix, prefix+string(unicode.MaxRune), suffix)
	return name, err
}
