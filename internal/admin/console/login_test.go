package console

import (
	"context"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/mailbox"
)

func TestLogin(t *testing.T) {
	s := newSite(t, nil)
	b := newBrowser(t, s)
	b.get("/users").sees("Log in").misses(ada)
	b.logIn(ada, "wrong").has(http.StatusForbidden).sees("The name or the password is wrong.")
	b.logIn("nobody@example.org", "wrong").has(http.StatusForbidden).sees("The name or the password is wrong.")
	b.logIn("@", "wrong").has(http.StatusForbidden).sees("The name or the password is wrong.")
	b.logIn(" ADA@example.org", adaPassword).has(http.StatusOK).sees("My account", ada)

	phone, err := s.o.Admin.Do(t.Context(), admin.AddAppPassword{User: ada, Name: "Phone"})
	if err != nil {
		t.Fatal(err)
	}
	newBrowser(t, s).logIn(ada, phone.Password).has(http.StatusForbidden).sees("This is an app password")

	b.press("Log out").sees("Log in")
	b.get("/account").sees("Log in").misses(ada)
	for _, secret := range []string{adaPassword, rootPassword, phone.Password, "wrong"} {
		if strings.Contains(s.log.String(), secret) {
			t.Errorf("the log has the password %q", secret)
		}
	}
}

// TestRefusedLogins: the page explains why a login failed, and internal causes are only in the log.
func TestRefusedLogins(t *testing.T) {
	for err, want := range map[error]string{
		auth.ErrDisabled:  "This account is disabled.",
		auth.ErrThrottled: "There were too many failed logins.",
		auth.ErrExpired:   "Your password has expired.",
		&mailbox.Error{Kind: mailbox.NonExistent, Op: "log in"}:                    "Your mail is on another server",
		&mailbox.Error{Kind: mailbox.Unavailable, Op: "log in", Text: "secret-42"}: "The password cannot be checked at the moment.",
	} {
		s := newSite(t, func(o *Options) {
			o.Login = func(context.Context, netip.Addr, string, string) (auth.Login, error) { return auth.Login{}, err }
		})
		newBrowser(t, s).logIn(ada, adaPassword).sees(want).misses("secret-42")
	}
}

