package auth

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/auth/sharedlogins"
)

// A throttleCluster simulates nodes with the default settings whose checks take a while.
type throttleCluster struct {
	nodes     []*throttle
	checkTime time.Duration
	passwords atomic.Uint64 // the latest wrong one
	guesses   atomic.Int64  // wrong passwords that were checked
}

// distantPeers are peers with a latency.
type distantPeers struct{ peers }

func (p distantPeers) Ask(ctx context.Context, to string, request []byte) ([]byte, error) {
	time.Sleep(time.Millisecond)
	return p.peers.Ask(ctx, to, request)
}

func newThrottleCluster(t *testing.T, size int, checkTime time.Duration) *throttleCluster {
	c := &throttleCluster{checkTime: checkTime}
	memories := make([]*sharedlogins.Memory, size)
	for i := range memories {
		memories[i] = sharedlogins.New(0, 30*24*time.Hour)
		c.nodes = append(c.nodes, newThrottle(ThrottleOptions{Logins: memories[i]}))
	}
	var sharing sync.WaitGroup
	for i, m := range memories {
		sharing.Go(func() { m.Share(t.Context(), distantPeers{peers{memories, i}}, zerolog.Nop()) })
	}
	t.Cleanup(func() {
		sharing.Wait()
		for i, node := range c.nodes {
			if len(node.active) > 0 {
				t.Errorf("node %d still has attempts of %d subjects", i, len(node.active))
			}
		}
	})
	time.Sleep(time.Second)
	return c
}

// address returns the nth of many addresses.
func address(n int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, byte(n >> 8), byte(n)}) }

// logIn tries the user's password, or a new wrong one.
func (c *throttleCluster) logIn(ctx context.Context, node int, user string, from netip.Addr, isRight bool) error {
	var password fingerprint
	if isRight {
		password = (&cache{}).fingerprint(user, "secret")
	} else {
		binary.LittleEndian.PutUint64(password[:], c.passwords.Add(1))
	}
	th := c.nodes[node%len(c.nodes)]
	a, err := th.wait(ctx, user, from, password)
	if err != nil {
		return err
	}
	if !isRight {
		c.guesses.Add(1)
	}
	time.Sleep(c.checkTime)
	if isRight {
		th.succeeded(a, user)
	} else {
		th.failed(a)
	}
	return nil
}

// together runs a function n times at once, and returns the time until all have ended.
func together(n int, f func(i int)) time.Duration {
	start := time.Now()
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { f(i) })
	}
	all.Wait()
	return time.Since(start)
}

// An attack names the user and the address of its nth guess.
type attack struct {
	name   string
	known  bool // the user has logged in from the address
	target func(n int) (string, netip.Addr)
	burst  int64 // guesses that one node checks without delay
}

var attacks = []attack{
	{"one user, one address", false, func(int) (string, netip.Addr) { return "alice", address(0) }, 1},
	{"one user, known address", true, func(int) (string, netip.Addr) { return "alice", address(0) }, addressAllowance + 1},
	{"one user, many addresses", false, func(n int) (string, netip.Addr) { return "alice", address(n) }, userAllowance + 1},
	{"many users, one address", false, func(n int) (string, netip.Addr) { return fmt.Sprint("user", n), address(0) }, addressAllowance + 1},
}

func (a attack) prepare(t *testing.T, nodes int, checkTime time.Duration) *throttleCluster {
	c := newThrottleCluster(t, nodes, checkTime)
	if a.known {
		c.logIn(t.Context(), 0, "alice", address(0), true)
		time.Sleep(time.Second)
	}
	return c
}

// Guesses count before their check has ended. A cluster checks one more for each additional node, at
// most.
func TestParallelGuesses(t *testing.T) {
	for _, a := range attacks {
		for _, nodes := range []int{1, 5} {
			synctest.Test(t, func(t *testing.T) {
				c := a.prepare(t, nodes, time.Minute)
				ctx, cancel := context.WithTimeout(t.Context(), 400*time.Millisecond)
				defer cancel()
				together(500, func(i int) {
					user, from := a.target(i)
					c.logIn(ctx, i, user, from, false)
				})
				if got := c.guesses.Load(); got < a.burst || got > a.burst+int64(nodes-1) {
					t.Errorf("%s, %d nodes: %d guesses at once, want %d", a.name, nodes, got, a.burst)
				}
			})
		}
	}
}

// TestGuessesPerHour logs the figures of the manual. Guessers use 20 connections without a pause,
// or all of them together whenever the longest delay is over.
func TestGuessesPerHour(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates hours, slowly under the race detector")
	}
	const connections = 20
	count := func(a attack, nodes int, inVolleys bool) (guesses int64) {
		synctest.Test(t, func(t *testing.T) {
			c := a.prepare(t, nodes, 30*time.Millisecond)
			hour, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			together(connections, func(i int) {
				volleys := time.NewTicker(16 * time.Second)
				defer volleys.Stop()
				for n := i; hour.Err() == nil; n += connections {
					user, from := a.target(n)
					ctx, cancel := context.WithCancel(hour)
					if inVolleys {
						<-volleys.C
						time.AfterFunc(100*time.Millisecond, cancel)
					}
					c.logIn(ctx, i, user, from, false)
					cancel()
				}
			})
			guesses = c.guesses.Load()
		})
		return guesses
	}
	for _, a := range attacks {
		one := count(a, 1, false)
		five := max(count(a, 5, false), count(a, 5, true))
		t.Logf("%s: %d guesses an hour with 1 node, %d with 5", a.name, one, five)
		if one > 245+a.burst || five > one+4 {
			t.Errorf("%s: too many guesses", a.name)
		}
	}
}

