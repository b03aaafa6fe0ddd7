//go:build unix

package proxy

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

// TestRelayMode changes a cluster's mode node by node, and uses the operator's commands on the way.
func TestRelayMode(t *testing.T) {
	t.Parallel()
	f := e2e.StartProxies(t, 2, dovecot.Config{}, map[string]any{"mode": "track"}, nil)
	first, second := f.Nodes[0], f.Nodes[1]

	tracked := e2e.Idling(t, first, false)
	switchToRelay(t, first)
	e2e.Must(t, tracked.UntilBye())
	relayed := e2e.Idling(t, first, true)
	tracked = e2e.Idling(t, second, false)
	writer := e2e.RawSession(t, second.IMAP, e2e.User, "SELECT INBOX")
	writer.AppendMail(t, "INBOX")
	relayed.Hear(t, "* 1 EXISTS", "")
	tracked.Hear(t, "* 1 EXISTS", "")
	relayed.Say(t, "DONE\r\nd STORE 1 +FLAGS (\\Flagged)\r\ne IDLE")
	relayed.Until(t, "+")
	tracked.Hear(t, "* 1 FETCH", `\Flagged`)

	switchToRelay(t, second)
	e2e.Must(t, tracked.UntilBye())
	writer = e2e.RawSession(t, second.IMAP, e2e.User, `ID ("name" "Writer")`, "SELECT INBOX", "FETCH 1 BODY[TEXT]")
	relayed.Hear(t, "* 1 FETCH", `\Seen`)
	e2e.Within(t, e2e.Soon, "one connection to the backend for each client", func() bool { return f.Connections(t) == 2 })
	e2e.WantOutput(t, e2e.Administer(t, first, "", "who", "--json"), `"Writer"`, `"INBOX"`, "TLS 1.3")

	e2e.Administer(t, first, "", "kick", e2e.User)
	for _, c := range []*e2e.RawConn{relayed, writer} {
		rest, err := io.ReadAll(c.Reader)
		if err != nil || !strings.Contains(string(rest), "* BYE") {
			t.Errorf("after a kick: got %q, %v; want BYE", rest, err)
		}
	}
	e2e.Within(t, e2e.Soon, "no connection to the backend", func() bool { return f.Connections(t) == 0 })

	// The backend's disconnections reach the client.
	relayed = e2e.Idling(t, first, false)
	f.Upstream.Crash()
	if rest, err := io.ReadAll(relayed.Reader); err != nil {
		t.Errorf("after a crash of the backend: got %q, %v; want the end of the connection", rest, err)
	}
}

func switchToRelay(t *testing.T, n *node.Node) {
	t.Helper()
	e2e.Reconfigure(t, n, fmt.Sprintf("%q", "track"), fmt.Sprintf("%q", "relay"))
}
