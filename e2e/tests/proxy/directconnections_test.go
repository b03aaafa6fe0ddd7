//go:build linux

package proxy

import (
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/testhost"
)

// TestDirectConnections checks the statements of the guide for a rollback: a direct client finds
// the same mailboxes with the same numbers, under the server's names.
func TestDirectConnections(t *testing.T) {
	testhost.NeedReal(t)
	t.Parallel()
	keepSlash := e2e.BlockWith(t, "../docs/guides/direct-connections.md", "separator = /")
	for _, c := range []struct{ name, settings, works, fails string }{
		{"Maildir's separator", "", "Lists.go", "Lists/go"},
		{"the guide's setting", keepSlash, "Lists/go", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			server := e2e.StartDovecot(t, dovecot.Config{Extra: c.settings}, e2e.User)
			proxy, err := node.New(e2e.Binary, t.TempDir(), node.Settings{
				"store":    {"kind": "none"},
				"imap":     {"plaintext_auth": "always"},
				"upstream": {"mail": map[string]any{"address": server.IMAP, "tls": "none", "users": []string{"*"}, "keep_separator": false}},
			})
			e2e.Must(t, err)
			e2e.Serve(t, proxy)
			numbers := func(client *e2e.Raw, name string) []string {
				_, items, _ := strings.Cut(client.Command(t, "STATUS "+name+" (MESSAGES UIDNEXT UIDVALIDITY)")[0], "(")
				return slices.Sorted(slices.Values(strings.Fields(strings.Trim(items, ")\r\n"))))
			}

			proxied := e2e.RawLogin(t, proxy.IMAP)
			proxied.Command(t, "CREATE Lists/go")
			proxied.Command(t, "SUBSCRIBE Lists/go")
			proxied.Command(t, "APPEND Lists/go {5+}\r\nhello")
			before := numbers(proxied, "Lists/go")
			if stored := numbers(proxied, c.works); !slices.Equal(stored, before) {
				t.Errorf("%s through the proxy: %q, want %q", c.works, stored, before)
			}

			direct := e2e.RawLogin(t, server.IMAP)
			if after := numbers(direct, c.works); !slices.Equal(after, before) {
				t.Errorf("%s directly: %q, want %q", c.works, after, before)
			}
			e2e.WantOutput(t, strings.Join(direct.Command(t, `LSUB "" *`), ""), c.works)
			if c.fails == "" {
				return
			}
			if _, err := direct.Try("EXAMINE " + c.fails); err == nil {
				t.Errorf("the server knows %s", c.fails)
			}
		})
	}
}
