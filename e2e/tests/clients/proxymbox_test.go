package clients

import (
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
)

// TestProxyThunderbirdMbox is the part of TestProxyClients with Thunderbird, for a Dovecot with mbox
// files. That reports new flags in IDLE only after a hint, so they are set through a node.
func TestProxyThunderbirdMbox(t *testing.T) {
	e2e.SkipIfShort(t)
	e2e.Need(t, "python3", "thunderbird")
	f := e2e.StartProxies(t, 2, dovecot.Config{Format: "mbox"}, nil, nil)
	other, backend := f.Nodes[1].IMAP, f.Upstream.IMAP
	e2e.Thunderbird(t, "--imap", f.Nodes[0].IMAP, "deliver", other, "seen", other, "expunge", other,
		"deliver", backend, "read", "deliver", other, "delete")
}
