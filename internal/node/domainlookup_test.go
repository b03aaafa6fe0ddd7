package node

import (
	"fmt"
	"testing"

	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/mailbox"
)

const (
	asLookup   = `lookup = "routes"`
	withMaster = asLookup + `, login = "master", master_user = "m", master_password = "p"`
)

func lookupKeys(sourceKeys, upstreamKeys string) string {
	return fmt.Sprintf(`auth.source = [{ name = "routes", %s }]
		upstream = [{ name = "far", address = "127.0.0.1:1", users = ["*.example"], %s }]`, sourceKeys, upstreamKeys)
}

func (s *testSite) sqlKeys(query string) string {
	s.write("routes.db", "")
	return fmt.Sprintf(`kind = "sql", dsn = "sqlite:%s", query = %q`, s.path("routes.db"), query)
}

func TestCheckOfDomainLookups(t *testing.T) {
	s := newTestSite(t)
	sql := func(columns string) string {
		return s.sqlKeys("SELECT " + columns + " FROM domains WHERE name = {domain} AND allowed")
	}
	const ldap = `kind = "ldap", url = "ldap://127.0.0.1:1", filter = "(dc={domain})", host_attribute = "mailHost"`
	for _, c := range []struct {
		source, upstream string
		accepted         bool
	}{
		{sql("host, 'Y' AS nopassword"), asLookup, true},
		{sql("name AS host"), asLookup, true},
		{sql("host"), `tls = "none"`, false},
		{sql("host"), withMaster, false},
		{sql("password, host"), asLookup, false},
		{sql("host, 1 AS allowed"), asLookup, false},
		{sql("host, pass"), asLookup, false},
		{sql("host, {password} AS x"), asLookup, false},
		{s.sqlKeys("SELECT host FROM domains"), asLookup, false},
		{ldap + ", nopassword = true", asLookup, true},
		{ldap + ", nopassword = true", withMaster, false},
		{ldap + ", nopassword = true, name_attribute = 'cn'", asLookup, false},
		{ldap, asLookup, false},
	} {
		_, err := checkSources(s.configure(lookupKeys(c.source, c.upstream)))
		if (err == nil) != c.accepted {
			t.Errorf("%+v: %v", c, err)
		}
	}
	s.must(checkDomainLookups(s.configure(lookupKeys(sql("host"), asLookup))))
	s.fails(checkDomainLookups(s.configure(lookupKeys(sql("host"), withMaster))), "needs {user}")
}

// TestRowsOfDomainLookups: "SELECT *" hides the columns from the check of the configuration.
func TestRowsOfDomainLookups(t *testing.T) {
	s := newTestSite(t)
	for _, column := range []string{"nopassword", "password", "allowed", "pass", "master", "destuser", "user", "username", "name"} {
		c := s.configure(lookupKeys(s.sqlKeys("SELECT * FROM (SELECT {domain} AS host, 'y' AS "+column+")"), asLookup))
		names, err := Normalizer(c)
		s.must(err)
		set, err := Sources(c, names, nil)
		s.must(err)
		defer set.Close()

		found, err := set.Source("routes").Locate(t.Context(), source.Login{User: "ada@far.example", Password: "y"}, true)
		if column != "nopassword" {
			s.fails(err, "can only name a server")
		} else if err != nil || found.Host != "far.example" || found.Verified {
			t.Errorf("got %+v, %v", found, err)
		}
		_, err = set.Ask(t.Context(), source.Login{User: "local@example.org", Password: "y"}, nil)
		s.failsWithKind(err, mailbox.NonExistent)
	}
}
