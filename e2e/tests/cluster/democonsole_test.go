//go:build unix

package cluster

import (
	"os"
	"testing"

	"github.com/starling-mail/starling/e2e"
)

// TestDemoConsole: in Chromium, the overview shows how deliveries reach the clients of other nodes. The
// steps are in e2e/browser. STARLING_CONSOLE_SCREENSHOT may name a file for a picture of the page.
func TestDemoConsole(t *testing.T) {
	e2e.Need(t, "node", "npm", "chromium")
	t.Parallel()
	dir, chromium := e2e.InstallBrowser(t)
	for kind, flag := range map[string]string{"store": "--proxy=false", "proxy": "--proxy"} {
		t.Run(kind, func(t *testing.T) {
			d := demonstrate(t, e2e.Binary, "demo", flag, "--any-port", "--interval", "5s")
			name := d.next(t, `^  Username +(\S+)$`)[1]
			password := d.next(t, `^  Password +(\S+)$`)[1]
			url := d.next(t, `(https://\S+)$`)[1]
			e2e.Run(t, "node", dir+"/activity.js", chromium, kind, url, name, password, os.Getenv("STARLING_CONSOLE_SCREENSHOT"))
			d.end(t)
		})
	}
}
