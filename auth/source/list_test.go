package source

import (
	"slices"
	"testing"

	"github.com/starling-mail/starling/e2e/slapd"
)

// wantUsers checks the list of a Backend. If want is empty, the query must fail.
func wantUsers(t *testing.T, b Backend, query string, want ...string) {
	t.Helper()
	got, err := NewSource(SourceOptions{Backend: b}).Users(t.Context(), query)
	if slices.Sort(got); !slices.Equal(got, want) || (err != nil) != (want == nil) {
		t.Errorf("%s: %q, %v; want %q", query, got, err, want)
	}
}

func TestListLDAP(t *testing.T) {
	s, _ := startLDAP(t)
	if err := s.AddUser("bob", "bob@example.org", "secret"); err != nil {
		t.Fatal(err)
	}
	d := newLDAP(t, LDAPOptions{URLs: []string{"ldap://" + s.Addr}, Base: slapd.People, Filter: "(mail={user})", NameAttribute: "mail"})
	wantUsers(t, d, "(mail=*)", "alice@example.org", "bob@example.org")
	wantUsers(t, d, "(uid=bob)", "bob@example.org")
	wantUsers(t, d, "(uid=")
}
