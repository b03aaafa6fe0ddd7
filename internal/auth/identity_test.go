package auth

import (
	"context"
	"errors"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// TestLoginForRecipient: an administrator who logs in for mailto:ADDRESS gets the account that
// receives the mail for this address.
func TestLoginForRecipient(t *testing.T) {
	errStore := &mailbox.Error{Kind: mailbox.Unavailable, Op: "recipient"}
	recipient := func(_ context.Context, address string) (string, error) {
		switch address {
		case "anything@example.org":
			return "alice@example.org", nil
		case "abuse@example.org":
			return "root@example.org", nil
		case "disabled@example.org":
			return "", &mailbox.Error{Kind: mailbox.NoPerm, Op: "recipient"}
		case "fault@example.org":
			return "", errStore
		}
		return "", &mailbox.Error{Kind: mailbox.NonExistent, Op: "recipient"}
	}
	s := newTestServer(t, func(o *Options) {
		o.AdminLogin = true
		o.Throttle.Disabled = true
		o.Recipient = recipient
	})
	for _, u := range []NewUser{{Name: "root", Password: "secret", Admin: true}, {Name: "bob", Password: "secret"}} {
		if _, err := s.Add(t.Context(), u); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		user, identity string
		want           error
	}{
		{"root", "mailto:anything@example.org", nil},
		{"root", "anything@example.org", errMayNotAct},
		{"bob", "mailto:anything@example.org", errMayNotAct},
		{"bob", "mailto:disabled@example.org", errMayNotAct},
		{"root", "mailto:abuse@example.org", errMayNotAct},
		{"root", "mailto:nobody@example.net", errMayNotAct},
		{"root", "mailto:disabled@example.org", ErrDisabled},
		{"root", "mailto:fault@example.org", errStore},
	} {
		u, err := s.Authenticate(t.Context(), testRemote, Credentials{Identity: c.identity, User: c.user, Password: "secret"})
		if !errors.Is(err, c.want) {
			t.Errorf("%s for %s: got %v, want %v", c.user, c.identity, err, c.want)
		}
		if err == nil && (u.Account != s.alice.Account || u.Agent == nil) {
			t.Errorf("%s for %s: got %+v, want alice with an agent", c.user, c.identity, u)
		}
	}
}
