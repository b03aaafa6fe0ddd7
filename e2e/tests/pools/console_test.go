//go:build unix

package pools

import (
	"bufio"
	"context"
	"encoding/base64"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

// TestConsoleOfCluster: in Chromium, the pages agree with the commands during a drain, with POP3 sessions
// and dead letters, and they notice a node that hangs. The steps are in e2e/browser.
func TestConsoleOfCluster(t *testing.T) {
	e2e.Need(t, "node", "npm", "chromium")
	if os.Getuid() != 0 {
		t.Skip("Dovecot must be started by root")
	}
	receiver := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(receiver.Close)
	// Each address stands for a server.
	d := e2e.StartDovecot(t, dovecot.Config{Services: true, NoSync: true, Extra: "listen = 127.0.0.1, 127.0.0.9"}, "ann", "bob", "cat", "dan")
	_, pop3Port, err := net.SplitHostPort(d.POP3)
	e2e.Must(t, err)
	plan := e2e.Plan{Repair: "2s", Spots: e2e.LoopbackSpots(t, 3), Settings: node.Settings{
		"store":    {"kind": "none"},
		"director": {"voters": []string{"n1", "n2", "n3"}, "lease": "5s"},
		"events":   {"attempts": 1},
		"auth":     {"default_domain": "example.org"},
		"upstream": {"pool": map[string]any{
			"servers":      []string{d.IMAP, strings.Replace(d.IMAP, "127.0.0.1", "127.0.0.9", 1)},
			"pop3":         ":" + pop3Port,
			"tls":          "none",
			"strip_domain": true,
			"users":        []string{"*"},
		}},
		"webhook": {"crm": map[string]any{
			"url":    receiver.URL,
			"secret": "whsec_" + base64.StdEncoding.EncodeToString(e2e.HookKey),
			"kinds":  []string{"messages.added"},
		}},
	}}
	nodes := make([]e2e.ConsoleNode, len(plan.Spots))
	health := make([]string, len(nodes))
	for i := range nodes {
		nodes[i] = e2e.ConsoleNode{Console: e2e.FreeOn(t, 1), POP3: e2e.FreeOn(t, 1)}
		health[i] = e2e.FreeOn(t, 1)
		plan.Spots[i].Settings = node.Settings{
			"admin":   {"listen": health[i]},
			"listen":  {"pop3": nodes[i].POP3},
			"console": {"listen": nodes[i].Console, "tls": false, "admin_user": "root", "admin_password": e2e.Password},
		}
	}
	for i, n := range plan.Start(t) {
		nodes[i].Node = n
		e2e.Within(t, e2e.Soon, "the node is ready", func() bool { return isReady(health[i]) })
	}
	e2e.UseConsole(t, "cluster.js", nodes...)
}

// TestConsoleWithFaultyBackends: in Chromium, the pages name the faults of backends, and the questions
// the risks of a move. The steps are in e2e/browser.
func TestConsoleWithFaultyBackends(t *testing.T) {
	e2e.Need(t, "node", "npm", "chromium")
	if os.Getuid() != 0 {
		t.Skip("Dovecot must be started by root")
	}
	const hanging, healthy, relayed = "127.0.0.1", "127.0.0.9", "127.0.0.10"
	config := dovecot.Config{NoSync: true, Extra: "listen = " + hanging + ", " + healthy + ", " + relayed}
	d := e2e.StartDovecot(t, config, "ann", "cat")
	_, lmtpPort, err := net.SplitHostPort(e2e.FreeOn(t, 1))
	e2e.Must(t, err)
	serveEach(t, net.JoinHostPort(hanging, lmtpPort), takeMailWithoutAnswer)
	serveEach(t, net.JoinHostPort(healthy, lmtpPort), takeMailWithoutAnswer) // it gets none
	serveEach(t, net.JoinHostPort(relayed, lmtpPort), func(c net.Conn) { io.Copy(io.Discard, c) })
	pool := func(mode, user string, hosts ...string) map[string]any {
		var servers []string
		for _, host := range hosts {
			servers = append(servers, strings.Replace(d.IMAP, "127.0.0.1", host, 1))
		}
		return map[string]any{
			"servers": servers, "lmtp": ":" + lmtpPort, "mode": mode, "tls": "none", "strip_domain": true, "users": []string{user},
		}
	}
	console := e2e.FreeOn(t, 1)
	n, err := node.New(e2e.Binary, t.TempDir(), node.Settings{
		"store":   {"kind": "none"},
		"server":  {"grace_period": "5s"},
		"listen":  {"lmtp": node.FreePort},
		"auth":    {"default_domain": "example.org"},
		"console": {"listen": console, "tls": false, "admin_user": "root", "admin_password": e2e.Password},
		"upstream": {
			"main":    pool("track", "ann@example.org", hanging, healthy),
			"relayed": pool("relay", "cat@example.org", relayed),
		},
	})
	e2e.Must(t, err)
	e2e.Serve(t, n)
	e2e.UseConsole(t, "backends.js", e2e.ConsoleNode{Node: n, Console: console})
}

// serveEach calls talk for each connection to an address, until the test ends.
func serveEach(t *testing.T, address string, talk func(net.Conn)) {
	listener, err := net.Listen("tcp", address)
	e2e.Must(t, err)
	context.AfterFunc(t.Context(), func() { listener.Close() })
	var serving sync.WaitGroup
	t.Cleanup(serving.Wait)
	serving.Go(func() {
		for {
			c, err := listener.Accept()
			if err != nil {
				return
			}
			serving.Go(func() {
				defer c.Close()
				defer context.AfterFunc(t.Context(), func() { c.Close() })()
				talk(c)
			})
		}
	})
}

// takeMailWithoutAnswer is an LMTP server whose storage hangs.
func takeMailWithoutAnswer(c net.Conn) {
	io.WriteString(c, "220 ready\r\n")
	for lines := bufio.NewScanner(c); lines.Scan(); {
		if lines.Text() == "DATA" {
			io.WriteString(c, "354 go on\r\n")
			io.Copy(io.Discard, c)
			return
		}
		io.WriteString(c, "250 ok\r\n")
	}
}
