package node

import (
	"net/netip"
	"net/url"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
)

// replaceHashSilently gives a user another password without an event, as if that had not arrived yet.
func (s *testSite) replaceHashSilently(user, password string) {
	u, err := s.local.User(s.t.Context(), user)
	s.must(err)
	hash, err := s.hasher.Hash(s.t.Context(), password)
	s.must(err)
	s.must(s.local.RenewPassword(s.t.Context(), user, u.Password, hash))
}

// TestConsoleIgnoresCachedLogins: a password that only the cache has opens no console, and changes no password.
func TestConsoleIgnoresCachedLogins(t *testing.T) {
	t.Parallel()
	s := runSite(t, "auth.throttle = false\n"+`console = { listen = "127.0.0.1:0", tls = false }`)
	ada := administer(s, admin.NewUser{Name: "ada", Password: "first password", Aliases: []string{"info"}}).Name
	if s.logInToConsole(ada, "first password") == nil {
		t.Fatal("the console refuses the right password")
	}
	s.replaceHashSilently(ada, "second password")
	if s.logInByIMAP(ada, "first password") == nil {
		t.Fatal("the login is not in the cache")
	}
	if s.logInToConsole(ada, "first password") != nil {
		t.Error("the old password opens the console")
	}

	// The cache has an entry for each name, so the alias leaves the old password there.
	browser := s.logInToConsole("info", "second password")
	if browser == nil {
		t.Fatal("the console refuses the new password")
	}
	changePassword := func(current string) (isChanged bool) {
		browser.submit("/account", "/password", url.Values{"current": {current}, "new": {"third password"}, "again": {"third password"}})
		return !browser.loggedIn()
	}
	if s.logInByIMAP(ada, "first password") == nil {
		t.Fatal("the login is not in the cache")
	}
	if changePassword("first password") {
		t.Error("the old password changes the new one")
	}
	if !changePassword("second password") {
		t.Error("the new password cannot be changed")
	}
}

// TestRevocationMarksSessions: when a change returns, a command that was waiting for its literal writes
// nothing. That must not depend on listeners that run later.
func TestRevocationMarksSessions(t *testing.T) {
	t.Parallel()
	for _, delivery := range []string{"mixed", "async"} {
		s := runSite(t, `eventbus.delivery = "`+delivery+`"`)
		ada := administer(s, admin.NewUser{Name: "ada", Password: "secret"}).Name
		client := s.logInByIMAP(ada, "secret")
		_, err := client.Write([]byte("a APPEND INBOX {1}\r\n"))
		s.must(err)
		_, err = client.ReadLine()
		s.must(err)
		administer(s, admin.LockUser{User: ada})
		_, err = client.Write([]byte("x\r\n"))
		s.must(err)
		if line, _ := client.ReadLine(); !strings.HasPrefix(line, "* BYE") {
			t.Errorf("%s: got %q", delivery, line)
		}
	}
}

// TestRehashEndsNoSession: another login replaces the hash of an open session, and then the session compares it.
func TestRehashEndsNoSession(t *testing.T) {
	t.Parallel()
	s := runSite(t, "")
	ada := administer(s, admin.NewUser{Name: "ada", Password: "secret"}).Name
	client := s.logInByIMAP(ada, "secret")
	costly, err := auth.NewHasher(auth.HashOptions{Memory: 1 << 10, Time: 9, Threads: 1})
	s.must(err)
	otherNode := auth.New(auth.Options{Users: s.local, Names: s.names, Hasher: costly, Renew: s.local.RenewPassword})
	_, err = otherNode.Authenticate(t.Context(), netip.Addr{}, auth.Credentials{User: ada, Password: "secret"})
	s.must(err)
	if otherNode.Stats().Renewed != 1 {
		t.Fatal("the hash was not replaced")
	}
	administer(s, admin.SetAliases{User: ada, Aliases: []string{"info"}}) // marks the session
	if answer, ok := client.do("CREATE Work"); !ok {
		t.Errorf("got %q", answer)
	}
}

// TestLockCountsAllProtocols: the count that "imapd user lock" prints has the sessions of POP3.
func TestLockCountsAllProtocols(t *testing.T) {
	t.Parallel()
	s, logIn := passthroughNode(t)
	logIn("own password")
	logIn("own password")
	if _, err := s.Admin().Do(t.Context(), admin.LockUser{User: "ada"}); err != nil {
		t.Fatal(err)
	}
	ended, err := s.Admin().Do(t.Context(), admin.CountLoggedOut{User: "ada"})
	if err != nil || ended.Connections != 2 {
		t.Errorf("%+v, %v", ended, err)
	}
}
