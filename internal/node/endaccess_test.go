package node

import (
	"fmt"
	"net/netip"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/emersion/go-sasl"

	"github.com/starling-mail/starling/e2e/slapd"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
)

// TestEndAccess crosses each way to end a user's access with each kind of source and credential. It
// is the table in docs/guides/users.md.
func TestEndAccess(t *testing.T) {
	t.Parallel()
	const (
		all         = "password console-login own-app-password issued-app-password token certificate phone"
		independent = "issued-app-password token certificate"
	)
	// A reach has the credentials that work at first, after a removal, and after a new password.
	type reach struct{ atFirst, removed, newPassword string }
	seesPassword := reach{all, "", independent}
	seesUser := reach{all, "", "own-app-password " + independent + " phone"}
	seesNothing := reach{strings.Replace(all, "own-app-password ", "", 1), independent + " phone", independent + " phone"}
	for name, kind := range map[string]struct {
		open func(*testSite) directory
		reach
	}{
		"store":           {storeDirectory, seesPassword},
		"file":            {fileDirectory, seesPassword},
		"sql":             {sqlDirectory("SELECT '{PLAIN}' || secret AS password FROM users WHERE login || '@example.org' = {user}"), seesPassword},
		"ldap":            {ldapDirectory(`base = "` + slapd.Suffix + `", filter = "(mail={user})"`), seesUser},
		"http":            {webDirectory("http", `url = "URL/login", lookup_url = "URL/lookup"`), seesUser},
		"sql-password":    {sqlDirectory("SELECT secret = {password} AS allowed FROM users WHERE login || '@example.org' = {user}"), seesNothing},
		"ldap-user-dn":    {ldapDirectory(`user_dn = "uid={local},` + slapd.People + `", users = ["*@example.org"]`), seesNothing},
		"http-only-login": {webDirectory("http", `url = "URL/login"`), seesNothing},
		"nginx":           {webDirectory("nginx", `url = "URL/nginx"`), seesNothing},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newTestSite(t)
			users := kind.open(s)
			s.start(s.configure(users.keys+"\n"+tokenKeys(s)+`
				auth.throttle = false
				console = { listen = "127.0.0.1:0", tls = false }
				push = { ntfy = ["https://127.0.0.1:1"] }`), Options{})
			kick := func(user string) {
				if users.keys != "" {
					administer(s, admin.Disconnect{User: user})
				}
			}
			for user, way := range map[string]struct {
				end  func(user string)
				left string
			}{
				"locked":   {func(user string) { administer(s, admin.LockUser{User: user}) }, ""},
				"disabled": {func(user string) { administer(s, admin.SetDisabled{User: user, Disabled: true}) }, ""},
				"removed": {func(user string) {
					users.remove(user)
					kick(user)
				}, kind.removed},
				"reset": {func(user string) {
					users.set(user, "second")
					kick(user)
				}, kind.newPassword},
			} {
				users.set(user, "first")
				held := s.collectCredentials(user, "first")
				if got := held.working(); got != kind.atFirst {
					t.Fatalf("%s: at first these work: %s; want %s", user, got, kind.atFirst)
				}
				way.end(user)
				if got := held.working(); got != way.left {
					t.Errorf("%s: these work: %s; want %s", user, got, way.left)
				}
				if way.left == "" {
					continue
				}
				administer(s, admin.LockUser{User: user})
				if got := held.working(); got != "" {
					t.Errorf("%s, and then locked: these work: %s", user, got)
				}
			}
		})
	}
}

// heldCredentials are all means of access of one user.
type heldCredentials struct {
	site                     *testSite
	user, password           string
	ownPassword, issuedByCLI string // app passwords; the console may have refused the first
	browser                  *consoleClient
}

var shownAppPassword = regexp.MustCompile(`(?:[a-z2-7]{4} ){4}[a-z2-7]{4}`)

