//go:build unix

package proxy

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

// A bridgedSite is a node with app passwords for the users of a Dovecot.
type bridgedSite struct{ *node.Node }

// startBridgedSite starts a Dovecot that admits only the user ada. Its master passdb has these further settings.
func startBridgedSite(t *testing.T, masterSettings string, cache bool) bridgedSite {
	return startBridgedSiteWith(t, masterSettings, cache, node.Settings{})
}

// startBridgedSiteWith also takes settings of the node.
func startBridgedSiteWith(t *testing.T, masterSettings string, cache bool, settings node.Settings) bridgedSite {
	series, err := dovecot.Series()
	e2e.Must(t, err)
	dir := e2e.PublicFolder(t)
	passdb := func(name, content, settings string) string {
		file := e2e.WriteFile(t, dir, name, content+"\n")
		e2e.Must(t, os.Chmod(file, 0o644))
		if series == "2.3" {
			return fmt.Sprintf("passdb {\ndriver = passwd-file\nargs = %s\n%s\n}\n", file, settings)
		}
		return fmt.Sprintf("passdb %s {\ndriver = passwd-file\npasswd_file_path = %s\n%s\n}\n", name, file, settings)
	}
	extra := passdb("starling", "starling:{PLAIN}master", "master = yes\n"+masterSettings) +
		passdb("barred", "denied", "deny = yes") +
		passdb("more", "denied:{PLAIN}x\nlocked:{PLAIN}x::::::nologin=y\nabroad:{PLAIN}x::::::allow_nets=192.0.2.0/24", "")
	if cache {
		extra += "auth_cache_size = 1M\n"
	}
	d := e2e.StartDovecot(t, dovecot.Config{Trusts: true, Extra: extra}, "ada")

	settings["auth"] = map[string]any{"throttle": false}
	n := e2e.NewProxyNode(t, d, settings, map[string]any{
		"login": "master", "master_user": "starling", "master_password": "master", "app_passwords": "allow",
	})
	e2e.Serve(t, n)
	return bridgedSite{n}
}

func (s bridgedSite) issue(t *testing.T, user string) string {
	out := e2e.Administer(t, s.Node, "", "user", "app-password", "add", user, "--name", "Phone")
	return appPassword.FindString(out)
}

func (s bridgedSite) logIn(user, password string) error {
	c, err := e2e.TryLogin(s.IMAP, user, password)
	if err == nil {
		c.Close()
	}
	return err
}

var appPassword = regexp.MustCompile(`(?:[a-z2-7]{4} ){4}[a-z2-7]{4}`)

// TestAppPasswordsFollowDovecot: an app password admits nobody whom Dovecot would refuse.
func TestAppPasswordsFollowDovecot(t *testing.T) {
	e2e.Need(t, "doveadm")
	t.Parallel()
	for _, cache := range []bool{false, true} {
		t.Run(fmt.Sprint("cache=", cache), func(t *testing.T) {
			t.Parallel()
			s := startBridgedSite(t, "result_success = continue", cache)
			password := s.issue(t, e2e.User)
			e2e.Must(t, s.logIn(e2e.User, password))
			for _, name := range []string{"denied", "locked", "abroad", "removed"} {
				user := name + "@example.org"
				refused := s.issue(t, user)
				for range 2 { // the second login finds the cache filled
					if s.logIn(user, refused) == nil {
						t.Errorf("%s has logged in", user)
					}
				}
			}
			e2e.Must(t, s.logIn(e2e.User, password))
			e2e.Must(t, s.logIn(e2e.User, e2e.Password))
			if out, _ := s.Run(t.Context(), "", "status"); strings.Contains(strings.ToLower(out), "master") {
				t.Errorf("locked users raise an alarm:\n%s", out)
			}
		})
	}
}

// TestUncheckedMaster: without result_success = continue, only Dovecot's own passwords work.
func TestUncheckedMaster(t *testing.T) {
	e2e.Need(t, "doveadm")
	t.Parallel()
	s := startBridgedSite(t, "", false)
	err := s.logIn(e2e.User, s.issue(t, e2e.User))
	if !strings.Contains(fmt.Sprint(err), "UNAVAILABLE") {
		t.Errorf("an app password gets %v", err)
	}
	e2e.Must(t, s.logIn(e2e.User, e2e.Password))
	status, _ := s.Run(t.Context(), "", "status")
	passwordFile := e2e.WriteFile(t, t.TempDir(), "password", e2e.Password)
	check, _ := s.Run(t.Context(), "", "check-upstream", "--user", e2e.User, "--password-file", passwordFile, "--connections", "1")
	for _, out := range []string{status, check} {
		if !strings.Contains(strings.Join(strings.Fields(out), " "), "result_success = continue") {
			t.Errorf("the remedy is missing:\n%s", out)
		}
	}
}
