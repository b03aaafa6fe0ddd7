//go:build unix

package clients

import (
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/testhost"
)

// TestConsole: an administrator and a user use the console in Chromium. The steps are in
// e2e/browser.
func TestConsole(t *testing.T) {
	e2e.Need(t, "node", "npm", "chromium")
	t.Parallel() // Chromium takes a second to start
	dir, chromium := e2e.InstallBrowser(t)
	addr, err := testhost.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	p, push := e2e.PushTo(t, 300*24*time.Hour)
	n := e2e.StartNode(t, node.Settings{"console": {"listen": addr}, "push": push})
	c := e2e.RawLogin(t, n.IMAP)
	c.Command(t, `CREATE "<b>Work"`)
	c.Command(t, e2e.RegisterApple(e2e.AppleToken("a"), `INBOX "<b>Work"`))
	c.Command(t, "LOGOUT")
	const administrator = "root@example.org"
	if _, err := n.Run(t.Context(), e2e.Password+"\n", "user", "add", administrator, "--admin", "--password-stdin"); err != nil {
		t.Fatal(err)
	}
	e2e.Run(t, "node", dir+"/console.js", chromium, "https://"+addr, n.IMAP, administrator, e2e.User, e2e.Password)
	if got := p.Notices("k3x9-q7mw"); len(got) != 1 || got[0].Title != "Test" {
		t.Errorf("ntfy got %q", got)
	}
	e2e.AwaitDevices(t, n, 2)
	e2e.Administer(t, n, "", "user", "passwd", e2e.User, "--random")
	e2e.AwaitDevices(t, n, 0)
}

// TestHelpDesk: in Chromium, each button does what it says. The steps are in e2e/browser.
func TestHelpDesk(t *testing.T) {
	e2e.Need(t, "node", "npm", "chromium")
	t.Parallel()
	address := e2e.FreeOn(t, 1)
	n := e2e.StartNode(t, node.Settings{"console": {"listen": address, "tls": false}})
	e2e.UseConsole(t, "helpdesk.js", e2e.ConsoleNode{Node: n, Console: address})
}
