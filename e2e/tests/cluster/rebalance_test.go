//go:build unix

package cluster

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
)

// TestRebalance has idle clients that connect again by round robin. The command spreads them over two
// nodes while the third is drained. When the third returns, cluster.rebalance gives it its share.
func TestRebalance(t *testing.T) {
	t.Parallel()
	const idlers = 60
	p := e2e.Plan{Repair: "1h", Spots: e2e.LoopbackSpots(t, 3), Settings: e2e.OnPostgres(t), Cluster: map[string]any{"rebalance": false, "rebalance_rate": 30}}
	p.Settings["imap"] = map[string]any{"max_per_user": 2 * idlers, "max_per_address": 2 * idlers, "keepalive": "0s"}
	nodes := p.Start(t)
	command := func(n *node.Node, args ...string) string {
		t.Helper()
		out, err := n.Run(t.Context(), "", args...)
		if err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
		return out
	}
	command(nodes[2], "cluster", "drain", "--delay", "0s")
	e2e.Within(t, e2e.Soon, "news of the drain", func() bool { return stateOn(t, nodes[1], "n3") == "draining" })

	var mu sync.Mutex
	var clients sync.WaitGroup
	at, serving, turn := map[*e2e.RawConn]int{}, 2, 0
	defer func() {
		mu.Lock()
		serving = 0
		for c := range at {
			c.Close()
		}
		mu.Unlock()
		clients.Wait()
	}()
	for range idlers {
		c, err := e2e.IdlingAs(nodes[0].IMAP, e2e.User) // without a deadline: some clients stay to the end
		e2e.Must(t, err)
		mu.Lock()
		at[c] = 0
		mu.Unlock()
		clients.Go(func() {
			for ok := true; ok; {
				line, err := c.Reader.ReadString('\n')
				mu.Lock()
				if ok = serving > 0; ok && !strings.HasPrefix(line, "* BYE [UNAVAILABLE] other servers have more room") {
					t.Errorf("%q, %v, want BYE", line, err)
					ok = false
				}
				if c.Close(); ok {
					delete(at, c)
					turn++
					if c, err = e2e.IdlingAs(nodes[turn%serving].IMAP, e2e.User); err != nil {
						t.Error(err)
						ok = false
					} else {
						at[c] = turn % serving
					}
				}
				mu.Unlock()
			}
		})
	}
	spread := func(over int) func() bool {
		return func() bool {
			mu.Lock()
			defer mu.Unlock()
			count := make([]int, over)
			for i := range maps.Values(at) {
				count[i]++
			}
			return len(at) == idlers && slices.Min(count) >= idlers/over*4/5 && slices.Max(count) <= idlers/over*6/5
		}
	}

	out := command(nodes[1], "cluster", "rebalance")
	if !strings.HasPrefix(out, "n1: 60  n2: 0  (0 clients released)\n") || strings.Contains(out, "n3") {
		t.Errorf("output:\n%s", out)
	}
	e2e.Within(t, e2e.Soon, "even load on two nodes", spread(2))

	command(nodes[2], "cluster", "drain", "--off")
	mu.Lock()
	serving = 3
	mu.Unlock()
	for _, n := range nodes[1:] { // in turn: n3 would lead until n2 has the setting
		e2e.Reconfigure(t, n, "rebalance = false", "rebalance = true")
		e2e.Within(t, e2e.Soon, "the reload", func() bool { return strings.Contains(n.Log(), "the configuration is reloaded") })
	}
	e2e.Within(t, e2e.Soon, "even load on three nodes", spread(3))
	e2e.Within(t, e2e.Soon, "the end in the log", func() bool { return strings.Contains(nodes[1].Log(), "rebalanced") })
}
