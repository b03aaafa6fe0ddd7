package lmtp

import (
	"context"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// TestMayPost sends mail to mailboxes that accept it and to one that does not.
func TestMayPost(t *testing.T) {
	var open mailbox.ID
	s := newTestServer(t, func(o *Options) { o.MayPost = func(_ mailbox.User, box mailbox.ID) bool { return box == open } })
	open = s.store.box("alice", "open")
	s.store.box("alice", "shut")
	for to, want := range map[string]string{"alice+open@example.org": "open", "alice+shut@example.org": "INBOX"} {
		before := len(s.store.delivered("alice", want))
		if got := send(t, s.client(t), "", testMail, to); got[to] != "" || len(s.store.delivered("alice", want)) != before+1 {
			t.Errorf("%s: reply %q, and no message in %s", to, got[to], want)
		}
	}
	if n := len(s.store.delivered("alice", "shut")); n > 0 {
		t.Errorf("a mailbox without the right p has %d messages", n)
	}
}

// An unlistableStore cannot list mailboxes.
type unlistableStore struct{ *fakeStore }

func (unlistableStore) List(context.Context, mailbox.AccountID) ([]mailstore.Info, error) {
	return nil, failed("list", mailbox.Unavailable)
}

// TestFaultIsNoMissingRight: mail whose mailbox cannot be found now is deferred, and not put into INBOX.
func TestFaultIsNoMissingRight(t *testing.T) {
	s := newTestServer(t, func(o *Options) {
		o.Store = unlistableStore{o.Store.(*fakeStore)}
		o.MayPost = func(_ mailbox.User, box mailbox.ID) bool { return !box.IsZero() }
	})
	s.store.box("alice", "Lists")
	err := s.Deliver(t.Context(), "alice+lists@example.org", "", strings.NewReader(testMail))
	if mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("got %v, want an error of kind Unavailable", err)
	}
}
