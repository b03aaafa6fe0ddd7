//go:build unix

package pools

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/testhost"
)

// secondNames lead to the same mailbox: by a master user, and by another domain with strip_domain.
var secondNames = []string{"%s*master", "%s@example.net"}

// TestDirector: according to the servers' own logs, no user is ever on two servers, and after each event
// all users can work.
func TestDirector(t *testing.T) {
	t.Parallel()
	t.Run("failures", directorFailures)
	t.Run("changes", directorChanges)
	t.Run("witness", directorWitness)
	t.Run("upgrade", directorUpgrade)
}

// directorFailures kills or cuts off nodes and servers, and moves users.
func directorFailures(t *testing.T) {
	t.Parallel()
	net, spots := e2e.SpotsApart(t, 3)
	l := newPoolLab(t, net.Outside(), 4, spots)
	var alone atomic.Pointer[time.Time] // since when the last node has known that it reaches no majority
	l.onLogin = func(node int, begun time.Time) {
		if since := alone.Load(); since != nil && node == 2 && begun.After(*since) {
			t.Error("a node without a majority connects a user")
		}
	}
	// Only timeouts reveal a server that is cut off. If a busy server misses one, the client tries again.
	l.setTimeouts(map[string]string{"dial_timeout": "2s", "login_timeout": "10s", "check_timeout": "5s"})
	l.nodes = l.plan.Start(t)
	l.work(secondNames...)
	for round, begun := 0, time.Now(); round == 0 || time.Since(begun) < e2e.Soak(); round++ {
		server := func(i int) int { return (round + i) % len(l.servers) }
		l.step("move users", func() (err error) {
			for i := range 6 {
				err = errors.Join(err, l.upstream(i%3, "move", l.users[i], l.addresses[server(i)]))
			}
			return err
		})
		l.step("drain a server", func() error { return l.upstream(1, "drain", l.addresses[server(0)]) })
		l.step("kill a node", func() error {
			l.nodes[2].Kill()
			return l.nodes[2].Start(t.Context())
		})
		l.awaitReady(2)
		l.step("kill a server", func() error {
			at := l.servers[server(1)].Crash()
			l.outages = append(l.outages, outage{server(1), at, at})
			l.awaitAll("without the server")
			return l.servers[server(1)].Restart(t.Context())
		})
		l.step("cut a node off from the others", func() error {
			e2e.LosePackets(t, net, e2e.Partition(1, 1, 2))
			l.awaitStatus(2, "no more than half of the voters answer")
			alone.Store(new(time.Now()))
			l.awaitWork("on the other nodes", len(l.users)/2)
			alone.Store(nil)
			return net.Lose(nil)
		})
		l.step("cut a server off from one node", func() error {
			address, cut := l.addresses[server(2)], time.Now()
			defer func() { l.separations = append(l.separations, outage{server(2), cut, time.Now()}) }()
			if err := net.Separate(netip.MustParseAddrPort(address), 2); err != nil {
				return err
			}
			l.awaitStatus(0, address+" cannot be reached from n3")
			e2e.AwaitReady(t, l.health[2], http.StatusServiceUnavailable, "other nodes reach pool/"+address+", but this one does not")
			return net.Lose(nil)
		})
		l.awaitStatus(0, "")
		l.step("cut a server off from all nodes", func() error {
			i := server(3)
			if err := net.Separate(netip.MustParseAddrPort(l.addresses[i]), 0, 1, 2); err != nil {
				return err
			}
			cut := time.Now()
			l.awaitAll("without the server")
			l.outages = append(l.outages, outage{i, cut, l.servers[i].Crash()}) // as docs/guides/server-pools.md demands
			return errors.Join(l.servers[i].Restart(t.Context()), net.Lose(nil))
		})
		l.step("use the server again", func() error { return l.upstream(0, "up", l.addresses[server(0)]) })
	}
}

