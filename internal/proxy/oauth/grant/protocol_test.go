package grant

import (
	"encoding/base64"
	"testing"

	"github.com/starling-mail/starling/internal/config"
)

// Exchange Online's rule is reported in https://github.com/nextcloud/mail/pull/13668 and
// https://github.com/frappe/frappe/issues/23079.
func TestSMTPName(t *testing.T) {
	const shared = "help@example.org"
	claims := `{"upn": "u4711@example.org", "email": "ada@example.org"}`
	named := "e30." + base64.RawURLEncoding.EncodeToString([]byte(claims)) + ".x"
	for _, c := range []struct {
		oauth       config.UpstreamOAuth
		token, want string
	}{
		{config.UpstreamOAuth{Provider: config.ProviderMicrosoft}, named, "u4711@example.org"},
		{config.UpstreamOAuth{Provider: config.ProviderMicrosoft}, "opaque", ada},
		{config.UpstreamOAuth{Provider: config.ProviderMicrosoft, Application: true}, "opaque", shared},
		{config.UpstreamOAuth{Provider: config.ProviderGoogle}, named, shared},
	} {
		if got := SMTPName(&config.Upstream{OAuth: c.oauth}, shared, ada, c.token); got != c.want {
			t.Errorf("%+v: %s, want %s", c.oauth, got, c.want)
		}
	}
}

func TestOwnerIsTheSignInName(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		const name = "u4711@example.org"
		s := w.node()
		must(t, s.Put(t.Context(), ada, SignIn{RefreshToken: "refresh-1", Name: name}))
		if owner := s.Source(ada, "smtp").Owner(t.Context()); owner != name {
			t.Errorf("the owner is %s", owner)
		}
	})
}
