package source

import (
	"fmt"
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
	s, config := startLDAP(t)
	if err := s.AddUser("bob", "bob@example.org", "secret"); err != nil {
		t.Fatal(err)
	}
	d := newLDAP(t, LDAPOptions{URLs: []string{"ldap://" + s.Addr}, TLS: config, Base: slapd.People, Filter: "(mail={user})", NameAttribute: "mail"})
	wantUsers(t, d, "(mail=*)", "alice@example.org", "bob@example.org")
	wantUsers(t, d, "(uid=bob)", "bob@example.org")
	wantUsers(t, d, "(uid=")

	const many = 450 // with long names: more bytes than one answer may have
	for i := range many {
		if err := s.AddUser(fmt.Sprint("u", i), fmt.Sprintf("%d@%03000d", i, 0), "secret"); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := d.list(t.Context(), "(uid=u*)"); err != nil || len(got) != many {
		t.Errorf("%d users, %v", len(got), err)
	}
}
