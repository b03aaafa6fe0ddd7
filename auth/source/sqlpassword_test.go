package source

import (
	"strings"
	"testing"
)

const withGiven = "WITH i AS (SELECT {user} AS name, {password} AS given) "

// passwordQueries says of each query whether it compares the password.
var passwordQueries = []struct {
	query    string
	compares bool
}{
	{"SELECT 1 FROM u WHERE hash = md5({password})", true},
	{"SELECT {password} AS pass FROM u WHERE secret = {password}", true},
	{withGiven + "SELECT 1 FROM u, i WHERE secret = given", true},
	{withGiven + "SELECT given FROM u, i WHERE hash = crypt(i.given, hash)", true},
	{withGiven + "SELECT 1 FROM u, i WHERE hash = md5(concat(salt, given, pepper))", true},
	{withGiven + "SELECT secret = given AS nopassword FROM u, i", true},
	{withGiven + "SELECT CASE WHEN secret <> given THEN 1 END AS nologin FROM u, i", true},
	{"SELECT secret = given AS nopassword FROM u, (SELECT {password} AS given) i", true},
	{"SELECT 1 FROM u JOIN (SELECT {user} AS name, {password} AS secret) i USING (name, secret)", true},
	{withGiven + "SELECT 1 FROM u WHERE secret = (SELECT given FROM i)", true},
	{withGiven + "SELECT 1 FROM u WHERE hash = crypt((SELECT given FROM i), hash)", true},
	{withGiven + "SELECT 1 FROM u WHERE (login, secret) IN (SELECT name, given FROM i)", true},
	{withGiven + "SELECT '--' FROM u, i -- the user's row\nWHERE secret = given AND active = 'Y'", true},
	{withGiven + "SELECT given = 'own' AS nopassword FROM i", true},

	{"SELECT host FROM u WHERE name = {user}", false},
	{"SELECT {password} AS pass FROM u WHERE pass <> ''", false},
	{withGiven + "SELECT given, i.given AS pass, `given` FROM i", false},
	{withGiven + "SELECT * FROM (SELECT name, given, 1 FROM i) j WHERE forgiven", false},
	{"WITH i AS (SELECT {password} AS plain FROM u WHERE name = lower({user})) SELECT 1, plain FROM i", false},
	{"SELECT * FROM (SELECT {password} AS pass FROM u WHERE u.pass IS NOT NULL) i", false},
	{"SELECT NULL AS password, i.password AS pass FROM (SELECT {password} AS password) i", false},
	{"SELECT NULL AS 'password', password pass FROM (SELECT {password} AS password) i", false},
	{withGiven + "SELECT /* given */ given FROM i -- given is passed on", false},
	{withGiven + ", j AS (SELECT given FROM i) SELECT given FROM j", false},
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
		if comparesPassword(query) && !passwordColumn.MatchString(query) && !strings.Contains(query, "{password}") {
			t.Error("a query without the password compares it")
		}
	})
}
