//go:build unix

package e2e

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/starling-mail/starling/e2e/node"
)

// A ConsoleNode is a node with the addresses that the scripts of e2e/browser need.
type ConsoleNode struct {
	*node.Node
	Console, POP3 string // host:port, without TLS
}

// UseConsole runs a script of e2e/browser that uses common.js.
func UseConsole(t *testing.T, script string, nodes ...ConsoleNode) {
	t.Helper()
	dir, chromium := InstallBrowser(t)
	var list []map[string]any
	for i, n := range nodes {
		list = append(list, map[string]any{
			"name":    fmt.Sprint("n", i+1),
			"config":  n.ConfigFile,
			"pid":     n.PID(),
			"imap":    n.IMAP,
			"pop3":    n.POP3,
			"lmtp":    n.LMTP,
			"console": "http://" + n.Console,
		})
	}
	site, err := json.Marshal(map[string]any{"chromium": chromium, "binary": Binary, "password": Password, "nodes": list})
	Must(t, err)
	Run(t, "node", dir+"/"+script, string(site))
}
