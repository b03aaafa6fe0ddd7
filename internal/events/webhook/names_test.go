package webhook

import (
	"errors"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// TestNames: names are read from the store once, and again after a change. They are also read again
// if a change arrives while they are being read.
func TestNames(t *testing.T) {
	s := newFakeStore()
	n := NewNames(s)
	want := func(e mailbox.Event, user, box string, lists, userLists int) {
		t.Helper()
		out, err := n.Event(t.Context(), e)
		if err != nil || out.User != user || out.Mailbox != box {
			t.Errorf("%q %q %v, want %q %q", out.User, out.Mailbox, err, user, box)
		}
		if s.lists != lists || s.users2 != userLists {
			t.Errorf("%d lists of mailboxes and %d of users, want %d and %d", s.lists, s.users2, lists, userLists)
		}
	}
	want(delivery(inbox, 1), "ada@example.org", "INBOX", 1, 1)
	want(delivery(inbox, 2), "ada@example.org", "INBOX", 1, 1)
	gone := delivery(mailbox.ID{9}, 1) // deleted since
	want(gone, "ada@example.org", "", 2, 1)
	want(gone, "ada@example.org", "", 2, 1)

	// Changes of messages leave the names as they are, and show that a mailbox exists.
	n.OnEvents([]mailbox.Event{delivery(inbox, 2)})
	want(delivery(inbox, 2), "ada@example.org", "INBOX", 2, 1)
	n.OnEvents([]mailbox.Event{gone})
	want(gone, "ada@example.org", "", 3, 1)
	s.lists--

	renamed := mailbox.Event{Kind: mailbox.EventRenamed, Account: ada, Mailbox: inbox, Name: "x"}
	s.boxes[0].Name = "x"
	n.OnEvents([]mailbox.Event{renamed})
	want(delivery(inbox, 3), "ada@example.org", "x", 3, 1)
	n.Forget()
	s.during = func() {
		s.during = nil
		s.boxes[0].Name = "y"
		n.OnEvents([]mailbox.Event{renamed})
	}
	want(delivery(inbox, 4), "ada@example.org", "x", 4, 1)
	want(delivery(inbox, 5), "ada@example.org", "y", 5, 1)

	// One user was added just now. Another one was removed before this node knew the name.
	eve := mailbox.AccountID{0xe}
	n.OnEvents([]mailbox.Event{{Kind: mailbox.EventCredentialsChanged, Account: eve, Name: "eve"}})
	want(mailbox.Event{Kind: mailbox.EventQuotaChanged, Account: eve}, "eve", "", 5, 1)
	for range 2 {
		want(mailbox.Event{Kind: mailbox.EventQuotaChanged, Account: mailbox.AccountID{7}}, "", "", 5, 2)
	}
	// This node has missed the event of a new user. After Forget, it reads the name again.
	s.users = append(s.users, mailbox.User{Name: "fay", Account: mailbox.AccountID{7}})
	n.Forget()
	want(mailbox.Event{Kind: mailbox.EventQuotaChanged, Account: mailbox.AccountID{7}}, "fay", "", 5, 3)
}

// TestUpstreamNames: an event of a user of a backend has the name that SetUser has recorded. It
// has the name of the mailbox only while the user is logged in.
func TestUpstreamNames(t *testing.T) {
	s := newFakeStore()
	n := NewNames(s)
	s.err = &mailbox.Error{Kind: mailbox.NonExistent, Op: "test"}
	n.SetUser(ada, "ada@upstream")
	if out, err := n.Event(t.Context(), delivery(inbox, 1)); err != nil || out.User != "ada@upstream" || out.Mailbox != "" {
		t.Errorf("%+v, %v", out, err)
	}
	s.err = nil
	if out, err := n.Event(t.Context(), delivery(inbox, 1)); err != nil || out.Mailbox != "INBOX" {
		t.Errorf("%+v, %v", out, err)
	}
}

// TestNamesFail: if the store fails, Event returns the error, so that the event is sent later.
func TestNamesFail(t *testing.T) {
	s := newFakeStore()
	s.err = &mailbox.Error{Kind: mailbox.Unavailable, Op: "test"}
	n := NewNames(s)
	if _, err := n.Event(t.Context(), delivery(inbox, 1)); !errors.Is(err, s.err) {
		t.Error(err)
	}
	s.err = nil
	if out, err := n.Event(t.Context(), delivery(inbox, 1)); err != nil || out.Mailbox != "INBOX" {
		t.Error(out, err)
	}
}

// TestNamesBounded: if the cache is full, new names replace the old ones.
func TestNamesBounded(t *testing.T) {
	s := newFakeStore()
	theirs := s.boxes[2]
	for i := range maxNamed - 1 {
		s.boxes = append(s.boxes, mailstore.Info{ID: mailbox.ID{3, byte(i), byte(i >> 8), byte(i >> 16)}, Account: bob, Name: "x"})
	}
	n := NewNames(s)
	for _, e := range []mailbox.Event{{Account: bob, Mailbox: theirs.ID}, {Account: ada, Mailbox: inbox}} {
		if out, err := n.Event(t.Context(), e); err != nil || out.Mailbox != "INBOX" || n.boxes.Size() > maxNamed {
			t.Errorf("%q, %v, %d names are remembered", out.Mailbox, err, n.boxes.Size())
		}
	}
}
