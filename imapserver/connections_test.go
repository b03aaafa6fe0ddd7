package imapserver_test

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/mailbox"
)

// change changes alice in the store, and passes the event to the server.
func (h *host) change(c mailbox.UserChange) {
	h.t.Helper()
	if err := h.store.UpdateUser(h.t.Context(), named.Account(h.t.Context(), h.store, "alice"), c); err != nil {
		h.t.Fatal(err)
	}
	h.server.OnEvents([]mailbox.Event{mailbox.UserChanged(&h.user, c.LogsOut())})
}

// bob adds a second user.
func (h *host) bob() {
	h.t.Helper()
	if _, err := h.store.AddUser(h.t.Context(), mailbox.User{Name: "bob", Password: "bob's"}, nil); err != nil {
		h.t.Fatal(err)
	}
}

// ended checks that the connection ends with a BYE that begins with want.
func (c *client) ended(want string) {
	c.t.Helper()
	lines := c.gone()
	if len(lines) == 0 || !strings.HasPrefix(lines[len(lines)-1], want) {
		c.t.Errorf("the client got %q, want %q", lines, want)
	}
}

// TestNewPassword shows that a new password ends all connections of its user, parked or not, but no
// connections of other users. Other changes of a user end no connections.
func TestNewPassword(t *testing.T) {
	h := newHost(t, imapserver.DefaultSettings())
	h.bob()
	h.change(mailbox.UserChange{Password: new("old")})
	plain, secure := h.listen(imapserver.ListenerOptions{}), h.listen(imapserver.ListenerOptions{ImplicitTLS: true})
	other := h.greeted(plain)
	other.ok("LOGIN bob secret")
	clients := []*client{h.login(plain), h.login(plain), h.loginTLS(secure), h.login(plain).compress()}
	for _, c := range clients[1:] {
		c.idle()
	}
	busy := h.login(plain) // in the middle of a command
	busy.send("x APPEND INBOX {20}\r\n")
	busy.expect("+ ")

	h.change(mailbox.UserChange{Aliases: &[]string{"al"}, Admin: new(true), Disabled: new(false)})
	clients[0].ok("NOOP")
	start := time.Now()
	h.change(mailbox.UserChange{Password: new("new")})
	late := h.login(plain) // with the new password
	for _, c := range clients {
		c.ended("* BYE [EXPIRED] ")
	}
	if lines := busy.gone(); len(lines) > 0 {
		t.Errorf("the client in the middle of a command got %q", lines)
	}
	if n, err := h.server.LoggedOut(t.Context(), "alice", start); n != 5 || err != nil {
		t.Errorf("%d connections ended, %v; want 5", n, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if _, err := h.server.LoggedOut(ctx, "alice", start); err == nil {
		t.Error("a change is reported twice")
	}
	h.server.OnEvents([]mailbox.Event{mailbox.UserChanged(&h.user, true)}) // repeated
	late.ok("NOOP")
	other.ok("NOOP")
}

func TestDisabledAndRemoved(t *testing.T) {
	h := newHost(t, imapserver.DefaultSettings())
	addr := h.listen(imapserver.ListenerOptions{})
	c := h.login(addr)
	c.idle()
	h.change(mailbox.UserChange{Disabled: new(true)})
	c.ended("* BYE [CONTACTADMIN] this account was disabled")
	c = h.login(addr) // fakeAuth has no disabled users
	if err := h.store.RemoveUser(t.Context(), named.Account(t.Context(), h.store, "alice"), nil); err != nil {
		t.Fatal(err)
	}
	h.server.OnEvents([]mailbox.Event{mailbox.UserChanged(&h.user, true)})
	c.ended("* BYE [CONTACTADMIN] this account was removed")
}

// TestCompareUsers shows that lost events leave no connection open. Connections of users of
// backends stay open, because the store has no passwords for these users.
func TestCompareUsers(t *testing.T) {
	h := newHost(t, imapserver.DefaultSettings())
	h.bob()
	h.change(mailbox.UserChange{Password: new("old")})
	addr := h.listen(imapserver.ListenerOptions{})
	other := h.greeted(addr)
	other.ok("LOGIN bob secret")
	c := h.login(addr)
	c.idle()
	h.server.CompareUsers()
	c.done()
	if err := h.store.UpdateUser(t.Context(), named.Account(t.Context(), h.store, "alice"), mailbox.UserChange{Password: new("new")}); err != nil {
		t.Fatal(err)
	}
	h.server.CompareUsers()
	c.ended("* BYE [EXPIRED] ")
	other.ok("NOOP")
}

// TestCompareWithoutPassword: users who log in only with tokens have no password. CompareUsers ends
// their connections when they are removed, but never those of backends' users.
func TestCompareWithoutPassword(t *testing.T) {
	h := newHost(t, imapserver.DefaultSettings())
	login := h.shaped()
	local := login(func(*auth.Login) {})
	foreign := login(func(l *auth.Login) { l.Method, l.OnBackend = auth.ByBackend, true })
	h.server.CompareUsers()
	local.ok("NOOP")
	if err := h.store.RemoveUser(t.Context(), named.Account(t.Context(), h.store, "alice"), nil); err != nil {
		t.Fatal(err)
	}
	h.server.CompareUsers()
	local.ended("* BYE [CONTACTADMIN] this account was removed")
	foreign.ok("NOOP")
}

// A changingAuth checks credentials and then calls the function change, before the login is
// complete.
type changingAuth struct {
	fakeAuth
	change func()
}

func (a *changingAuth) Authenticate(ctx context.Context, remote netip.Addr, c auth.Credentials) (auth.Login, error) {
	u, err := a.fakeAuth.Authenticate(ctx, remote, c)
	a.change()
	return u, err
}

// TestNewPasswordDuringLogin shows that a connection with the old password ends, even if the event
// of the new password arrived before the login was complete.
func TestNewPasswordDuringLogin(t *testing.T) {
	h := newHost(t, imapserver.DefaultSettings())
	h.change(mailbox.UserChange{Password: new("old")})
	h.shutdown()
	h.options.Auth = &changingAuth{fakeAuth{store: h.store}, func() { h.change(mailbox.UserChange{Password: new("new")}) }}
	var err error
	if h.server, err = imapserver.New(h.options); err != nil {
		t.Fatal(err)
	}
	h.closed = false
	h.login(h.listen(imapserver.ListenerOptions{})).ended("* BYE [EXPIRED] ")
}

func TestConnections(t *testing.T) {
	h := newHost(t, imapserver.DefaultSettings())
	h.bob()
	h.greeted(h.listen(imapserver.ListenerOptions{})) // without a login
	addr := h.listen(imapserver.ListenerOptions{ImplicitTLS: true})
	c := h.loginTLS(addr)
	c.ok("ID (\"name\" \"Probe\x1b\" \"version\" \"1.2\")")
	c.ok("SELECT INBOX")
	other := h.greeted(h.listen(imapserver.ListenerOptions{}))
	other.ok("LOGIN bob secret")

	all := h.server.Connections(imapserver.Selection{}, 0, 10)
	if len(all) != 2 {
		t.Fatalf("%+v", all)
	}
	got := all[0]
	if got.User != "alice" || got.Address != netip.MustParseAddr("127.0.0.1") || got.Client != "Probe 1.2" || got.TLS != "TLS 1.3" || got.Mailbox != "INBOX" ||
		time.Since(got.Since) > testTimeout || got.Active.Before(got.Since) || all[1].User != "bob" || all[1].TLS != "" {
		t.Errorf("%+v", all)
	}
	if rest := h.server.Connections(imapserver.Selection{}, got.Number, 10); len(rest) != 1 || rest[0].LoginID != all[1].LoginID {
		t.Errorf("after the first: %+v", rest)
	}
	if first := h.server.Connections(imapserver.Selection{}, 0, 1); len(first) != 1 || first[0].LoginID != got.LoginID {
		t.Errorf("the first: %+v", first)
	}
	for _, none := range []imapserver.Selection{
		{User: "carol"}, {LoginID: "other-1"}, {LoginID: got.LoginID + "0"}, {LoginID: "x"}, {User: "bob", LoginID: got.LoginID}, {Address: netip.MustParsePrefix("127.0.0.2/32")},
	} {
		if n := h.server.Disconnect(none); n != 0 {
			t.Errorf("%+v ended %d connections", none, n)
		}
	}
	c.send("i IDLE\r\n")
	c.expect("+ ")
	if n := h.server.Disconnect(imapserver.Selection{LoginID: got.LoginID}); n != 1 {
		t.Errorf("%d connections ended, want 1", n)
	}
	c.ended("* BYE disconnected by an administrator")
	if n := h.server.Disconnect(imapserver.Selection{Address: netip.MustParsePrefix("127.0.0.0/8")}); n != 1 {
		t.Errorf("%d connections ended, want 1", n)
	}
	other.ended("* BYE ")
}

// TestLogOfLogins checks the lines that docs/reference/logs.md describes.
func TestLogOfLogins(t *testing.T) {
	h := newHost(t, imapserver.DefaultSettings())
	plain, secure := h.listen(imapserver.ListenerOptions{}), h.listen(imapserver.ListenerOptions{ImplicitTLS: true})
	lines := func(n int) (list []map[string]any) {
		t.Helper()
		h.await("the log has its lines", func() bool {
			for _, s := range h.log.take() {
				var line map[string]any
				if err := json.Unmarshal([]byte(s), &line); err != nil {
					t.Fatal(err)
				}
				list = append(list, line)
			}
			return len(list) >= n
		})
		return list
	}
	c := h.loginTLS(secure)
	c.ok("NOOP")
	c.ok("LOGOUT")
	c.gone()
	got := lines(2)
	for field, want := range map[string]any{"level": "info", "message": "login", "remote": "127.0.0.1", "user": "alice", "tls": "TLS 1.3", "mechanism": "LOGIN"} {
		if got[0][field] != want {
			t.Errorf("login: %s is %v, want %v", field, got[0][field], want)
		}
	}
	for field, want := range map[string]any{"message": "logout", "user": "alice", "commands": 3.0, "reason": "logout", "session": got[0]["session"]} {
		if got[1][field] != want {
			t.Errorf("logout: %s is %v, want %v", field, got[1][field], want)
		}
	}
	if seconds, ok := got[1]["seconds"].(float64); !ok || seconds < 0 || seconds > testTimeout.Seconds() {
		t.Errorf("logout: seconds is %v", got[1]["seconds"])
	}
	if in := got[1]["received"]; in != float64(len("t1 LOGIN alice secret\r\nt2 NOOP\r\nt3 LOGOUT\r\n")) {
		t.Errorf("%v bytes received", in)
	}
	c = h.greeted(plain)
	c.ok("AUTHENTICATE PLAIN AGFsaWNlAHNlY3JldA==")
	c.Close()
	got = lines(2)
	if got[0]["mechanism"] != "PLAIN" || got[0]["tls"] != "none" || got[1]["reason"] != "client disconnected" {
		t.Errorf("%v", got)
	}
}

// BenchmarkLogins measures whole connections with a login and a logout, with the log and without.
func BenchmarkLogins(b *testing.B) {
	for name, log := range map[string]zerolog.Logger{"logged": zerolog.New(io.Discard), "silent": zerolog.Nop()} {
		b.Run(name, func(b *testing.B) {
			h := newHost(b, imapserver.DefaultSettings())
			h.shutdown()
			h.options.Log = log
			var err error
			if h.server, err = imapserver.New(h.options); err != nil {
				b.Fatal(err)
			}
			h.closed = false
			addr := h.listen(imapserver.ListenerOptions{})
			b.ReportAllocs()
			for b.Loop() {
				c, err := net.Dial("tcp", addr)
				if err != nil {
					b.Fatal(err)
				}
				io.WriteString(c, "a LOGIN alice secret\r\nb LOGOUT\r\n")
				io.Copy(io.Discard, c)
				c.Close()
			}
		})
	}
}

// TestAppPasswordRevoked: only the connections with the revoked app password end.
func TestAppPasswordRevoked(t *testing.T) {
	h := newHost(t, imapserver.DefaultSettings())
	h.change(mailbox.UserChange{Password: new("own")})
	for _, name := range []string{"phone", "tablet"} {
		h.change(mailbox.UserChange{AddAppPassword: &mailbox.AppPassword{Name: name, Hash: name}})
	}
	login, clients := h.shaped(), make(map[string]*client)
	for _, hash := range []string{"own", "phone", "tablet"} {
		clients[hash] = login(func(l *auth.Login) {
			l.Hash = hash
			if hash != "own" {
				l.AppPassword = &mailbox.AppPassword{Name: hash, Hash: hash, SelfService: hash == "tablet"}
			}
		})
	}
	h.change(mailbox.UserChange{Password: new("new")})
	clients["own"].ended("* BYE [EXPIRED] the password was changed")
	h.change(mailbox.UserChange{RemoveAppPassword: new("phone")})
	clients["phone"].ended("* BYE [EXPIRED] this app password was revoked")
	h.server.CompareUsers()
	clients["tablet"].ok("NOOP")
	if err := h.store.UpdateUser(t.Context(), named.Account(t.Context(), h.store, "alice"), mailbox.UserChange{RemoveAppPassword: new("tablet")}); err != nil {
		t.Fatal(err)
	}
	h.server.CompareUsers()
	clients["tablet"].ended("* BYE [EXPIRED] this app password was revoked, or has ended")
}

func TestRenamed(t *testing.T) {
	h := newHost(t, imapserver.DefaultSettings())
	addr := h.listen(imapserver.ListenerOptions{})
	c := h.login(addr)
	c.idle()
	rename := mailbox.UserChange{Name: new("alicia"), Aliases: &[]string{"alice"}}
	if err := h.store.UpdateUser(t.Context(), named.Account(t.Context(), h.store, "alice"), rename); err != nil {
		t.Fatal(err)
	}
	now := h.user
	now.Name = "alicia"
	h.server.OnEvents(rename.Events("alice", &now))
	c.ended("* BYE [EXPIRED] this user has a new name")
	h.login(addr).ok("NOOP") // by the alias
}

// TestAgent: a connection of an administrator who has logged in for a user ends when the
// administrator could no longer log in for this user. A new password of the user does not end it.
func TestAgent(t *testing.T) {
	h := newHost(t, imapserver.DefaultSettings())
	h.bob()
	bob, err := h.store.User(t.Context(), "bob")
	if err != nil {
		t.Fatal(err)
	}
	change := func(c mailbox.UserChange) {
		t.Helper()
		if err := h.store.UpdateUser(t.Context(), named.Account(t.Context(), h.store, "bob"), c); err != nil {
			t.Fatal(err)
		}
		h.server.OnEvents(c.Events("bob", &bob))
	}
	change(mailbox.UserChange{Admin: new(true)})
	login := h.shaped()
	asBob := func(l *auth.Login) { l.Hash, l.Agent = "bob's", &auth.Agent{Name: "bob", Account: bob.Account} }
	c := login(asBob)
	h.change(mailbox.UserChange{Password: new("new")})
	c.ok("NOOP")
	for _, name := range []string{"alice", "bob"} {
		if list := h.server.Connections(imapserver.Selection{User: name}, 0, 10); len(list) != 1 || list[0].User != "alice" || list[0].Agent != "bob" {
			t.Errorf("connections of %s: got %+v, want one of alice with the agent bob", name, list)
		}
	}
	change(mailbox.UserChange{Password: new("other")})
	c.ended("* BYE [EXPIRED] the administrator's login")
	change(mailbox.UserChange{Password: new("bob's")})
	c = login(asBob)
	h.change(mailbox.UserChange{Disabled: new(true)})
	c.ended("* BYE [CONTACTADMIN] this account was disabled")
	h.change(mailbox.UserChange{Disabled: new(false)})
	c = login(asBob)
	change(mailbox.UserChange{Admin: new(false)})
	c.ended("* BYE [EXPIRED] the administrator's login")
}

// A shapedAuth changes the result of each login by the function shape.
type shapedAuth struct {
	fakeAuth
	shape atomic.Pointer[func(*auth.Login)]
}

func (a *shapedAuth) Authenticate(ctx context.Context, remote netip.Addr, c auth.Credentials) (auth.Login, error) {
	u, err := a.fakeAuth.Authenticate(ctx, remote, c)
	(*a.shape.Load())(&u)
	return u, err
}

// shaped starts the server again. The returned function logs alice in, and lets shape change the
// auth.Login that the server gets from this login.
func (h *host) shaped() func(shape func(*auth.Login)) *client {
	h.t.Helper()
	h.shutdown()
	a := &shapedAuth{store: h.store}
	h.options.Auth = a
	var err error
	if h.server, err = imapserver.New(h.options); err != nil {
		h.t.Fatal(err)
	}
	h.closed = false
	addr := h.listen(imapserver.ListenerOptions{})
	return func(shape func(*auth.Login)) *client {
		h.t.Helper()
		a.shape.Store(&shape)
		return h.login(addr)
	}
}
