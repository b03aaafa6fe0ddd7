//go:build linux

package proxy

import (
	"fmt"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
)

// TestUpstreamsAppendLimit: the backend's limit applies, unless the operator has set a lower one.
func TestUpstreamsAppendLimit(t *testing.T) {
	t.Parallel()
	backend := e2e.StartNode(t, node.Settings{"imap": {"append_limit": "100MiB"}})
	for want, settings := range map[int]node.Settings{
		100 << 20: {},
		64 << 20:  {"imap": {"append_limit": "64MiB"}},
		80 << 20:  {"proxy": {"spool_size": "160MiB"}},
		8 << 20:   {"proxy": {"spool_size": "8MiB"}},
	} {
		settings["store"] = map[string]any{"kind": "none"}
		settings["upstream"] = map[string]any{"mail": map[string]any{"address": backend.IMAP, "tls": "none", "users": []string{"*"}}}
		proxy, err := node.New(e2e.Binary, t.TempDir(), settings)
		e2e.Must(t, err)
		e2e.Serve(t, proxy)
		c := e2e.RawLogin(t, proxy.IMAP)
		e2e.WantOutput(t, c.Answer(t, "CAPABILITY"), fmt.Sprintf("APPENDLIMIT=%d ", want))
		if _, err := c.Try(fmt.Sprintf("APPEND INBOX {%d}", want+1)); err == nil || !strings.Contains(err.Error(), "TOOBIG") {
			t.Errorf("more than %d octets: %v", want, err)
		}
		if want == 100<<20 {
			text := "Subject: large\r\n\r\n" + strings.Repeat(strings.Repeat("x", 1022)+"\r\n", 65<<10)
			c.Command(t, fmt.Sprintf("APPEND INBOX {%d+}\r\n%s", len(text), text))
		}
	}
}
