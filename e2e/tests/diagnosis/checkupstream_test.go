//go:build unix

package diagnosis

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/courier"
	"github.com/starling-mail/starling/e2e/cyrus"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/testhost"
)

// TestCheckPackagedServers: check-upstream finds the limits of servers with their packaged defaults,
// gives only advice that was not followed yet, and reports the features that clients really get.
func TestCheckPackagedServers(t *testing.T) {
	testhost.NeedReal(t)
	t.Parallel()
	users := []string{"ada"}
	withDovecot := func(c dovecot.Config) func(*testing.T) string {
		return func(t *testing.T) string { return e2e.StartDovecot(t, c, users...).IMAP }
	}
	withCourier := func(maxPerIP int) func(*testing.T) string {
		return func(t *testing.T) string {
			s, err := courier.Start(t.Context(), courier.Config{Users: users, Password: e2e.Password, MaxPerIP: maxPerIP})
			e2e.Must(t, err)
			t.Cleanup(func() { s.Close() })
			return s.IMAP
		}
	}
	withCyrus := func(maxChild int) func(*testing.T) string {
		return func(t *testing.T) string {
			s, err := cyrus.Start(t.Context(), cyrus.Config{Users: users, Password: e2e.Password, MaxChild: maxChild})
			e2e.Must(t, err)
			t.Cleanup(func() { s.Close() })
			return s.IMAP
		}
	}
	for name, c := range map[string]struct {
		start  func(*testing.T) string
		want   string // a regular expression
		advice string // "": none
	}{
		"Dovecot": {withDovecot(dovecot.Config{PerUser: dovecot.PackagedPerUser}),
			`native +STATUS=SIZE\n.*limit +10 connections of one user.*does not trust.*by NOTIFY`, "login_trusted_networks"},
		"trusting Dovecot": {withDovecot(dovecot.Config{PerUser: dovecot.PackagedPerUser, Trusts: true}),
			`Dovecot trusts this node`, ""},
		"Dovecot with a custom greeting": {withDovecot(dovecot.Config{PerUser: 3, Trusts: true, Extra: "login_greeting = Hello"}),
			`Dovecot trusts this node`, ""},
		"Courier": {withCourier(courier.PackagedMaxPerIP),
			`limit +20 connections from 127.0.0.1.*more than 10 online`, "MAXPERIP"},
		"Cyrus": {withCyrus(cyrus.PackagedMaxChild),
			`absent +OBJECTID: the backend's mailbox IDs are not stable.*limit +none found with 25.*no NOTIFY`, ""},
		"full Cyrus": {withCyrus(4), `no free process.*the backend's limit`, "maxchild"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n, err := node.New(e2e.Binary, t.TempDir(), node.Settings{
				"store":    {"kind": "none"},
				"imap":     {"plaintext_auth": "always"},
				"upstream": {"mail": map[string]any{"address": c.start(t), "tls": "none", "users": []string{"*"}, "strip_domain": true}},
			})
			e2e.Must(t, err)
			wait := e2e.Soon
			if c.advice == "maxchild" { // this server never answers
				wait = 10 * time.Second
			}
			report, err := n.Run(t.Context(), e2e.Password+"\n", "check-upstream", "--user", e2e.User, "--password-stdin", "--wait", wait.String())
			e2e.Must(t, err)
			t.Log(report)
			if !regexp.MustCompile("(?s)" + c.want).MatchString(report) {
				t.Errorf("the report does not match %s", c.want)
			}
			advice := strings.Join(regexp.MustCompile(`(?m)^advice .*`).FindAllString(report, -1), "\n")
			if !strings.Contains(advice, c.advice) || c.advice == "" && advice != "" {
				t.Errorf("advice %q, want %q", advice, c.advice)
			}
			e2e.Serve(t, n)
			compareFeatures(t, report, e2e.RawLogin(t, n.IMAP).Command(t, "CAPABILITY"))
		})
	}
}

// featureLine matches the lines of check-upstream that name capabilities.
var featureLine = regexp.MustCompile(`(?m)^(native|emulated|absent) +((?:[A-Z][A-Za-z0-9=+-]+(?:, )?)+)(?::|$)`)

// compareFeatures checks a report of check-upstream against the proxy's answer to CAPABILITY.
func compareFeatures(t *testing.T, report string, answer []string) {
	t.Helper()
	offered := strings.Fields(strings.Join(answer, " "))
	lines := featureLine.FindAllStringSubmatch(report, -1)
	if len(lines) == 0 {
		t.Error("the report has no features")
	}
	for _, line := range lines {
		for name := range strings.SplitSeq(line[2], ", ") {
			isOffered := slices.ContainsFunc(offered, func(c string) bool { return c == name || strings.HasPrefix(c, name+"=") })
			if isOffered == (line[1] == "absent") {
				t.Errorf("%s is reported as %s, but clients get %s", name, line[1], offered)
			}
		}
	}
}
