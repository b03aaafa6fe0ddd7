//go:build unix

package e2e

import (
	"io"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e/node"
)

// StartNode starts a node with the test's user in its store. At the end of the test it stops the
// node, and prints its log if the test failed.
func StartNode(t *testing.T, settings node.Settings) *node.Node {
	t.Helper()
	n, err := node.New(Binary, t.TempDir(), settings)
	if err != nil {
		t.Fatal(err)
	}
	Serve(t, n)
	if err := n.AddUser(t.Context(), User, Password); err != nil {
		t.Fatal(err)
	}
	return n
}

// Serve starts a node and stops it at the end of the test.
func Serve(t *testing.T, n *node.Node) {
	t.Helper()
	if err := n.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	// If the test hangs, make the node print its goroutines and end.
	limit := TestTimeout + Soak() + time.Duration(WatchMails)*time.Second
	watchdog := time.AfterFunc(limit, func() { n.Signal(syscall.SIGQUIT) })
	t.Cleanup(func() {
		if !watchdog.Stop() {
			t.Errorf("the test took longer than %v, so its node was ended with SIGQUIT", limit)
		}
		if err := n.Close(); err != nil {
			t.Errorf("stop: %v", err)
		}
		if t.Failed() {
			t.Logf("log of the node:\n%s", n.Log())
		}
	})
}

// Reconfigure replaces a text in the configuration of a running node.
func Reconfigure(t *testing.T, n *node.Node, old, replacement string) {
	t.Helper()
	text, err := os.ReadFile(n.ConfigFile)
	Must(t, err)
	if !strings.Contains(string(text), old) {
		t.Fatalf("no %s in\n%s", old, text)
	}
	Must(t, os.WriteFile(n.ConfigFile, []byte(strings.Replace(string(text), old, replacement, 1)), 0o600))
	Must(t, n.Signal(syscall.SIGHUP))
}

// Administer runs a subcommand with the configuration of n, and returns its output.
func Administer(t *testing.T, n *node.Node, stdin string, args ...string) string {
	t.Helper()
	out, err := n.Run(t.Context(), stdin, args...)
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(out)
}

// AwaitReady waits until /readyz has this status and text.
func AwaitReady(t *testing.T, addr string, status int, line string) {
	t.Helper()
	Within(t, Soon, "/readyz says "+line, func() bool {
		s, body := HTTPGet(t, "http://"+addr+"/readyz")
		return s == status && body == line+"\n"
	})
}

// HTTPGet returns the status and text of a page.
func HTTPGet(t *testing.T, url string) (status int, body string) {
	t.Helper()
	resp, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(b)
}

// MetricsOf returns the metrics of the node with this admin address.
func MetricsOf(t *testing.T, addr string) string {
	t.Helper()
	resp, err := http.Get("http://" + addr + "/metrics")
	Must(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	Must(t, err)
	return string(text)
}

// FinalLog stops the node and returns its whole log.
func FinalLog(t *testing.T, n *node.Node) string {
	t.Helper()
	if err := n.Close(); err != nil {
		t.Errorf("stop: %v", err)
	}
	return n.Log()
}
