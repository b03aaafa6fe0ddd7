//go:build unix

package e2e

import (
	"errors"
	"maps"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/proc"
)

// A ProxyCluster is a cluster in proxy mode with its backend.
type ProxyCluster struct {
	Nodes    []*node.Node
	Upstream *dovecot.Server
}

// StartProxies starts a Dovecot with the users in user and others, and a cluster of size nodes in
// proxy mode for it. The maps upstream and proxy have further keys for the sections with these
// names in the nodes' configuration.
func StartProxies(t *testing.T, size int, d dovecot.Config, upstream, proxy map[string]any, others ...string) *ProxyCluster {
	t.Helper()
	d.Users, d.Password, d.IdleCheck = append(others, User), Password, time.Second
	server, err := dovecot.Start(t.Context(), d)
	if errors.Is(err, dovecot.ErrMissing) && !Strict() {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("log of Dovecot:\n%s", server.Log())
		}
		if err := server.Close(); err != nil {
			t.Error(err)
		}
	})
	one := map[string]any{"address": server.IMAP, "tls": "none", "users": []string{"*"}}
	maps.Copy(one, upstream)
	if proxy == nil {
		proxy = map[string]any{"poll_min": "1h", "poll_max": "1h"} // so a notification that arrives was pushed
	}
	p := Plan{Repair: "2s", Spots: racingSpots(t, size), Settings: node.Settings{
		"store":    {"kind": "none"},
		"imap":     {"plaintext_auth": "always", "max_per_user": 1000, "max_per_address": 1000},
		"upstream": {"dovecot": one},
		"proxy":    proxy,
	}}
	return &ProxyCluster{Nodes: p.Start(t), Upstream: server}
}

// Doveadm changes a user's mail directly at the backend.
func (f *ProxyCluster) Doveadm(t *testing.T, stdin, command, user string, args ...string) string {
	t.Helper()
	all := append(strings.Fields(command), "-u", user)
	out, err := f.Upstream.Doveadm(t.Context(), stdin, append(all, args...)...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// Direct logs the test's user in at the backend, not through a node.
func (f *ProxyCluster) Direct(t *testing.T) *imapclient.Client {
	t.Helper()
	c, err := imapclient.DialInsecure(f.Upstream.IMAP, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if err := c.Login(User, Password).Wait(); err != nil {
		t.Fatal(err)
	}
	return c
}

// Truth returns the contents of loadBoxes, as seen at the backend.
func (f *ProxyCluster) Truth(t *testing.T) map[string][]entry {
	t.Helper()
	c := f.Direct(t)
	defer c.Close()
	all := map[string][]entry{}
	for _, box := range loadBoxes {
		if Select(t, c, box).NumMessages == 0 {
			continue
		}
		list, err := c.Fetch(imap.SeqSet{{Start: 1}}, &imap.FetchOptions{UID: true, Flags: true}).Collect()
		if err != nil {
			t.Fatalf("FETCH: %v", err)
		}
		for _, m := range list {
			var flags []string
			for _, flag := range m.Flags {
				if flag != `\Recent` {
					flags = append(flags, string(flag))
				}
			}
			all[box] = append(all[box], entry{m.UID, strings.Join(flags, " ")})
		}
	}
	return all
}

// Connections returns the number of connections to the backend according to the kernel. Each has
// an imap process.
func (f *ProxyCluster) Connections(t *testing.T) int {
	t.Helper()
	n, err := proc.Connections(f.Upstream.IMAP)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// Who returns the number of connections of logged-in users according to doveadm.
func (f *ProxyCluster) Who(t *testing.T) (n int) {
	t.Helper()
	out, err := f.Upstream.Doveadm(t.Context(), "", "-f", "tab", "who")
	if err != nil {
		t.Fatal(err)
	}
	for l := range strings.Lines(out) {
		if fields := strings.Split(l, "\t"); len(fields) > 1 {
			k, _ := strconv.Atoi(fields[1]) // 0 for the heading
			n += k
		}
	}
	return n
}

// FolderPlan plans nodes in front of a server with the user ada. The maps have further keys.
func FolderPlan(t *testing.T, size int, address string, upstream, proxy map[string]any) *Plan {
	keys := map[string]any{"address": address, "tls": "none", "users": []string{"*"}, "strip_domain": true}
	maps.Copy(keys, upstream)
	return &Plan{Repair: "1h", Spots: racingSpots(t, size), Settings: node.Settings{
		"store":    {"kind": "none"},
		"imap":     {"plaintext_auth": "always"},
		"upstream": {"server": keys},
		"proxy":    proxy,
	}}
}

// IdleInFolders lets a client wait in each folder, on the nodes in turn.
func IdleInFolders(t *testing.T, nodes []*node.Node, folders []string) (clients []*RawConn) {
	t.Helper()
	for i, folder := range folders {
		c := RawSession(t, nodes[i%len(nodes)].IMAP, User, "SELECT "+folder)
		c.Say(t, "i IDLE")
		c.Until(t, "+")
		clients = append(clients, c)
	}
	return clients
}

// StartDovecot starts a Dovecot whose users all have Password.
func StartDovecot(t *testing.T, c dovecot.Config, users ...string) *dovecot.Server {
	t.Helper()
	c.Users, c.Password, c.IdleCheck = users, Password, time.Second
	d, err := dovecot.Start(t.Context(), c)
	if errors.Is(err, dovecot.ErrMissing) && !Strict() {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	})
	return d
}

// NewProxyNode prepares a node with d as a backend.
func NewProxyNode(t *testing.T, d *dovecot.Server, settings node.Settings, keys map[string]any) *node.Node {
	t.Helper()
	all := map[string]any{"address": d.IMAPS, "ca_file": d.CertFile, "server_name": "localhost", "users": []string{"*@example.org"}, "strip_domain": true}
	maps.Copy(all, keys)
	settings["upstream"] = map[string]any{"dovecot": all}
	n, err := node.New(Binary, t.TempDir(), settings)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// Annotate makes Dovecot's OX driver report the deliveries of a user under the name that Starling has.
func Annotate(t *testing.T, d *dovecot.Server, there, here string) {
	t.Helper()
	_, err := d.Doveadm(t.Context(), "", "mailbox", "metadata", "set", "-u", there, "-s", "", "/private/vendor/vendor.dovecot/http-notify", "user="+here)
	Must(t, err)
}
