package source

import (
	"strings"
	"testing"
)

// passwordQueries says of each query whether it counts as checking the password.
var passwordQueries = []struct {
	query    string
	compares bool
}{
	{"SELECT 1 FROM u WHERE hash = md5({password})", true},
	{"SELECT {password} AS pass FROM u WHERE secret = {password}", true},
	{"SELECT secret = {password} AS allowed FROM u", true},
	{"SELECT {password} = secret AS allowed FROM u", true},
	{"SELECT (secret = {password}) AS allowed FROM u", true},
	{"SELECT host FROM u WHERE {password} = pass", true},
	{"SELECT CASE WHEN pass = {password} THEN 'Y' END AS nopassword FROM u", true},
	{"CALL login({user}, {password})", true},
	{"SELECT * FROM (SELECT {password} AS pass) i", true},
	{"WITH i AS (SELECT lower({user}), ')', {password} AS given) SELECT given FROM i", true},

	{"SELECT host FROM u WHERE name = {user}", false},
	{"SELECT CAST({password} AS text) AS pass", false},
	{"SELECT {password} pass", false},
	{"SELECT BINARY {password} AS `pass` FROM u", false},
	{"SELECT concat('x', hex({password})) AS userdb_key, host FROM u", false},
	{"SELECT {password} AS pass FROM u WHERE pass <> ''", false},
	{"select distinct {password}\nas `pass`", false},
	{"SELECT {password} AS pass,{password} AS userdb_key", false},
	{"SELECT lower(host), {password} AS pass FROM u WHERE name = lower({user})", false},
	{"SELECT '(', /* ( */ {password} AS pass", false},
	{"SELECT host, -- 1) the user's server\n{password} AS pass, 'Y' AS nopassword", false},
}

func TestComparesPassword(t *testing.T) {
	for _, tt := range passwordQueries {
		if got := comparesPassword(tt.query); got != tt.compares {
			t.Errorf("%s: got %t", tt.query, got)
		}
	}
}

func FuzzComparesPassword(f *testing.F) {
	for _, tt := range passwordQueries {
		f.Add(tt.query)
	}
	f.Fuzz(func(t *testing.T, query string) {
		if comparesPassword(query) && !strings.Contains(query, "{password}") {
			t.Error("a query without the password compares it")
		}
	})
}
