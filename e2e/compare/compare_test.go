//go:build unix

// Package compare tests the proxy with random commands. Each command goes to one account through
// Starling, and to a second account of the same server directly. Both must behave alike.
//
//	STARLING_E2E=1 go test ./e2e/compare -seed 2 -seeds 20 -steps 2000 -timeout 0
package compare

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e/netproxy"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

var (
	firstSeed = flag.Uint64("seed", 1, "first seed")
	seeds     = flag.Uint64("seeds", 1, "number of seeds")
	steps     = flag.Int("steps", 300, "steps for each seed, server and number of nodes")
	shown     = flag.Int("show", 60, "commands that a failure prints")
	imapd     = flag.String("imapd", "", "path of the tested program; empty: build it")
)

// The time limits are wide enough for a busy machine. Faults make clients wait for minutes, or for ever.
const (
	responseTimeout   = 2 * time.Minute
	notificationBound = 90 * time.Second
)

const (
	maxDevices = 5
	shortSteps = 160 // with -short; enough for each episode
	// parallelRuns is independent of the number of processors, because a run mostly waits.
	parallelRuns = 6
)

// TestSameAsDirect lets several devices of a user send random commands, while mail arrives, and
// passwords, rights, folders and the holder of the name change at the server. After each NOOP,
// CHECK and SELECT both sides must know the same messages and flags. The same commands and logins
// must be refused, except that Starling may accept an old password during the time trust.
//
// Episodes between the commands add harder conditions: see comparison.episodes. Commands run one at
// a time, or together if their order does not matter. So the seed determines all commands and their
// right results.
func TestSameAsDirect(t *testing.T) {
	testhost.NeedReal(t)
	binary := *imapd
	if binary == "" {
		binary = filepath.Join(t.TempDir(), "imapd")
		if err := testhost.BuildImapd(t.Context(), binary); err != nil {
			t.Fatal(err)
		}
	}
	if testing.Short() {
		*steps = min(*steps, shortSteps)
	}
	var runs sync.WaitGroup
	defer runs.Wait()
	slots := make(chan struct{}, parallelRuns)
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		for i, kind := range serverKinds {
			for j, nodes := range []int{1, 3} {
				slots <- struct{}{}
				runs.Go(func() {
					defer func() { <-slots }()
					t.Run(fmt.Sprintf("seed=%d/%s/nodes=%d", seed, kind.name, nodes), func(t *testing.T) {
						if testing.Short() && nodes == 1 && i > 0 {
							t.Skip("runs with make release-check")
						}
						c := &comparison{T: t, rand: rand.New(rand.NewPCG(seed, uint64(2*i+j))), server: kind.start(t)}
						if (seed+uint64(i+j))%2 == 0 {
							c.trust = time.Minute
						}
						c.startNodes(binary, nodes)
						defer c.logFailure(seed)
						c.run(*steps)
					})
				})
			}
		}
	}
}

func (c *comparison) logFailure(seed uint64) {
	if !c.Failed() {
		return
	}
	c.Logf("seed %d, trust %v, step %d; repeat with -seed %[1]d -steps %[4]d -run '%[5]s$'. The last commands:\n%[6]s",
		seed, c.trust, c.step, *steps, c.Name(), strings.Join(c.history, "\n"))
	connections, err := c.nodes[0].Run(c.Context(), "", "who", proxied.user())
	c.Logf("imapd who (error: %v):\n%s", err, connections)
}

// A side is one of the two accounts.
type side int

const (
	direct side = iota
	proxied
)

func (s side) String() string { return [...]string{"direct", "proxied"}[s] }

// user is the name of the side's account. owner is the user who shares the mailbox team with it.
func (s side) user() string  { return "ada" + s.String() }
func (s side) owner() string { return "bob" + s.String() }

// A comparison is one run with one server.
type comparison struct {
	*testing.T
	rand    *rand.Rand
	server  server
	network *netproxy.Proxy // between the nodes and the server
	nodes   []*node.Node
	trust   time.Duration

	step    int
	history []string // the last commands with their responses

	devices []*device
	former  []*device // logged in with a password that has changed since
	// outside and owner are connected to the server directly on both sides. They stand for
	// deliveries, for webmail, and for the owner of the mailbox team.
	outside, owner pair

	passwords []*password // the last one is valid
	app       *password   // a second valid password; nil: none
	rights    string      // of the user on the mailbox team
	mails     int
}

// A password is or was the password of both accounts.
type password struct {
	text   string
	person int  // counts the holders of the name
	kicked bool // the server has ended all connections that logged in with it
	// lastMail is the number of the last mail that arrived before the kick.
	lastMail int
}

func (c *comparison) password() *password { return c.passwords[len(c.passwords)-1] }

func (c *comparison) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

// note adds an entry to the history.
func (c *comparison) note(format string, args ...any) {
	c.history = append(c.history, fmt.Sprintf("%4d %s ", c.step, time.Now().Format("04:05.000"))+fmt.Sprintf(format, args...))
	c.history = c.history[max(0, len(c.history)-*shown):]
}

// await calls f until it returns true.
func (c *comparison) await(event string, f func() bool) {
	c.Helper()
	deadline := time.Now().Add(responseTimeout)
	for !f() {
		if time.Now().After(deadline) {
			c.Fatalf("not within %v: %s", responseTimeout, event)
		}
		testwait.Pace(c.Context(), 20*time.Millisecond)
	}
}

// startNodes starts Starling in front of the server. Its time limits are so wide that a busy
// machine does not reach them.
func (c *comparison) startNodes(binary string, size int) {
	var err error
	c.network, err = netproxy.Listen("127.0.0.1", c.server.address, netproxy.Faults{})
	c.must(err)
	c.Cleanup(func() { c.network.Close() })
	proxy := map[string]any{"poll_min": "200ms", "poll_max": "1s", "compare_interval": "1h"}
	if c.server.pushes { // so that no poll can stand in for a lost notification
		proxy["poll_min"], proxy["poll_max"] = "10m", "10m"
	}
	if size > 1 {
		proxy["takeover"] = "30s"
	}
	c.nodes, err = node.StartCluster(c.Context(), binary, c.TempDir(), size, node.Settings{
		"store":   {"kind": "none"},
		"auth":    {"throttle": false},
		"cluster": {"profile": "wan"},
		"proxy":   proxy,
		"upstream": {"server": map[string]any{"address": c.network.Addr(), "tls": "none", "users": []string{"*"},
			"trust": c.trust.String(), "dial_timeout": "1m", "check_timeout": "1m", "login_wait": "1m", "backoff_max": "1s"}},
	})
	c.must(err)
	c.Cleanup(func() {
		if err := node.Close(c.nodes); err != nil {
			c.Error(err)
		}
		if c.Failed() {
			for i, n := range c.nodes {
				log := n.Log()
				c.Logf("end of the log of node %d:\n%s", i+1, log[max(0, len(log)-2000):])
			}
		}
	})
}

// pick returns a random element.
func pick[T any](c *comparison, list ...T) T { return list[c.rand.IntN(len(list))] }

// oneIn returns true with the probability 1/n.
func (c *comparison) oneIn(n int) bool { return c.rand.IntN(n) == 0 }
