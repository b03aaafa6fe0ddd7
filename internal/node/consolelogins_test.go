package node

import (
	"net/url"
	"os"
	"testing"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/mailbox"
)

// TestConsoleFollowsSource: an outage ends no login, and a login that has ended does not come back.
func TestConsoleFollowsSource(t *testing.T) {
	t.Parallel()
	p := runSitePair(t, "")
	p.writeSource("ada:{PLAIN}first\n")
	browser := p.logInToConsole("ada", "first")
	browser.site = p.nodes[1]
	p.must(os.Remove(p.path("staff")))
	if !browser.loggedIn() {
		t.Error("an outage of the source has ended the login")
	}
	p.writeSource("")
	if browser.loggedIn() {
		t.Error("the login outlives its user")
	}
	p.writeSource("ada:{PLAIN}first\n")
	if browser.loggedIn() {
		t.Error("the login has come back")
	}
}

// TestConsoleLoginOfEarlierVersion: such a login does not say which source has verified it.
func TestConsoleLoginOfEarlierVersion(t *testing.T) {
	t.Parallel()
	p := runSitePair(t, "")
	p.writeSource("ada:{PLAIN}first\n")
	browser := p.logInToConsole("ada", "first")
	strip := func(old []mailbox.ConsoleLogin) []mailbox.ConsoleLogin {
		return []mailbox.ConsoleLogin{{Key: old[0].Key, Began: old[0].Began, Used: old[0].Used}}
	}
	p.must(p.local.UpdateUser(t.Context(), named.Account(t.Context(), p.local, "ada@example.org"), mailbox.UserChange{ConsoleLogins: &strip}))
	if !browser.loggedIn() {
		t.Error("the login has ended without a change")
	}
	p.writeSource("")
	if browser.loggedIn() {
		t.Error("the login outlives its user")
	}
}

// TestDisconnectingDevicesKeepsConsoleLogin: only a kick of the whole user ends all console logins.
func TestDisconnectingDevicesKeepsConsoleLogin(t *testing.T) {
	t.Parallel()
	p := runSitePair(t, "")
	administer(p.testSite, admin.NewUser{Name: "ada", Password: "first"})
	mine, other := p.logInToConsole("ada", "first"), p.nodes[1].logInToConsole("ada", "first")
	administer(p.testSite, admin.Disconnect{User: "ada", LoginID: "x-1"})
	if !mine.loggedIn() || !other.loggedIn() {
		t.Error("the end of one connection has ended a console login")
	}
	mine.submit("/account", "/do", url.Values{"do": {"end all mine"}, "sure": {"yes"}})
	if !mine.loggedIn() || other.loggedIn() {
		t.Errorf("this browser is logged in: %v, the other one: %v", mine.loggedIn(), other.loggedIn())
	}
}

// TestKickOfConfiguredAdministrator: the logins of console.admin_user are only in the node's memory.
func TestKickOfConfiguredAdministrator(t *testing.T) {
	t.Parallel()
	s := runSite(t, `
		store.kind = "none"
		upstream = [{ name = "far", address = "127.0.0.1:1", users = ["*"] }]
		console = { listen = "127.0.0.1:0", tls = false, admin_user = "root", admin_password = "correct horse" }`)
	browser := s.logInToConsole("root", "correct horse")
	administer(s, admin.Disconnect{User: "ada"})
	if !browser.loggedIn() {
		t.Error("the kick of another user has ended the login")
	}
	administer(s, admin.Disconnect{User: "root"})
	if browser.loggedIn() {
		t.Error("the login outlives the kick")
	}
}
