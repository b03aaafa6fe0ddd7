//go:build unix

package clients

import (
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/courier"
	"github.com/starling-mail/starling/e2e/cyrus"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

// TestProxyClients runs real clients on one of two nodes in proxy mode. They must work as with a
// store of the node itself. Other clients change the mail on the second node, or directly at the
// backend.
func TestProxyClients(t *testing.T) {
	for name, client := range map[string]func(t *testing.T, f *e2e.ProxyCluster){
		"Thunderbird": func(t *testing.T, f *e2e.ProxyCluster) {
			e2e.Need(t, "python3", "thunderbird")
			other, upstream := f.Nodes[1].IMAP, f.Upstream.IMAP
			e2e.Thunderbird(t, "--imap", f.Nodes[0].IMAP, "deliver", other, "seen", upstream, "expunge", other,
				"deliver", upstream, "read", "deliver", other, "delete")
		},
		"mbsync": func(t *testing.T, f *e2e.ProxyCluster) {
			e2e.Need(t, "mbsync")
			mbsync(t, f.Nodes[0], f.Nodes[1], 300)
		},
		"mutt": func(t *testing.T, f *e2e.ProxyCluster) {
			e2e.Need(t, "mutt", "script")
			mutt(t, f.Nodes[0], f.Nodes[1])
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			client(t, e2e.StartProxies(t, 2, dovecot.Config{}, nil, nil))
		})
	}
}

// TestRelayThunderbird runs Thunderbird on one of two nodes with mode = "relay". Another client changes
// the mail on the second node.
func TestRelayThunderbird(t *testing.T) {
	e2e.Need(t, "python3", "thunderbird")
	t.Parallel()
	f := e2e.StartProxies(t, 2, dovecot.Config{}, map[string]any{"mode": "relay"}, nil)
	other := f.Nodes[1].IMAP
	e2e.Thunderbird(t, "--imap", f.Nodes[0].IMAP, "deliver", other, "seen", other, "expunge", other, "deliver", other, "read")
}

// TestProxyThunderbirdBackends is the part of TestProxyClients with Thunderbird, for other backends
// than Dovecot.
func TestProxyThunderbirdBackends(t *testing.T) {
	e2e.SkipIfShort(t)
	e2e.Need(t, "python3", "thunderbird")
	users := []string{"ada"}
	for name, start := range map[string]func(t *testing.T) (address string){
		"Cyrus": func(t *testing.T) string {
			s, err := cyrus.Start(t.Context(), cyrus.Config{Users: users, Password: e2e.Password})
			return e2e.Started(t, s, err, cyrus.ErrMissing).IMAP
		},
		"Courier": func(t *testing.T) string {
			s, err := courier.Start(t.Context(), courier.Config{Users: users, Password: e2e.Password})
			return e2e.Started(t, s, err, courier.ErrMissing).IMAP
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			backend := start(t)
			p := e2e.Plan{Repair: "2s", Spots: e2e.LoopbackSpots(t, 2), Settings: node.Settings{
				"store":    {"kind": "none"},
				"imap":     {"plaintext_auth": "always"},
				"upstream": {"backend": map[string]any{"address": backend, "tls": "none", "users": []string{"*"}, "strip_domain": true}},
			}}
			nodes := p.Start(t)
			other := nodes[1].IMAP
			// Thunderbird logs out after Cyrus's empty QUOTA response for an empty INBOX, also directly.
			e2e.Append(t, e2e.Login(t, nodes[1], nil), "INBOX", e2e.Mail("first"))
			e2e.Thunderbird(t, "--imap", nodes[0].IMAP, "deliver", other, "seen", other, "expunge", other,
				"deliver", other, "read")
		})
	}
}
