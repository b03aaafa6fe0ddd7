//go:build linux

package proxy

import (
	"crypto/tls"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// exampleFile returns a file of the complete example. The pairs of old and new texts move it to this machine.
func exampleFile(t *testing.T, name string, pairs ...string) string {
	t.Helper()
	text := e2e.BlockWith(t, "../docs/start/example.md", "# "+name+"\n")
	for i := 0; i < len(pairs); i += 2 {
		if !strings.Contains(text, pairs[i]) {
			t.Fatalf("%s of the example lacks %q", name, pairs[i])
		}
	}
	return strings.NewReplacer(pairs...).Replace(text)
}

// An exampleNode has the addresses of a node of the example.
type exampleNode struct {
	documented                               string
	imap, imaps, lmtp, admin, gossip, stream string
	config                                   string // its file
	process                                  *testhost.Process
}

func startListening(t *testing.T, address, program string, args ...string) *testhost.Process {
	t.Helper()
	process, err := testhost.Start(t.Context(), []testhost.Endpoint{{Network: "tcp", Addr: address}}, program, args...)
	e2e.Must(t, err)
	t.Cleanup(process.Kill)
	return process
}

// startExampleNodes starts the three nodes in front of a backend.
func startExampleNodes(t *testing.T, backend *dovecot.Server, lmtp string) []*exampleNode {
	var nodes []*exampleNode
	for i := range 3 {
		n := &exampleNode{documented: fmt.Sprint("192.0.2.", 11+i)}
		for _, address := range []*string{&n.imap, &n.imaps, &n.lmtp, &n.admin, &n.gossip, &n.stream} {
			*address = e2e.FreeOn(t, 1)
		}
		nodes = append(nodes, n)
	}
	cert, key, err := testhost.SelfSigned(t.TempDir())
	e2e.Must(t, err)
	clusterKey := e2e.Run(t, e2e.Binary, "cluster", "keys", "new")
	for i, n := range nodes {
		dir := t.TempDir()
		e2e.WriteFile(t, dir, "cluster.keys", clusterKey)
		n.config = e2e.WriteFile(t, dir, "config.toml", exampleFile(t, "/etc/imapd/config.toml",
			"[store]", fmt.Sprintf("[server]\ndata_dir = %q\n[store]", filepath.Clean(dir)),
			"[cluster]", fmt.Sprintf("[cluster]\nname = \"n%d\"\ngossip = %q\nstream = %q", i+1, n.gossip, n.stream),
			nodes[0].documented, nodes[0].gossip, nodes[1].documented, nodes[1].gossip, nodes[2].documented, nodes[2].gossip,
			"/etc/ssl/mail.pem", cert, "/etc/ssl/private/mail.key", key,
			`"dovecot.example.org"`, fmt.Sprintf("%q\ntls = \"none\"", backend.IMAP),
			`lmtp = ":24"`, fmt.Sprintf(`lmtp = ":%s"`, e2e.Port(lmtp)),
			":143", n.imap, ":993", n.imaps, ":24", n.lmtp, ":8993", n.admin,
			"192.0.2.10", "127.0.0.1", "192.0.2.25", "127.0.0.1"))
		n.process = startListening(t, n.lmtp, e2e.Binary, "serve", "-c", n.config)
	}
	testwait.Until(t, "the nodes have found each other", func() bool {
		return strings.Count(e2e.Run(t, e2e.Binary, "cluster", "members", "-c", nodes[0].config), "out+in") == 2
	})
	return nodes
}

// startExampleBalancer returns HAProxy's address for IMAP with TLS.
func startExampleBalancer(t *testing.T, nodes []*exampleNode) string {
	imaps := e2e.FreeOn(t, 1)
	pairs := []string{"bind :143", "bind " + e2e.FreeOn(t, 1), "bind :993", "bind " + imaps}
	for _, n := range nodes {
		check := " port " + e2e.Port(n.admin)
		pairs = append(pairs, n.documented+":143 port 8993", n.imap+check, n.documented+":993 port 8993", n.imaps+check)
	}
	file := e2e.WriteFile(t, t.TempDir(), "haproxy.cfg", exampleFile(t, "/etc/haproxy/haproxy.cfg", pairs...))
	startListening(t, imaps, "haproxy", "-db", "-f", file)
	return imaps
}

// idleByTLS returns a client of alice in IDLE. It waits until the balancer has a node for it.
func idleByTLS(t *testing.T, address string) *e2e.RawConn {
	var nc *tls.Conn
	testwait.Until(t, "HAProxy has a node", func() bool {
		var err error
		nc, err = tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true})
		return err == nil
	})
	t.Cleanup(func() { nc.Close() })
	c := e2e.NewRaw(nc)
	c.Until(t, "* OK")
	c.Succeed(t, fmt.Sprintf("LOGIN alice %q", e2e.Password))
	c.Succeed(t, "SELECT INBOX")
	c.Say(t, "i IDLE")
	c.Until(t, "+")
	return c
}

// TestCompleteExample runs the files of docs/start/example.md with the real programs.
func TestCompleteExample(t *testing.T) {
	e2e.Need(t, "haproxy")
	t.Parallel()
	mta := e2e.NewPostfix(t)
	lmtp := e2e.FreeOn(t, 1)
	settings := exampleFile(t, "/etc/dovecot/local.conf", "192.0.2.11", "127.0.0.1",
		"inet_listener lmtp", "inet_listener example", "port = 24", "port = "+e2e.Port(lmtp))
	backend := e2e.StartDovecot(t, dovecot.Config{Services: true, Extra: settings}, "alice")
	nodes := startExampleNodes(t, backend, lmtp)
	balancer := startExampleBalancer(t, nodes)
	var pairs []string
	for _, n := range nodes {
		pairs = append(pairs, n.documented+":24", n.lmtp)
	}
	e2e.Must(t, mta.Start(t.Context(), exampleFile(t, "/etc/postfix/main.cf", pairs...), ""))
	send := func(to, want string) {
		if got := e2e.Submit(t, mta.Addr["smtp"], "smtp", nil, nil, to, e2e.Mail("news")); got != want {
			t.Fatalf("mail to %s: got %q, want %q", to, got, want)
		}
	}

	clients := []*e2e.RawConn{idleByTLS(t, balancer), idleByTLS(t, balancer), idleByTLS(t, balancer)}
	send("alice@example.org", "")
	for _, c := range clients {
		c.Until(t, "* 1 EXISTS")
	}
	send("nobody@example.org", "RCPT 550")
	send("www-data@example.org", "RCPT 550")

	nodes[0].process.Kill()
	client := idleByTLS(t, balancer)
	send("postmaster@example.org", "")
	client.Until(t, "* 2 EXISTS")
}
