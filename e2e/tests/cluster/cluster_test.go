//go:build unix

package cluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/BurntSushi/toml"
	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
)

// TestCluster checks that a client in IDLE on the third node learns of changes by clients on the
// other two, with the right numbers (P1, P4). The nodes hardly ever read the feed here, so only the
// bus can carry the changes. In interest mode, the bus sends a node only changes of mailboxes that
// its clients have open.
func TestCluster(t *testing.T) {
	for _, mode := range []string{"broadcast", "interest"} {
		t.Run(mode, func(t *testing.T) { cluster(t, mode) })
	}
}

func cluster(t *testing.T, mode string) {
	p := e2e.Plan{Repair: "1h", Spots: e2e.LoopbackSpots(t, 3), Settings: e2e.OnPostgres(t), Cluster: map[string]any{"mode": mode}}
	nodes := p.Start(t)
	one, three := e2e.Login(t, nodes[0], nil), e2e.Login(t, nodes[2], nil)
	e2e.Select(t, one, "INBOX")
	e2e.Select(t, three, "INBOX")
	watcher := e2e.Idling(t, nodes[1], true)

	first := e2e.Append(t, one, "INBOX", e2e.Mail("first")).UID
	watcher.Expect(t, e2e.Soon, "* 1 EXISTS", "")
	second := e2e.Append(t, three, "INBOX", e2e.Mail("second")).UID
	watcher.Expect(t, e2e.Soon, "* 2 EXISTS", "")
	third := e2e.Append(t, one, "INBOX", e2e.Mail("third")).UID
	watcher.Expect(t, e2e.Soon, "* 3 EXISTS", "")
	e2e.AddFlag(t, three, second, imap.FlagFlagged)
	watcher.Expect(t, e2e.Soon, "* 2 FETCH", `\Flagged`)
	e2e.Expunge(t, one, first)
	watcher.Expunged(t, 1)
	e2e.AddFlag(t, three, third, imap.FlagAnswered)
	watcher.Expect(t, e2e.Soon, "* 2 FETCH", `\Answered`)
	e2e.Expunge(t, three, third)
	watcher.Expunged(t, 2)

	// The clients of both nodes append messages at the same time.
	both := func(f func(i int, c *imapclient.Client)) {
		var wg sync.WaitGroup
		for i, c := range []*imapclient.Client{one, three} {
			wg.Go(func() { f(i, c) })
		}
		wg.Wait()
	}
	const each = 20
	both(func(i int, c *imapclient.Client) {
		for k := range each {
			e2e.Append(t, c, "INBOX", e2e.Mail(fmt.Sprintf("%d of %d", k, i)))
		}
	})
	for last := 1; last < 1+2*each; {
		var n int
		text := watcher.Next(t, e2e.Soon)
		switch {
		case e2e.Scan(text, "* %d EXISTS", &n) && n > last:
			last = n
		case e2e.Scan(text, "* %d FETCH", &n) && n >= 1 && n <= last: // the repair of a gap may repeat flags
		default:
			t.Fatalf("received %q after %d messages", text, last)
		}
	}
	// The third node may receive the changes slightly later than the second.
	var told []imap.UID
	e2e.Within(t, e2e.Soon, "all messages on the third node", func() bool {
		told = e2e.UIDsOf(t, three)
		return len(told) == 1+2*each
	})
	all := slices.Clone(told)
	gone := 0
	for k := range all {
		if k%4 < 2 {
			gone++
		}
	}
	both(func(i int, c *imapclient.Client) {
		for k := i; k < len(all); k += 4 { // two of every four messages
			e2e.Expunge(t, c, all[k])
		}
	})
	var want []imap.UID
	e2e.Within(t, e2e.Soon, "all expunges on the first node", func() bool {
		want = e2e.UIDsOf(t, one)
		return len(want) == len(all)-gone
	})
	for len(told) > len(want) {
		var n int
		text := watcher.Next(t, e2e.Soon)
		if e2e.Scan(text, "* %d EXPUNGE", &n) {
			if n < 1 || n > len(told) {
				t.Fatalf("received %q with %d messages", text, len(told))
			}
			told = slices.Delete(told, n-1, n)
		} else if !e2e.Scan(text, "* %d FETCH", &n) || n < 1 || n > len(told) {
			t.Fatalf("received %q with %d messages", text, len(told))
		}
	}
	if !slices.Equal(told, want) {
		t.Errorf("according to its notifications the client has\n%v, but the mailbox has\n%v", told, want)
	}

	t.Run("password", func(t *testing.T) {
		if _, err := nodes[0].Run(t.Context(), "another horse\n", "user", "passwd", e2e.User, "--password-stdin"); err != nil {
			t.Fatal(err)
		}
		e2e.Within(t, e2e.Soon, "the old password is refused", func() bool {
			c := e2e.Dial(t, nodes[2], nil)
			defer c.Close()
			refused, ok := errors.AsType[*imap.Error](c.Login(e2e.User, e2e.Password).Wait())
			return ok && refused.Code == imap.ResponseCodeAuthenticationFailed
		})
		if err := e2e.Dial(t, nodes[2], nil).Login(e2e.User, "another horse").Wait(); err != nil {
			t.Errorf("the new password: %v", err)
		}
	})
}