// After guesses on all nodes, the user at a new address waits no longer than ThrottleOptions.Max.
func TestOwnerAfterGuesses(t *testing.T) {
	for _, nodes := range []int{1, 5} {
		synctest.Test(t, func(t *testing.T) {
			c := newThrottleCluster(t, nodes, 30*time.Millisecond)
			for round := range 5 {
				together(12, func(i int) { c.logIn(t.Context(), i, "alice", address(12*round+i), false) })
				time.Sleep(100 * time.Millisecond)
				took := together(5, func(i int) { // connections of a mail program
					if err := c.logIn(t.Context(), i, "alice", address(1000+round), true); err != nil {
						t.Errorf("%d nodes, round %d: %v", nodes, round, err)
					}
				})
				if took > c.nodes[0].o.Max+time.Second {
					t.Errorf("%d nodes, round %d: waited %v", nodes, round, took)
				}
			}
		})
	}
}

// The node of a guesser learns first when the next turn is. Users at other nodes get turns too.
func TestOwnerDuringGuesses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThrottleCluster(t, 2, 30*time.Millisecond)
		ctx, stop := context.WithCancel(t.Context())
		var guesser sync.WaitGroup
		guesser.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				c.logIn(ctx, 0, "alice", address(n), false)
			}
		})
		const tries = 100
		accepted := 0
		for i := range tries {
			time.Sleep(67 * time.Second)
			if c.logIn(t.Context(), 1, "alice", address(60_000+i), true) == nil {
				accepted++
			}
		}
		stop()
		guesser.Wait()
		if accepted < tries/5 { // about half are expected
			t.Errorf("%d of %d logins got a turn", accepted, tries)
		}
	})
}

// Right passwords hardly wait for each other, although each check takes two seconds.
func TestParallelRightPasswords(t *testing.T) {
	const checkTime = 2 * time.Second
	for _, nodes := range []int{1, 5} {
		synctest.Test(t, func(t *testing.T) {
			c := newThrottleCluster(t, nodes, checkTime)
			check := func(name string, rounds time.Duration, target func(i int) (string, netip.Addr)) {
				took := together(3000, func(i int) {
					user, from := target(i)
					if err := c.logIn(t.Context(), i, user, from, true); err != nil {
						t.Errorf("%s, %d nodes: %v", name, nodes, err)
					}
				})
				if took > rounds*checkTime {
					t.Errorf("%s, %d nodes: %v", name, nodes, took)
				}
				time.Sleep(time.Second)
			}
			webmail := func(i int) (string, netip.Addr) { return fmt.Sprint("user", i), address(0) }
			check("new users behind one address", 9, webmail)
			check("known users behind one address", 1, webmail)
			check("one user at many addresses", 1, func(i int) (string, netip.Addr) { return "alice", address(i) })
		})
	}
}

// A guesser's own account does not let more guesses run.
func TestOwnLoginsDoNotWiden(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThrottleCluster(t, 1, 400*time.Millisecond)
		c.logIn(t.Context(), 0, "mallory", address(0), true)
		ctx, cancel := context.WithTimeout(t.Context(), 350*time.Millisecond)
		defer cancel()
		together(100, func(i int) {
			if i%2 == 0 {
				c.logIn(ctx, 0, fmt.Sprint("user", i), address(0), false)
				return
			}
			time.Sleep(time.Millisecond)
			logIn(t, c.nodes[0], "mallory", address(0).String(), right)
		})
		if got := c.guesses.Load(); got != addressAllowance+1 {
			t.Errorf("%d guesses", got)
		}
	})
}

// Logins that wait for a backend which does not answer are not reported as guesses.
func TestStalledLogins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThrottleCluster(t, 1, time.Hour)
		var stalled atomic.Int64
		together(200, func(i int) {
			err := c.logIn(t.Context(), 0, fmt.Sprint("user", i), address(0), true)
			if errors.Is(err, errStalled) {
				stalled.Add(1)
			} else if err != nil {
				t.Error(err)
			}
		})
		if stalled.Load() == 0 {
			t.Error("logins wait without a limit")
		}
	})
}

// Slow checks do not multiply the guesses by the number of nodes.
func TestGuessesDuringSlowChecks(t *testing.T) {
	for _, a := range attacks {
		for _, checkTime := range []time.Duration{2 * time.Second, 5 * time.Second, time.Minute} {
			guesses := map[int]int64{}
			for _, nodes := range []int{1, 5} {
				synctest.Test(t, func(t *testing.T) {
					c := a.prepare(t, nodes, checkTime)
					together(80, func(i int) {
						user, from := a.target(i)
						c.logIn(t.Context(), i, user, from, false)
					})
					guesses[nodes] = c.guesses.Load()
				})
			}
			if guesses[5] > guesses[1]+4 {
				t.Errorf("%s, checks of %v: guesses by nodes: %v", a.name, checkTime, guesses)
			}
		}
	}
}

// After typos up to the longest delay, all connections of a mail program get in, on any number of nodes.
func TestOwnerAfterTypos(t *testing.T) {
	for _, nodes := range []int{1, 5} {
		synctest.Test(t, func(t *testing.T) {
			c := newThrottleCluster(t, nodes, time.Second)
			for i := range 7 {
				c.logIn(t.Context(), i, "alice", address(0), false)
			}
			time.Sleep(100 * time.Millisecond)
			together(5, func(i int) {
				if err := c.logIn(t.Context(), i, "alice", address(0), true); err != nil {
					t.Errorf("%d nodes: %v", nodes, err)
				}
			})
		})
	}
}
