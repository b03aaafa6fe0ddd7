//go:build unix

package proxy

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

// TestReloadUpstream: after a reload with another address, clients are asked to log in again, and are then
// on the new server. Clients of a backend that stays the same notice nothing.
func TestReloadUpstream(t *testing.T) {
	t.Parallel()
	const other = "bob@example.net"
	var servers [3]*dovecot.Server
	for i := range servers {
		var err error
		servers[i], err = dovecot.Start(t.Context(), dovecot.Config{Users: []string{e2e.User, other}, Password: e2e.Password})
		if errors.Is(err, dovecot.ErrMissing) && !e2e.Strict() {
			t.Skip(err)
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := servers[i].Close(); err != nil {
				t.Error(err)
			}
		})
	}
	if _, err := servers[1].Doveadm(t.Context(), "", "mailbox", "create", "-u", e2e.User, "New"); err != nil {
		t.Fatal(err)
	}
	n, err := node.New(e2e.Binary, t.TempDir(), node.Settings{"store": {"kind": "none"}, "upstream": {
		"moving":  map[string]any{"address": servers[0].IMAP, "tls": "none", "users": []string{"*@example.org"}},
		"staying": map[string]any{"address": servers[2].IMAP, "tls": "none", "users": []string{"*@example.net"}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	e2e.Serve(t, n)
	moved := e2e.Idling(t, n, false)
	nc, err := net.Dial("tcp", n.IMAP)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	stays := e2e.NewRaw(nc)
	stays.Say(t, fmt.Sprintf("a LOGIN %q %q", other, e2e.Password))
	stays.Until(t, "a OK")
	text, err := os.ReadFile(n.ConfigFile)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(n.ConfigFile, []byte(strings.Replace(string(text), servers[0].IMAP, servers[1].IMAP, 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := n.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	moved.Until(t, "* BYE [UNAVAILABLE] the server or its settings have changed")
	c := e2e.Login(t, n, nil)
	if _, err := c.Select("New", nil).Wait(); err != nil {
		t.Errorf("the client is not on the new server: %v", err)
	}
	stays.Say(t, "b NOOP")
	stays.Until(t, "b OK")
}
