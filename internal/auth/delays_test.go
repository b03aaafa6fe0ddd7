package auth

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// A delayScene is a server whose first delay is a second.
type delayScene struct {
	*testServer
	t         *testing.T
	passwords int
}

// fail sends a new wrong password, and returns its delay.
func (s *delayScene) fail(user string, from netip.Addr) time.Duration {
	s.t.Helper()
	s.passwords++
	start := time.Now()
	if _, err := s.tryPassword(s.t.Context(), from, user, fmt.Sprint("wrong", s.passwords)); !errors.Is(err, ErrCredentials) {
		s.t.Fatalf("%s: %v", user, err)
	}
	return time.Since(start)
}

func (s *delayScene) want(subject string, got, want any) {
	s.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		s.t.Errorf("%s: got %v, want %v", subject, got, want)
	}
}

func TestDelaysOfLogins(t *testing.T) {
	const alice = "alice@example.org"
	for name, play := range map[string]func(*delayScene){
		"an address is known for 30 days, under both names": func(s *delayScene) {
			succeed(s.t, second(s.tryPassword(s.t.Context(), testRemote, "al", "secret")))
			time.Sleep(29 * 24 * time.Hour)
			s.want("the user", s.HasLoggedIn(alice, testRemote), true)
			s.want("the alias", s.HasLoggedIn("al@example.org", testRemote), true)
			s.want("another address", s.HasLoggedIn(alice, address(1)), false)
		},
		"a new alias shares the delays of its user": func(s *delayScene) {
			s.fail("new", address(1))
			succeed(s.t, s.SetAliases(s.t.Context(), "alice", []string{"new"}))
			s.fail("new", address(2))
			s.fail("alice", address(3))
			s.want("delay", s.fail("new", address(3)), time.Second)
		},
		"each further guess reads the store once": func(s *delayScene) {
			for _, user := range []string{"al", "nobody"} {
				s.fail(user, testRemote)
				before := s.store.count()
				s.fail(user, testRemote)
				s.want(user, s.store.count()-before, 1)
			}
		},
		"invalid names and Unix sockets are not one guesser": func(s *delayScene) {
			for i := range 2 * addressAllowance {
				s.want("an invalid name", s.fail("a b", address(i/2)), "0s")
				s.want("a socket", s.fail(fmt.Sprint("user", i), netip.Addr{}), "0s")
			}
		},
		"the longest lockout comes first, and each address once": func(s *delayScene) {
			for range 3 {
				s.fail("alice", address(2))
			}
			s.fail("alice", address(3))
			s.fail("alice", address(3))
			s.fail("alice", address(1))
			s.fail("bob", address(4))
			s.want("all", s.Lockouts(alice, netip.Addr{}), "[{10.0.0.2/32 3s } {10.0.0.3/32 2s } {10.0.0.1/32 1s }]")
			time.Sleep(time.Second)
			s.want("an ended one", s.Lockouts(alice, address(1)), "[]")
			s.want("another one", s.Lockouts(alice, address(3)), "[{10.0.0.3/32 1s }]")
		},
		"repetitions of a wrong password take turns, up to the longest delay": func(s *delayScene) {
			s.fail("alice", testRemote)
			took := together(20, func(int) { s.login(s.t, "wrong1") })
			s.want("time", took, 15*time.Second)
			s.want("refused without a check", s.Authenticator.counters.throttled.Load(), 4)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server := newTestServer(t, func(o *Options) { o.Throttle.Base = time.Second })
				play(&delayScene{testServer: server, t: t})
			})
		})
	}
}

// TestTurnsOfParallelGuesses: passwords that are still being checked delay the next as if they were wrong.
func TestTurnsOfParallelGuesses(t *testing.T) {
	for failures, want := range []string{"[0s 500ms 1.5s 3.5s]", "[500ms 1.5s 3.5s 7.5s]", "[1s 3s 7s 15s]"} {
		synctest.Test(t, func(t *testing.T) {
			th := newThrottle(ThrottleOptions{})
			guess(t, th, "alice", testRemote.String(), failures)
			start := time.Now()
			turns := make([]time.Duration, 4)
			together(len(turns), func(i int) {
				if _, err := th.wait(t.Context(), "alice", testRemote, fingerprint{byte(i)}); err != nil {
					t.Error(err)
				}
				turns[i] = time.Since(start)
			})
			slices.Sort(turns)
			if got := fmt.Sprint(turns); got != want {
				t.Errorf("after %d failures: %s, want %s", failures, got, want)
			}
		})
	}
}

// TestTurnsInSmallClusters: after a wrong password, two nodes do not check a guess each at the same time.
func TestTurnsInSmallClusters(t *testing.T) {
	for nodes := 2; nodes <= 3; nodes++ {
		synctest.Test(t, func(t *testing.T) {
			const checkTime = 400 * time.Millisecond
			c := newThrottleCluster(t, nodes, checkTime)
			succeed(t, c.logIn(t.Context(), 0, "alice", testRemote, false))
			time.Sleep(5 * time.Second)
			took := together(2, func(node int) {
				if err := c.logIn(t.Context(), node, "alice", testRemote, false); err != nil {
					t.Error(err)
				}
			})
			if took < 2*checkTime {
				t.Errorf("%d nodes have checked two guesses in %v", nodes, took)
			}
		})
	}
}

func TestDisabledThrottle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &delayScene{testServer: newTestServer(t, func(o *Options) { o.Throttle.Disabled = true }), t: t}
		for range 3 {
			s.want("delay", s.fail("alice", testRemote), "0s")
		}
		s.want("lockouts", s.Lockouts("alice@example.org", testRemote), "[]")
		succeed(t, s.login(t, "secret"))
		s.want("the address is recorded", s.HasLoggedIn("alice@example.org", testRemote), false)
	})
}

// TestMasterLoginIsNotTheUsers: the master user's address gets no further guesses at the user's password.
func TestMasterLoginIsNotTheUsers(t *testing.T) {
	a, _, _ := newUpstreamAuth(t, new(bytes.Buffer))
	c := Credentials{User: "master@far.example", Password: "x", Identity: "bob@far.example"}
	verify := func(context.Context, netip.Addr, string, Credentials) (Login, error) {
		return NewBackendLogin(c.Identity, mailbox.AccountID{}, nil), nil
	}
	succeed(t, second(a.AuthenticateWith(t.Context(), testRemote, c, verify)))
	if !a.HasLoggedIn(c.User, testRemote) || a.HasLoggedIn(c.Identity, testRemote) {
		t.Error("the address must be known to the master user alone")
	}
}

// TestConnectionsAfterATypo: a single node checks the connections of a mail program together.
func TestConnectionsAfterATypo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThrottleCluster(t, 1, time.Millisecond)
		succeed(t, c.logIn(t.Context(), 0, "alice", testRemote, false))
		time.Sleep(time.Minute)
		took := together(3, func(int) {
			if err := c.logIn(t.Context(), 0, "alice", testRemote, true); err != nil {
				t.Error(err)
			}
		})
		if took != c.checkTime {
			t.Errorf("three logins took %v", took)
		}
	})
}
