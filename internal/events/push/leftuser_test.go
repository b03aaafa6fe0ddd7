package push

import (
	"context"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// TestUserWhoHasLeft: a user whom a lookup no longer knows is found as long as devices are left.
func TestUserWhoHasLeft(t *testing.T) {
	inWorld(t, func(w *world) {
		w.ntfy("t", "")
		o := w.o
		o.User = func(context.Context, string) (mailbox.User, error) {
			return w.user, &mailbox.Error{Kind: mailbox.NonExistent}
		}
		s := New(o)
		defer s.Close()
		_, err := s.User(w.Context(), "ada")
		w.must(err)
		w.must(s.removeDevices(w.Context(), w.user.Account, func(Device) bool { return true }))
		_, err = s.User(w.Context(), "ada")
		if mailbox.KindOf(err) != mailbox.NonExistent {
			w.Errorf("without devices: %v", err)
		}
	})
}