// directorChanges restarts and suspends nodes, and changes their settings one after another.
func directorChanges(t *testing.T) {
	t.Parallel()
	l := newPoolLab(t, "", 3, e2e.LoopbackSpots(t, 3))
	l.balanced, l.nodes = true, l.plan.Start(t)
	l.work(secondNames...)
	l.unnoticed("restart the nodes one by one", 2, func() error { return errors.Join(l.restart(0), l.restart(1)) })
	for _, change := range [][2]string{{"lease", fmt.Sprintf(`"%v"`, l.lease+time.Second)}, {"voters", `["n1"]`}, {"voters", `["n1", "n2", "n3"]`}} {
		l.unnoticed(fmt.Sprint("reload ", change), 2, func() error {
			err := l.reload(0, change[0], change[1])
			l.awaitStatus(1, "director."+change[0]+" is ")
			l.awaitAll("with different settings")
			err = errors.Join(err, l.reload(1, change[0], change[1]), l.reload(2, change[0], change[1]))
			l.awaitStatus(1, "")
			return err
		})
	}
	l.step("take servers out of use", func() error {
		return errors.Join(l.upstream(0, "down", l.addresses[1]), l.upstream(0, "down", l.addresses[2]))
	})
	l.step("suspend a node", func() error {
		sessions, suspended := l.sessions(2), time.Now()
		err := l.nodes[2].Signal(syscall.SIGSTOP)
		err = errors.Join(err, l.upstream(0, "up", l.addresses[1]), l.upstream(0, "down", l.addresses[0]))
		l.sessions(0) // on the other server
		for _, c := range sessions {
			c.Create("late", nil) // waits in the socket
		}
		l.suspensions = append(l.suspensions, outage{0, suspended, time.Now()})
		return errors.Join(err, l.nodes[2].Signal(syscall.SIGCONT))
	})
	for _, c := range l.sessions(0) {
		if list, err := c.List("", "late", nil).Collect(); len(list) > 0 || err != nil {
			t.Errorf("the suspended node has passed a command to the old server: %v, %v", list, err)
		}
	}
}

// directorWitness: with a witness, one of two nodes can fail. The witness replaces a dead voter.
func directorWitness(t *testing.T) {
	e2e.SkipIfShort(t)
	t.Parallel()
	l := newPoolLab(t, "", 2, e2e.LoopbackSpots(t, 2))
	l.balanced, l.nodes = true, l.plan.Start(t)
	l.work(secondNames...)
	l.awaitStatus(0, "the voter n3 has not been in the cluster")
	dir, health := t.TempDir(), e2e.FreeOn(t, 1)
	file := e2e.WriteFile(t, dir, "config.toml", fmt.Sprintf(`
[cluster]
witness = true
name = "witness"
join = [%q]
keys_file = %q
# The rest is needed only on a machine with other nodes.
gossip = %q
stream = %q
profile = "local"
[server]
data_dir = "."
[admin]
listen = %q
`, l.plan.Spots[0].Gossip, l.plan.Keys, e2e.FreeOn(t, 4), e2e.FreeOn(t, 4), health))
	witness, err := testhost.Start(t.Context(), []testhost.Endpoint{{Network: "tcp", Addr: health}}, e2e.Binary, "serve", "--config", file)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := witness.Stop(e2e.Soon); err != nil {
			t.Errorf("%v\n%s", err, witness.Log())
		}
	})
	l.unnoticed("replace a dead voter", 0, func() error {
		const voters = `["n1", "n2", "witness"]`
		err := errors.Join(l.reload(0, "voters", voters), l.reload(1, "voters", voters))
		e2e.AwaitReady(t, health, http.StatusOK, "ready")
		l.awaitStatus(0, "")
		for _, n := range l.nodes {
			e2e.Within(t, e2e.Soon, "the old list is out of use", func() bool { return strings.Contains(n.Log(), "no node uses this list of voters any more") })
		}
		return err
	})
	l.unnoticed("kill one of two nodes", 0, func() error {
		l.nodes[1].Kill()
		e2e.Within(t, e2e.Soon, "its consents have ended", func() bool {
			out, _ := l.nodes[0].Run(t.Context(), "", "upstream", "status")
			return strings.Contains(out, "no answer: n2")
		})
		l.awaitAll("on one node")
		return l.nodes[1].Start(t.Context())
	})
}

// directorUpgrade replaces nodes of the previous release, one after another.
func directorUpgrade(t *testing.T) {
	e2e.SkipIfShort(t)
	t.Parallel()
	l := newPoolLab(t, "", 3, e2e.LoopbackSpots(t, 3))
	for i := 1; i < len(l.plan.Spots); i++ {
		l.plan.Spots[i].Binary = e2e.BuildRelease(t, e2e.PreviousRelease)
	}
	l.balanced, l.nodes = true, l.plan.Start(t)
	l.work("%s@example.org")
	l.step("move a user by an old node", func() error { return l.upstream(1, "move", l.users[0], l.addresses[0]) })
	l.step("drain a server by a new node", func() error { return l.upstream(0, "drain", l.addresses[1]) })
	l.unnoticed("upgrade a node", 0, func() error {
		l.nodes[1].Binary = e2e.Binary
		return l.restart(1)
	})
	if out, err := l.nodes[1].Run(t.Context(), "", "upstream", "map", l.users[0]); !strings.Contains(out, "moved by an administrator to pool/"+l.addresses[0]) {
		t.Errorf("after the upgrade: %s, %v", out, err)
	}
	l.step("use the server again", func() error { return l.upstream(2, "up", l.addresses[1]) })
}
