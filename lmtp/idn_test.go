package lmtp

import (
	"context"
	"slices"
	"testing"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
)

func TestInternationalDomains(t *testing.T) {
	const unicode, ascii = "@bücher.example", "@xn--bcher-kva.example"
	const unknown = "550 5.1.1"
	names := []string{
		"anna" + ascii, "berta" + unicode, "both" + ascii, "both" + unicode, "disabled" + ascii,
		"*@münchen.example", "dora@xn--mnchen-3ya.example", "emil@strasse.example", "emil@example.org",
	}
	s := newTestServer(t, func(o *Options) {
		o.Find = func(_ context.Context, name string) (mailstore.Recipient, error) {
			switch {
			case name == "far"+ascii, name == "far@münchen.example":
				return mailstore.Recipient{}, ErrElsewhere
			case name == "down"+ascii:
				return mailstore.Recipient{}, failed("user", mailbox.Unavailable)
			case !slices.Contains(names, name):
				return mailstore.Recipient{}, failed("user", mailbox.NonExistent)
			}
			return mailstore.Recipient{User: mailbox.User{Name: name, Disabled: name == "disabled"+ascii}}, nil
		}
	})
	for _, c := range []struct{ address, user, detail, refusal string }{
		{address: "anna" + unicode, user: "anna" + ascii},
		{address: "berta" + ascii, user: "berta" + unicode},
		{address: "Anna+Lists@BÜCHER.example", user: "anna" + ascii, detail: "Lists"},
		{address: "berta@XN--BCHER-KVA.example", user: "berta" + unicode},
		{address: "both" + ascii, user: "both" + ascii},
		{address: "both" + unicode, user: "both" + unicode},
		{address: "anybody@xn--mnchen-3ya.example", user: "*@münchen.example"},
		{address: "dora@münchen.example", user: "*@münchen.example"},
		{address: "disabled" + unicode, refusal: "450 4.2.1"},
		{address: "down" + unicode, refusal: "451 4.3.0"},
		{address: "nobody" + unicode, refusal: unknown},
		{address: "far" + unicode, refusal: unknown},
		{address: "far@xn--mnchen-3ya.example", refusal: unknown},
		{address: "emil@straße.example", refusal: unknown},
		{address: "emil@xn--example-.org", refusal: unknown},
	} {
		r, err := s.resolve(t.Context(), c.address)
		refusal := code(t, s.status(err))
		if r.User.Name != c.user || r.detail != c.detail || refusal != c.refusal {
			t.Errorf("got user %q, detail %q and refusal %q, want %+v", r.User.Name, r.detail, refusal, c)
		}
	}
}