// TestClusterKeys replaces the cluster key with the help of the key file and SIGHUP. The nodes stay
// connected.
func TestClusterKeys(t *testing.T) {
	nodes := e2e.StartCluster(t, 2, "1h")
	file := keysFile(t, nodes[0])
	old, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	next := e2e.Run(t, e2e.Binary, "cluster", "keys", "new")
	for i, keys := range []string{string(old) + next, next + string(old), next} {
		if err := os.WriteFile(file, []byte(keys), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, n := range nodes {
			if err := n.Signal(syscall.SIGHUP); err != nil {
				t.Fatal(err)
			}
			e2e.Within(t, e2e.Soon, "all nodes use the new key", func() bool {
				return strings.Count(n.Log(), "the cluster's keys were replaced") == i+1
			})
		}
	}
	watcher := e2e.Idling(t, nodes[1], true)
	for _, n := range nodes {
		e2e.AwaitStreams(t, n, 1)
	}
	e2e.Append(t, e2e.Login(t, nodes[0], nil), "INBOX", e2e.Mail("with the new key"))
	watcher.Expect(t, e2e.Soon, "* 1 EXISTS", "")
}

// keysFile returns the path of the file with the cluster keys. This path is in the node's
// configuration.
func keysFile(t *testing.T, n *node.Node) string {
	t.Helper()
	b, err := os.ReadFile(n.ConfigFile)
	if err != nil {
		t.Fatal(err)
	}
	var c struct {
		Cluster struct {
			KeysFile string `toml:"keys_file"`
		} `toml:"cluster"`
	}
	if err := toml.Unmarshal(b, &c); err != nil {
		t.Fatal(err)
	}
	return c.Cluster.KeysFile
}

// TestClusterCrash checks that changes acknowledged by a node before kill -9 reach the other nodes
// within the repair interval (P2, P4). So must changes that a subcommand makes while the node does
// not run. The node then joins again, and all nodes can read large bodies.
func TestClusterCrash(t *testing.T) {
	const repair = 2 * time.Second
	nodes := e2e.StartCluster(t, 3, repair.String())
	one := e2e.Login(t, nodes[0], nil)
	watcher := e2e.Idling(t, nodes[1], true)

	e2e.Append(t, one, "INBOX", e2e.Mail("acknowledged"))
	acknowledged := time.Now()
	nodes[0].Kill()
	watcher.Expect(t, e2e.Soon, "* 1 EXISTS", "") // the log has the exact delay
	t.Logf("notified %v after the acknowledgement", time.Since(acknowledged).Round(time.Millisecond))

	// No node publishes this change: it is only in the feed.
	if _, err := nodes[0].Run(t.Context(), e2e.Mail("by the feed"), "deliver", e2e.User); err != nil {
		t.Fatal(err)
	}
	delivered := time.Now()
	watcher.Expect(t, e2e.Soon, "* 2 EXISTS", "")
	t.Logf("notified %v after the delivery", time.Since(delivered).Round(time.Millisecond))

	if err := nodes[0].Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, n := range nodes {
		e2e.AwaitStreams(t, n, 2)
	}
	one = e2e.Login(t, nodes[0], nil)
	large := e2e.Mail("large") + strings.Repeat("A line of a large message.\r\n", 8<<10)
	uid := e2e.Append(t, one, "INBOX", large).UID
	watcher.Expect(t, e2e.Soon, "* 3 EXISTS", "")
	three := e2e.Login(t, nodes[2], nil)
	e2e.Select(t, three, "INBOX")
	list, err := three.Fetch(imap.UIDSetNum(uid), &imap.FetchOptions{BodySection: []*imap.FetchItemBodySection{{Peek: true}}}).Collect()
	if err != nil || len(list) != 1 || string(list[0].BodySection[0].Bytes) != large {
		t.Errorf("the large message on another node: %d messages, %v", len(list), err)
	}

	// A node that stops regularly is removed from the list of members immediately.
	if err := nodes[2].Close(); err != nil {
		t.Errorf("stop: %v", err)
	}
	e2e.AwaitStreams(t, nodes[1], 1)
}

// TestClusterNeedsPostgres checks that a cluster with the embedded store is refused, with the
// reason.
func TestClusterNeedsPostgres(t *testing.T) {
	file := e2e.WriteFile(t, t.TempDir(), "config.toml", "[cluster]\nenabled = true\n")
	out, err := exec.CommandContext(t.Context(), e2e.Binary, "serve", "-c", file).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "config.toml:2: cluster.enabled: needs store.kind") {
		t.Errorf("%v\n%s", err, out)
	}
}
