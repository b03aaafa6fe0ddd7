package console

import (
	"net/netip"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/mailbox"
)

// TestRefusals: administrators see why somebody cannot log in, also with a misspelled name.
func TestRefusals(t *testing.T) {
	s := newSite(t, nil)
	address, now := netip.MustParseAddr("192.0.2.7"), time.Now()
	s.clients.refusals = []auth.Refusal{
		{User: "Lovelace@example.org", Address: address, Reason: "wrong-password", Count: 3, Last: now.Add(-time.Minute), Node: "n2"},
		{User: ada, Reason: "throttled", Count: 1, Last: now, Node: "n1"},
		{User: "<i>aba</i>@example.org", Address: address, Protocol: "pop3", Reason: "unknown-user", Count: 7, Last: now},
	}
	s.clients.lockouts = []auth.Lockout{{Wait: 90 * time.Second, Node: "n1"}, {Address: netip.PrefixFrom(address, 32), Wait: 5 * time.Second}}
	b := newBrowser(t, s).logIn(root, rootPassword).get("/user?name=" + ada).misses("aba")
	b.sees("After wrong passwords, logins from new addresses on n1 have to wait for 1 minute.", "logins from 192.0.2.7 have to wait for 5 seconds.",
		"login throttled after too many wrong passwords", "login wrong password")
	b.get("/users?search=aba").sees("No name has", "<i>aba</i>@example.org pop3 unknown user 192.0.2.7").misses("Lovelace")
	b.get("/user?name=" + root).sees("has been refused recently").misses("Lovelace")

	for _, c := range []struct {
		change mailbox.UserChange
		want   string
	}{
		{mailbox.UserChange{Password: new("")}, "The user has no password here."},
		{mailbox.UserChange{Password: new(mailbox.LockMark + "hash")}, "The user is locked"},
		{mailbox.UserChange{Disabled: new(true)}, "The user is disabled."},
	} {
		if err := s.store.UpdateUser(t.Context(), named.Account(t.Context(), s.store, ada), c.change); err != nil {
			t.Fatal(err)
		}
		b.get("/user?name=" + ada).sees(c.want)
	}
}