// TestCookie: only the server reads the cookie of a login, and only the host itself can set it.
func TestCookie(t *testing.T) {
	s := newSite(t, nil)
	for _, c := range []struct{ scheme, proto, want string }{
		{"https", "", "__Host-starling-login=; Path=/; HttpOnly; Secure; SameSite=Strict"},
		{"http", "", "starling-login=; Path=/; HttpOnly; SameSite=Strict"},
		{"http", "https", "__Host-starling-login=; Path=/; HttpOnly; Secure; SameSite=Strict"}, // behind a proxy
	} {
		w := &cookies{header: http.Header{}}
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, c.scheme+"://mail.example.org/", nil)
		if err != nil {
			t.Fatal(err)
		}
		r.RemoteAddr = "127.0.0.1:1"
		r.Header.Set("X-Forwarded-For", "192.0.2.1")
		r.Header.Set("X-Forwarded-Proto", c.proto)
		from := s.clientOf(r)
		from.https = from.https || c.scheme == "https"
		setCookie(w, from, loginCookie, "secret")
		if got := strings.Replace(w.header.Get("Set-Cookie"), "secret", "", 1); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

type cookies struct {
	http.ResponseWriter
	header http.Header
}

func (c *cookies) Header() http.Header { return c.header }

// TestLoginEnds: changes of the user end the login immediately.
func TestLoginEnds(t *testing.T) {
	for name, change := range map[string]admin.Operation[admin.None]{
		"password": admin.SetPassword{User: ada, Password: "a new password"},
		"disabled": admin.SetDisabled{User: ada, Disabled: true},
		"removed":  admin.RemoveUser{User: ada},
	} {
		s := newSite(t, nil)
		b := newBrowser(t, s).logIn(ada, adaPassword).sees("My account")
		if _, err := s.o.Admin.Do(t.Context(), change); err != nil {
			t.Fatal(name, err)
		}
		b.get("/account").sees("Log in").misses("My account")
		if name == "disabled" {
			if _, err := s.o.Admin.Do(t.Context(), admin.SetDisabled{User: ada, Disabled: false}); err != nil {
				t.Fatal(err)
			}
			b.get("/account").misses("My account")
		}
	}
}

// TestLateForms: a form that is sent after the end of the login comes back after the next login.
func TestLateForms(t *testing.T) {
	s := newSite(t, nil)
	b := newBrowser(t, s)
	late := func(user, password, path, button string, fields ...string) *browser {
		t.Helper()
		b.logIn(user, password).get(path)
		s.endLogins(t, user)
		return b.press(button, fields...).has(http.StatusForbidden).sees("Your login has ended.").press("Log in", "user", user, "password", password)
	}
	late(root, rootPassword, "/user?name="+ada, "Set", "storage", "2 GiB", "messages", "").sees("Set the quota of ada@example.org to 2.00 GiB").press("Set the quota").sees("of 2.00 GiB")
	late(ada, adaPassword, "/account", "Create a password", "name", "Phone").sees("Send the form again?").press("Send again").sees("Your new app password")
	late(ada, adaPassword, "/account", "Change the password", "current", adaPassword, "new", "0123456789", "again", "0123456789").sees("please enter the passwords again", "Phone")
	late(ada, adaPassword, "/account", "Disconnect").press("Disconnect").sees("Ended: 1 connection.")

	b.logIn(root, rootPassword).get("/user?name=" + ada)
	s.endLogins(t, root)
	b.press("Disable").press("Log in", "user", ada, "password", adaPassword).has(http.StatusForbidden).sees("only possible for administrators")
	b.get("/account")
	s.endLogins(t, ada)
	if b.press("Change the password", "current", adaPassword, "new", "0123456789"); strings.Contains(b.raw, adaPassword) || strings.Contains(b.raw, "0123456789") {
		t.Error("the login page has a password")
	}
	b.get("/account") // in another tab, and then in the first tab:
	first := *b.logIn(ada, adaPassword).get("/account")
	b.logIn(ada, adaPassword)
	first.press("Create a password", "name", "Tablet").sees("Send the form again?").press("Send again").sees("Your new app password")
	b.press("Log out")
	second := *b // a tab with the login page, while the user logs in in another one
	b.press("Log in", "user", ada, "password", adaPassword).sees("My account")
	second.press("Log in", "user", ada, "password", adaPassword).sees("My account")
	second.press("Log out").press("Log in", "user", root, "password", rootPassword).sees("Overview")

	// After the login, the browser opens the page that it has asked for, but never another server's.
	b = newBrowser(t, s).get("/user?name="+ada).press("Log in", "user", root, "password", rootPassword).sees("lovelace@example.org")
	for _, path := range []string{"//evil.example/account", `/\evil.example/account`, "https://evil.example/account"} {
		b.get("/login").press("Log in", "user", root, "password", rootPassword, "path", path)
		if b.at.Host != "mail.example.org" {
			t.Errorf("%s leads to %s", path, b.at)
		}
	}
}

// TestRightsEnd: somebody who is no longer an administrator sees no other users.
func TestRightsEnd(t *testing.T) {
	s := newSite(t, nil)
	b := newBrowser(t, s).logIn(root, rootPassword).get("/users").sees(ada)
	if err := s.store.UpdateUser(t.Context(), named.Account(t.Context(), s.store, root), mailbox.UserChange{Admin: new(false)}); err != nil {
		t.Fatal(err)
	}
	b.get("/users").has(http.StatusForbidden).misses(ada)
}

// endLogins ends all logins of a user.
func (s *site) endLogins(t *testing.T, user string) {
	t.Helper()
	none := func([]mailbox.ConsoleLogin) []mailbox.ConsoleLogin { return nil }
	if err := s.store.UpdateUser(t.Context(), named.Account(t.Context(), s.store, user), mailbox.UserChange{ConsoleLogins: &none}); err != nil {
		t.Fatal(err)
	}
}

// TestNodes: a login holds on all nodes and after a restart, until it ends on one of them.
func TestNodes(t *testing.T) {
	s := newSite(t, nil)
	node := func() *Server { // another node, or the same one after a restart
		other, err := New(s.o)
		if err != nil {
			t.Fatal(err)
		}
		return other
	}
	b := newBrowser(t, s).logIn(root, rootPassword).get("/user?name=" + ada).press("Disable")
	b.server = node()
	b.press("Disable the user").sees("The user is disabled.")
	b.server = node()
	b.get("/users").misses("The user is disabled.") // told already
	old := *b
	old.jar = newBrowser(t, s).jar
	old.jar.SetCookies(b.at, b.jar.Cookies(b.at))
	b.press("Log out").sees("Log in")
	for _, server := range []http.Handler{s, node()} {
		old.server = server
		old.get("/users").sees("Log in").misses(ada)
	}
}

// A fullStore cannot be written, because its disk is full.
type fullStore struct{ mailstore.Store }

func (fullStore) UpdateUser(context.Context, mailbox.AccountID, mailbox.UserChange) error {
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: "change user", Text: "the disk is full"}
}

// TestLoginWithFullDisk: administrators can look for the cause.
func TestLoginWithFullDisk(t *testing.T) {
	s := newSite(t, nil)
	s.logins.users = fullStore{s.store}
	b := newBrowser(t, s).logIn(root, rootPassword).sees("Overview")
	b.get("/users").sees(ada).press("Log out").has(http.StatusServiceUnavailable).get("/users").sees("Log in")
	if len(s.logins.unsaved) > 0 {
		t.Error("the login is still in memory")
	}
}

func TestLoginTimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := memory.New(memory.Options{}).Open(memory.Node{})
		l := &logins{users: store, idle: 10 * time.Minute, longest: time.Hour, perUser: 2}
		add := func(name string) string {
			if _, err := store.AddUser(t.Context(), mailbox.User{Name: name}, nil); err != nil && mailbox.KindOf(err) != mailbox.AlreadyExists {
				t.Fatal(err)
			}
			u, err := store.User(t.Context(), name)
			if err != nil {
				t.Fatal(err)
			}
			return l.add(t.Context(), u, u.Name, mailbox.SourceLogin{}).secret
		}
		holds := func(secret string, use, want bool) {
			t.Helper()
			if _, ok, err := l.find(t.Context(), secret, use); ok != want || err != nil {
				t.Errorf("found: %v, %v", ok, err)
			}
		}
		idle, live, used := add("a"), add("b"), add("c")
		for range 7 {
			time.Sleep(8 * time.Minute)
			if _, _, err := l.find(t.Context(), live, false); err != nil {
				t.Error(err)
			}
			holds(used, true, true)
		}
		holds(idle, true, false)
		holds(live, true, false) // new values on an open page do not prolong the login
		time.Sleep(4 * time.Minute)
		holds(used, true, false) // after an hour

		first := add("a")
		time.Sleep(time.Minute)
		second := add("a")
		time.Sleep(time.Minute)
		holds(first, true, true)
		third, other := add("a"), add("b")
		holds(first, true, true)
		holds(second, true, false) // the one that was used least recently
		holds(third, true, true)
		holds(other, true, true)
		if u, err := store.User(t.Context(), "a"); err != nil || len(u.ConsoleLogins) != 2 {
			t.Errorf("%+v, %v", u.ConsoleLogins, err)
		}
	})
}

func TestNotice(t *testing.T) {
	for _, n := range []notice{{}, {Text: "Ended: 1 connection.", forwarder: "a~ü"}, {Text: "„größer“ is not a size.", Wrong: true}} {
		if got := parseNotice(n.String()); got != n {
			t.Errorf("%+v, want %+v", got, n)
		}
	}
	if long := (notice{Text: strings.Repeat("ü", 3000), Wrong: true}).String(); len(long) > 3000 {
		t.Errorf("a notice has %d bytes", len(long))
	}
	if got := parseNotice("<b>"); got != (notice{}) {
		t.Errorf("%+v", got)
	}
}

// TestForeignForms: another website cannot send forms with the user's cookies.
func TestForeignForms(t *testing.T) {
	s := newSite(t, nil)
	b := newBrowser(t, s).logIn(ada, adaPassword)
	for _, token := range []string{"", "wrong"} {
		b.get("/account").press("Disconnect all devices", "sure", "yes", "token", token).sees("Disconnect all devices of ada@example.org?")
		b.get("/account").press("Create a password", "name", "Phone", "token", token).has(http.StatusForbidden).sees("nothing was changed")
	}
	b.get("/account")
	b.header.Set("Sec-Fetch-Site", "cross-site")
	b.press("Disconnect all devices", "sure", "yes").has(http.StatusForbidden).sees("another website")
	if len(s.clients.list) != 3 {
		t.Error("a connection was ended")
	}
	delete(b.header, "Sec-Fetch-Site")
	b.get("/account").sees("You have no app passwords yet.")
	newBrowser(t, s).get("/login").press("Log in", "token", "wrong", "user", ada, "password", adaPassword).has(http.StatusForbidden)
}

func TestClientAddress(t *testing.T) {
	s := newSite(t, func(o *Options) {
		o.Proxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("10.0.0.0/8")}
	})
	for _, c := range []struct {
		peer, forwarded, want string
		known                 bool
	}{
		{"203.0.113.1:5", "", "203.0.113.1", true},
		{"[::ffff:203.0.113.1]:5", "", "203.0.113.1", true},
		{"203.0.113.1:5", "127.0.0.1", "203.0.113.1", false},
		{"127.0.0.1:5", "203.0.113.1", "203.0.113.1", true},
		{"127.0.0.1:5", "192.168.0.1, 203.0.113.1, 10.0.0.1", "203.0.113.1", true}, // the browser has sent the first address
		{"127.0.0.1:5", "", "127.0.0.1", false},
		{"127.0.0.1:5", "192.168.0.1, nonsense", "127.0.0.1", false},
	} {
		r := &http.Request{RemoteAddr: c.peer, Header: http.Header{}}
		if c.forwarded != "" {
			r.Header.Set("X-Forwarded-For", c.forwarded)
		}
		if got := s.clientOf(r); got.address.String() != c.want || got.known != c.known {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}
