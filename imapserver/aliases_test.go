package imapserver_test

import (
	"testing"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/mailbox"
)

// TestChangesThatTakeNothingAway: such changes end no connection, even after the hash of the password
// was renewed.
func TestChangesThatTakeNothingAway(t *testing.T) {
	h := newHost(t, imapserver.DefaultSettings())
	h.change(mailbox.UserChange{Password: new("old"), Aliases: &[]string{"info"}})
	c := h.shaped()(func(*auth.Login) {})
	h.change(mailbox.UserChange{Admin: new(false)})
	if err := h.store.RenewPassword(t.Context(), "alice", "old", "renewed"); err != nil {
		t.Fatal(err)
	}
	for _, change := range []mailbox.UserChange{{Aliases: &[]string{"info", "sales"}}, {Aliases: new([]string)}, {Admin: new(true)}} {
		h.change(change)
		c.ok("NOOP")
	}
}

// TestLostEventOfDemotion: CompareUsers finds it.
func TestLostEventOfDemotion(t *testing.T) {
	h := newHost(t, imapserver.DefaultSettings())
	h.change(mailbox.UserChange{Admin: new(true)})
	login := h.shaped()
	admin, phone := login(func(*auth.Login) {}), login(func(l *auth.Login) { l.Admin = false })
	if err := h.store.UpdateUser(t.Context(), named.Account(t.Context(), h.store, "alice"), mailbox.UserChange{Admin: new(false)}); err != nil {
		t.Fatal(err)
	}
	h.server.CompareUsers()
	admin.ended("* BYE [EXPIRED] this user is no longer an administrator")
	phone.ok("NOOP")
}
