//go:build unix

package proxy

import (
	"fmt"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/courier"
	"github.com/starling-mail/starling/e2e/cyrus"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

// realServers are the IMAP servers that tests can start as backends.
var realServers = []struct {
	name      string
	separator string // in its mailbox names
	capital   bool   // user names begin with a capital letter, which matters to the server
	start     func(t *testing.T, users []string) (addr string)
}{
	{"dovecot", ".", false, func(t *testing.T, users []string) string {
		return e2e.StartDovecot(t, dovecot.Config{ACL: true, Metadata: true, Quota: "storage=10M"}, users...).IMAP
	}},
	{"cyrus", "/", false, func(t *testing.T, users []string) string {
		s, err := cyrus.Start(t.Context(), cyrus.Config{Users: users, Password: e2e.Password})
		return e2e.Started(t, s, err, cyrus.ErrMissing).IMAP
	}},
	{"courier", ".", true, func(t *testing.T, users []string) string {
		s, err := courier.Start(t.Context(), courier.Config{Users: users, Password: e2e.Password})
		return e2e.Started(t, s, err, courier.ErrMissing).IMAP
	}},
	{"starling", "/", false, startStarling},
}

// startStarling starts a node that stores the users' mail itself.
func startStarling(t *testing.T, users []string) string {
	t.Helper()
	n, err := node.New(e2e.Binary, t.TempDir(), node.Settings{"imap": {"plaintext_auth": "always"}, "auth": {"throttle": false}})
	if err != nil {
		t.Fatal(err)
	}
	e2e.Serve(t, n)
	var list strings.Builder
	for _, name := range users {
		fmt.Fprintf(&list, "%s:{PLAIN}%s\n", name, e2e.Password)
	}
	if _, err := n.Run(t.Context(), list.String(), "user", "import", "-"); err != nil {
		t.Fatal(err)
	}
	return n.IMAP
}

// startProxyFor starts a node in tracking mode for all users of a server.
func startProxyFor(t *testing.T, name, addr string) *node.Node {
	t.Helper()
	n, err := node.New(e2e.Binary, t.TempDir(), node.Settings{
		"store":    {"kind": "none"},
		"imap":     {"plaintext_auth": "always"},
		"auth":     {"throttle": false},
		"upstream": {name: map[string]any{"address": addr, "tls": "none", "users": []string{"*"}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	e2e.Serve(t, n)
	return n
}
