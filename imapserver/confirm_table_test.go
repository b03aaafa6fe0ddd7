package imapserver

import (
	"slices"
	"testing"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// TestWritesAreConfirmed: the table trusts no command of a guest that changes data. APPEND is confirmed
// by the store instead, as TestRevocations shows.
func TestWritesAreConfirmed(t *testing.T) {
	trustedForOwners := []string{"STORE", "UID STORE"}
	for name, spec := range commands {
		if spec.trusted == nil || !changesData(name) || name == "APPEND" {
			continue
		}
		if spec.trusted(&conn{session: &session{guest: true}}) {
			t.Errorf("%s of a guest is not confirmed", name)
		}
		if spec.trusted(&conn{session: &session{}}) != slices.Contains(trustedForOwners, name) {
			t.Errorf("%s of an owner: only STORE is trusted", name)
		}
	}
}

// TestStoreConfirmsOnlyPlainLogins: the store knows only the user's name and password. It would miss the
// revocation of anything else.
func TestStoreConfirmsOnlyPlainLogins(t *testing.T) {
	newConn := func() *conn {
		c := &conn{connBuffers: new(connBuffers)}
		c.srv = &Server{opts: Options{SharedStore: true}}
		c.stored = new(storedLogin)
		return c
	}
	if !appendsAsOwner(newConn()) {
		t.Error("a plain login costs a further query")
	}
	for name, change := range map[string]func(*conn){
		"app password":     func(c *conn) { c.user.appPassword = new(mailbox.AppPassword) },
		"administrator":    func(c *conn) { c.user.Admin = true },
		"for another user": func(c *conn) { c.user.Agent = new(auth.Agent) },
		"alias":            func(c *conn) { c.user.aliases = &connAliases{used: []string{"sales"}} },
		"guest":            func(c *conn) { c.session = &session{guest: true} },
		"backend":          func(c *conn) { c.stored = nil },
		"embedded store":   func(c *conn) { c.srv.opts.SharedStore = false },
	} {
		c := newConn()
		change(c)
		if appendsAsOwner(c) {
			t.Errorf("%s: APPEND is left to the store", name)
		}
	}
}
