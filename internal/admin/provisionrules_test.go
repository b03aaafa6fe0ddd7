package admin

import (
	"context"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/auth"
)

// bareSources have only names without a domain. They list cyd, and cannot look up other users.
type bareSources struct{ Sources }

func (bareSources) Serving(name string) string {
	if strings.Contains(name, "@") {
		return ""
	}
	return "staff"
}

func (bareSources) PasswordOf(_ context.Context, name string, _ bool) (auth.SourcePassword, error) {
	return auth.SourcePassword{Source: "staff", Confirmed: name == "cyd"}, nil
}

func (bareSources) AccountName(_ context.Context, name string) (string, error) { return name, nil }

// TestNamesWithoutDomain: a program gets no address whose mail goes to a name without a domain.
func TestNamesWithoutDomain(t *testing.T) {
	s := newService(t)
	addTarget(t, s, "bob", "postmaster")
	s.Sources = bareSources{}
	s.LoginRoute = func(name string) LoginRoute {
		if name == "eve" {
			return LoginRoute{Upstream: "d", Backend: "d"}
		}
		return LoginRoute{}
	}
	for local, want := range map[string]string{
		"bob":        "name_taken",
		"postmaster": "name_taken",
		"cyd":        "managed_elsewhere",
		"dan":        "ok",
		"eve":        "ok",
	} {
		if got := outcome(errorOf(s.Provisioner().Add(t.Context(), local+"@example.org", Settings{}))); got != want {
			t.Errorf("%s: got %s, want %s", local, got, want)
		}
	}
}
