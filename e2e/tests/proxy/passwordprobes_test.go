//go:build unix

package proxy

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

// routingNode starts a Dovecot, and a node whose lookup verifies no password.
func routingNode(t *testing.T, config dovecot.Config) *node.Node {
	config.Users = []string{e2e.User}
	config.Password = e2e.Password
	config.Trusts = true
	d, err := dovecot.Start(t.Context(), config)
	e2e.Started(t, d, err, dovecot.ErrMissing)
	file := e2e.WriteFile(t, t.TempDir(), "routes", e2e.User+":::::::proxy=y nopassword=y\n")
	settings := node.Settings{
		"store": {"kind": "none"},
		"auth":  {"source": []map[string]any{{"name": "routes", "kind": "passwd-file", "file": file}}},
	}
	n := e2e.NewProxyNode(t, d, settings, map[string]any{"lookup": "routes", "strip_domain": false})
	e2e.Serve(t, n)
	return n
}

func TestProbesFailOnlyUnderMadeUpNames(t *testing.T) {
	t.Parallel()
	log := filepath.Join(t.TempDir(), "log")
	n := routingNode(t, dovecot.Config{Log: log})
	e2e.RawLogin(t, n.IMAP)
	_, err := n.Run(t.Context(), e2e.Password+"\n", "check-upstream", "--user", e2e.User, "--password-stdin", "--connections", "1")
	e2e.Must(t, err)

	failedLogin := regexp.MustCompile(`auth failed.* user=<(.*?)>`)
	var failures [][]string
	e2e.Within(t, e2e.Soon, "Dovecot logs both probes", func() bool {
		text, _ := os.ReadFile(log)
		failures = failedLogin.FindAllStringSubmatch(string(text), -1)
		return len(failures) >= 2
	})
	for _, failure := range failures {
		if !strings.HasPrefix(failure[1], "starling-probe-") {
			t.Errorf("a failed login of %s", failure[1])
		}
	}
}

func TestProbesFindTrustingDovecot(t *testing.T) {
	t.Parallel()
	passdb := "passdb {\ndriver = static\nargs = nopassword=y\n}\n"
	if series, _ := dovecot.Series(); series == "2.4" {
		passdb = "passdb static {\nfields {\nnopassword = y\n}\n}\n"
	}
	n := routingNode(t, dovecot.Config{Extra: passdb})
	_, err := e2e.TryLogin(n.IMAP, e2e.User, "wrong")
	if err == nil || !strings.Contains(err.Error(), "UNAVAILABLE") {
		t.Errorf("a wrong password: %v, want a temporary error", err)
	}
}
