package auth

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/starling-mail/starling/mailbox"
)

// TestPublicAccount: once an account has public mailboxes, no credentials from outside the store open
// it, not even from the cache.
func TestPublicAccount(t *testing.T) {
	issued, hash := AppPasswordFrom("some secret")
	for name, c := range map[string]struct {
		credentials Credentials
		want        error
	}{
		"source":       {Credentials{User: "alice", Password: "secret"}, ErrCredentials},
		"token":        {Credentials{Token: "for:alice", Mechanism: XOAuth2}, ErrCredentials},
		"certificate":  {Credentials{User: "alice", Proof: &Proof{certified: true}}, ErrCredentials},
		"app password": {Credentials{User: "alice", Password: issued}, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			a, sources := newSourceAuth(t, new(bytes.Buffer))
			sources.user.AppPasswords = []mailbox.AppPassword{{Hash: hash}}
			public := false
			a.o.Tokens = fakeTokens{}
			a.o.IsPublic = func(_ context.Context, name string) (bool, error) { return public && name == sources.user.Name, nil }
			if _, err := a.Authenticate(t.Context(), testRemote, c.credentials); err != nil {
				t.Errorf("%s, without public mailboxes: %v", name, err)
			}
			public = true
			if _, err := a.Authenticate(t.Context(), testRemote, c.credentials); !errors.Is(err, c.want) {
				t.Errorf("%s: got %v, want %v", name, err, c.want)
			}
		})
	}
}

func TestUnknownPublicAccountAdmitsNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _ := newSourceAuth(t, new(bytes.Buffer))
		a.o.IsPublic = func(context.Context, string) (bool, error) { return true, errOutage }
		_, err := a.Authenticate(t.Context(), testRemote, Credentials{User: "alice", Proof: &Proof{certified: true}})
		if !errors.Is(err, errOutage) {
			t.Errorf("got %v, want the store's error", err)
		}
	})
}
