package lmtp

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A namedStore has only the names of its users.
type namedStore struct {
	Store
	names []string
}

func (s namedStore) User(_ context.Context, name string) (mailbox.User, error) {
	if !slices.Contains(s.names, name) {
		return mailbox.User{}, failed("user", mailbox.NonExistent)
	}
	return mailbox.User{Name: name}, nil
}

// A sourcedStore knows more about missing names than its method User.
type sourcedStore struct {
	namedStore
	missing map[string]error
}

func (s sourcedStore) CheckStored(ctx context.Context, name string) error {
	_, err := s.User(ctx, name)
	return cmp.Or(s.missing[name], err)
}

func TestInternationalDomains(t *testing.T) {
	const unicode, ascii = "@bücher.example", "@xn--bcher-kva.example"
	const unknown = "550 5.1.1"
	names := []string{
		"anna" + ascii, "berta" + unicode, "both" + ascii, "both" + unicode, "disabled" + ascii,
		"*@münchen.example", "dora@xn--mnchen-3ya.example", "emil@strasse.example", "emil@example.org",
	}
	inSource := []string{"new" + ascii, "lookalike" + unicode}
	s := newTestServer(t, func(o *Options) {
		o.Store = sourcedStore{namedStore{o.Store, names}, map[string]error{
			"far@münchen.example": ErrElsewhere,
			"doubtful" + unicode:  failed("user", mailbox.Unavailable),
		}}
		o.Find = func(_ context.Context, name string) (mailstore.Recipient, error) {
			switch {
			case name == "far"+ascii, name == "far@münchen.example":
				return mailstore.Recipient{}, ErrElsewhere
			case name == "down"+ascii:
				return mailstore.Recipient{}, failed("user", mailbox.Unavailable)
			case !slices.Contains(names, name) && !slices.Contains(inSource, name):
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
		{address: "new" + unicode, user: "new" + ascii},
		{address: "lookalike" + unicode, user: "lookalike" + unicode},
		{address: "lookalike" + ascii, refusal: unknown},
		{address: "lookalike+lists" + ascii, refusal: unknown},
		{address: "doubtful" + ascii, refusal: "451 4.3.0"},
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

// TestUnicodeSpellingWithPlainStore: Options.Find of another program may ask sources too.
func TestUnicodeSpellingWithPlainStore(t *testing.T) {
	s := newTestServer(t, func(o *Options) {
		o.Store = namedStore{o.Store, []string{"berta@bücher.example"}}
		o.Find = func(_ context.Context, name string) (mailstore.Recipient, error) {
			if !strings.HasSuffix(name, "@bücher.example") {
				return mailstore.Recipient{}, failed("user", mailbox.NonExistent)
			}
			return mailstore.Recipient{User: mailbox.User{Name: name}}, nil
		}
	})
	for local, want := range map[string]string{"berta": "", "lookalike": "550 5.1.1"} {
		_, err := s.resolve(t.Context(), local+"@xn--bcher-kva.example")
		if got := code(t, s.status(err)); got != want {
			t.Errorf("%s: got %q, want %q", local, got, want)
		}
	}
}

func (s namedStore) CheckStored(ctx context.Context, name string) error {
	_, err := s.User(ctx, name)
	return err
}

// TestNameWithoutDomainHasOneSpelling: it must not be taken for a domain.
func TestNameWithoutDomainHasOneSpelling(t *testing.T) {
	for _, name := range []string{"jürgen", "xn--jrgen-kva"} {
		if got := otherSpellings([]auth.Recipient{{Name: name}}); got != nil {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
