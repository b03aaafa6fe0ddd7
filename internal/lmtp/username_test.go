package lmtp

import (
	"context"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

func TestUserName(t *testing.T) {
	s := newTestServer(t, nil)
	s.store.users["*@example.org"] = s.store.users["bob@example.org"]
	for address, want := range map[string]string{
		"Alice+lists@example.org": s.store.users["alice@example.org"].Name,
		"nobody@example.org":      s.store.users["bob@example.org"].Name,
		"nobody@example.net":      "",
	} {
		got, err := s.UserName(t.Context(), address)
		if got != want || (err == nil) != (want != "") {
			t.Errorf("%s: got %q, %v; want %q", address, got, err, want)
		}
	}
}

// TestUserNameElsewhere: a user whose mail is on another server has no name in the Store.
func TestUserNameElsewhere(t *testing.T) {
	s := newTestServer(t, func(o *Options) {
		o.Find = func(context.Context, string) (mailstore.Recipient, error) { return mailstore.Recipient{}, ErrElsewhere }
		o.Route = func(context.Context, string) (*Route, error) { return &Route{}, nil }
	})
	name, err := s.UserName(t.Context(), "alice@example.org")
	if mailbox.KindOf(err) != mailbox.NonExistent {
		t.Errorf("got %q, %v; want an error of kind NonExistent", name, err)
	}
}