func (s *testSite) collectCredentials(user, password string) heldCredentials {
	c := heldCredentials{site: s, user: user, password: password, browser: s.logInToConsole(user, password)}
	if c.browser == nil {
		s.t.Fatalf("%s cannot log in to the console", user)
	}
	c.browser.submit("/account", "/app-password", url.Values{"name": {"Own"}})
	status, page := c.browser.read(c.browser.Get(c.browser.url("/app-password?name=Own")))
	if status == 200 {
		c.ownPassword = shownAppPassword.FindString(page)
	}
	c.browser.submit("/account", "/do", url.Values{
		"do": {"add device"}, "sure": {"yes"}, "server": {"ntfy https://127.0.0.1:1"}, "topic": {user}, "folder": {"INBOX"},
	})
	c.issuedByCLI = administer(s, admin.AddAppPassword{User: user, Name: "Issued"}).Password
	return c
}

// working returns the kinds of the credentials that work.
func (c heldCredentials) working() string {
	var kinds []string
	add := func(kind string, works bool) {
		if works {
			kinds = append(kinds, kind)
		}
	}
	add("password", c.opensIMAP(c.password))
	add("console-login", c.browser.loggedIn())
	add("own-app-password", c.ownPassword != "" && c.opensIMAP(c.ownPassword))
	add("issued-app-password", c.opensIMAP(c.issuedByCLI))
	add("token", c.passesSASL(auth.XOAuth2, fmt.Sprintf("user=%s\x01auth=Bearer %[1]s\x01\x01", c.user)))
	add("certificate", c.passesSASL(sasl.External, ""))
	devices, _ := c.site.Admin().Do(c.site.t.Context(), admin.ListDevices{User: c.user}) // the user may be removed
	add("phone", len(devices) == 1 && devices[0].Suspended == "")
	return strings.Join(kinds, " ")
}

func (c heldCredentials) opensIMAP(password string) bool {
	client := c.site.logInByIMAP(c.user, password)
	if client != nil {
		client.Close()
	}
	return client != nil
}

// passesSASL runs an exchange for a client whose certificate names the user.
func (c heldCredentials) passesSASL(mechanism, response string) (accepted bool) {
	login := func(shown auth.Credentials) error {
		_, err := c.site.auth.Authenticate(c.site.t.Context(), netip.Addr{}, shown)
		accepted = err == nil
		return err
	}
	server, _ := auth.Exchange{Login: login, Certified: c.user}.Server(mechanism)
	server.Next([]byte(response))
	return accepted
}

// TestLockOfSourceUser: the lock needs no earlier login, keeps mail coming, and leaves the user to the source.
func TestLockOfSourceUser(t *testing.T) {
	t.Parallel()
	s := newTestSite(t)
	s.write("staff", "name,password,aliases\nada,first,info\n")
	s.start(s.configure(sourceKeys("passwd-file", `file = "staff"`)+"\nauth.throttle = false\nauth.admin_login = true"), Options{})
	administer(s, admin.NewUser{Name: "root", Password: "root", Admin: true})
	for name, text := range map[string]string{"info": "alias of ada@example.org", "nobody": "no source knows"} {
		_, err := s.Admin().Do(t.Context(), admin.LockUser{User: name})
		s.fails(err, text)
	}
	if !administer(s, admin.LockUser{User: "ada"}).Created {
		t.Error("the new account is not reported")
	}
	if s.logInByIMAP("ada", "first") != nil || s.logInByIMAP("info", "first") != nil {
		t.Error("the locked user logs in")
	}
	if s.logInByIMAP("ada*root", "root") == nil {
		t.Error("an administrator cannot log in for the locked user")
	}
	_, err := s.findRecipient(t.Context(), "ada@example.org")
	s.must(err)
	_, err = s.Admin().Do(t.Context(), admin.SetPassword{User: "ada", Password: "second"})
	s.fails(err, "--override-source")
	administer(s, admin.SetDisabled{User: "ada"})
	if s.logInByIMAP("ada", "first") == nil {
		t.Error("the source's password does not work after the lock")
	}
}
