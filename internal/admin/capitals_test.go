package admin

import (
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/auth"
)

// TestAppPasswordForCapitals: only the master user would open a namesake, and domains have no letter case.
func TestAppPasswordForCapitals(t *testing.T) {
	for _, c := range []struct {
		user      string
		bridge    auth.Bridge
		isRefused bool
	}{
		{"Ann@example.org", auth.MasterAllow, true},
		{"Änne@example.org", auth.MasterRequire, true},
		{"Ann", auth.MasterAllow, true},
		{"ann@Example.ORG", auth.MasterAllow, false},
		{"Ann@example.org", auth.NoBridge, false},
	} {
		s := newService(t)
		s.LoginRoute = func(string) LoginRoute { return LoginRoute{Bridge: c.bridge} }
		if _, err := s.Accounts.Add(t.Context(), auth.NewUser{Name: c.user}); err != nil {
			t.Fatal(err)
		}
		_, err := AddAppPassword{User: c.user, Name: "Phone"}.do(t.Context(), s)
		if (err != nil) != c.isRefused || c.isRefused && !strings.Contains(err.Error(), "lower case") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
