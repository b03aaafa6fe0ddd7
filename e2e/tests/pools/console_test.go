//go:build unix

package pools

import (
	"encoding/base64"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

// TestConsoleOfCluster: in Chromium, the pages agree with the commands during a drain, with POP3 sessions
// and dead letters, and they notice a node that hangs. The steps are in e2e/browser.
func TestConsoleOfCluster(t *testing.T) {
	e2e.Need(t, "node", "npm", "chromium")
	if os.Getuid() != 0 {
		t.Skip("Dovecot must be started by root")
	}
	receiver := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(receiver.Close)
	// Each address stands for a server.
	d := e2e.StartDovecot(t, dovecot.Config{Services: true, NoSync: true, Extra: "listen = 127.0.0.1, 127.0.0.9"}, "ann", "bob", "cat", "dan")
	_, pop3Port, err := net.SplitHostPort(d.POP3)
	e2e.Must(t, err)
	plan := e2e.Plan{Repair: "2s", Spots: e2e.LoopbackSpots(t, 3), Settings: node.Settings{
		"store":    {"kind": "none"},
		"director": {"voters": []string{"n1", "n2", "n3"}, "lease": "5s"},
		"events":   {"attempts": 1},
		"auth":     {"default_domain": "example.org"},
		"upstream": {"pool": map[string]any{
			"servers":      []string{d.IMAP, strings.Replace(d.IMAP, "127.0.0.1", "127.0.0.9", 1)},
			"pop3":         ":" + pop3Port,
			"tls":          "none",
			"strip_domain": true,
			"users":        []string{"*"},
		}},
		"webhook": {"crm": map[string]any{
			"url":    receiver.URL,
			"secret": "whsec_" + base64.StdEncoding.EncodeToString(e2e.HookKey),
			"kinds":  []string{"messages.added"},
		}},
	}}
	nodes := make([]e2e.ConsoleNode, len(plan.Spots))
	health := make([]string, len(nodes))
	for i := range nodes {
		nodes[i] = e2e.ConsoleNode{Console: e2e.FreeOn(t, 1), POP3: e2e.FreeOn(t, 1)}
		health[i] = e2e.FreeOn(t, 1)
		plan.Spots[i].Settings = node.Settings{
			"admin":   {"listen": health[i]},
			"listen":  {"pop3": nodes[i].POP3},
			"console": {"listen": nodes[i].Console, "tls": false, "admin_user": "root", "admin_password": e2e.Password},
		}
	}
	for i, n := range plan.Start(t) {
		nodes[i].Node = n
		e2e.Within(t, e2e.Soon, "the node is ready", func() bool { return isReady(health[i]) })
	}
	e2e.UseConsole(t, "cluster.js", nodes...)
}
