package auth

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/auth/sharedlogins"
	"github.com/starling-mail/starling/internal/frontend/admission"
)

// A turnScene has a throttle with the default settings, whose checks take until the test ends them.
type turnScene struct {
	*throttle
	t         *testing.T
	passwords byte
}

// begin waits for the turn of a new password, and returns the attempt and its delay.
func (s *turnScene) begin(user string, from netip.Addr) (*attempt, time.Duration) {
	s.t.Helper()
	s.passwords++
	start := time.Now()
	a, err := s.wait(s.t.Context(), user, from, fingerprint{s.passwords})
	succeed(s.t, err)
	return a, time.Since(start)
}

// beginMany begins the checks of n users at testRemote.
func (s *turnScene) beginMany(n int) {
	for i := range n {
		s.wantDelay(fmt.Sprint("running", i), testRemote, false)
	}
}

func (s *turnScene) wantDelay(user string, from netip.Addr, want bool) {
	s.t.Helper()
	_, delay := s.begin(user, from)
	if (delay > 0) != want {
		s.t.Errorf("%q at %v has waited for %v", user, from, delay)
	}
}

// queue lets a login with the right password wait. The result is its delay.
func (s *turnScene) queue(user string) <-chan time.Duration {
	result := make(chan time.Duration, 1)
	go func() {
		start := time.Now()
		_, err := s.wait(s.t.Context(), user, testRemote, fingerprint{})
		if err == nil {
			result <- time.Since(start)
		}
	}()
	synctest.Wait()
	return result
}

func TestTurns(t *testing.T) {
	remote := testRemote.String()
	network := netip.PrefixFrom(testRemote, testRemote.BitLen())
	for name, play := range map[string]func(*testing.T, *turnScene){
		"all connections go ahead when the check before them ends": func(t *testing.T, s *turnScene) {
			first, _ := s.begin("alice", testRemote)
			waiting := []<-chan time.Duration{s.queue("alice"), s.queue("alice"), s.queue("alice")}
			s.undecided(first)
			for i, result := range waiting {
				if delay := <-result; delay != 0 {
					t.Errorf("connection %d has waited for %v", i, delay)
				}
			}
		},
		"a user who must wait on does not hold up the next one": func(t *testing.T, s *turnScene) {
			guess(t, s.throttle, "", remote, addressAllowance+4)
			for i := range userAllowance + 1 {
				logIn(t, s.throttle, "alice", address(i).String(), i+1)
			}
			alice := s.queue("alice")
			bob := s.queue("bob")
			s.unlock("", network)
			if first, second := <-alice, <-bob; first == 0 || second != 0 {
				t.Errorf("alice has waited for %v, and bob for %v", first, second)
			}
		},
		"running checks of invalid names and sockets delay nobody else": func(_ *testing.T, s *turnScene) {
			for i := range 2 * addressAllowance {
				s.wantDelay("", address(i), false)
				s.wantDelay(fmt.Sprint("user", i), netip.Addr{}, false)
			}
		},
		"a disabled throttle lets all checks run at once": func(_ *testing.T, s *turnScene) {
			s.o.Disabled = true
			for range 3 {
				s.wantDelay("alice", testRemote, false)
			}
		},
		"a user whose checks hang is not taken for a guesser": func(t *testing.T, s *turnScene) {
			for range 6 {
				s.begin("alice", testRemote)
			}
			results := make([]error, 3)
			together(len(results), func(i int) {
				_, results[i] = s.wait(t.Context(), "alice", testRemote, fingerprint{0, byte(i)})
			})
			if err := errors.Join(results...); !errors.Is(err, errStalled) || errors.Is(err, ErrThrottled) {
				t.Errorf("got %v, want only %v", err, errStalled)
			}
		},
		"a new user's login makes room if one login waits": func(_ *testing.T, s *turnScene) {
			s.beginMany(addressAllowance)
			login, _ := s.begin("new", testRemote)
			waiting := s.queue("waiting")
			s.succeeded(login, "new")
			<-waiting
			s.wantDelay("next", testRemote, false)
			s.wantDelay("last", testRemote, true)
		},
		"a new user's login makes no room if nobody waits": func(t *testing.T, s *turnScene) {
			s.beginMany(addressAllowance)
			logIn(t, s.throttle, "new", remote, right)
			s.wantDelay("next", testRemote, false)
			s.wantDelay("last", testRemote, true)
		},
		"a known user's logins make no room": func(t *testing.T, s *turnScene) {
			logIn(t, s.throttle, "mallory", remote, right)
			s.beginMany(addressAllowance + 1)
			s.queue("waiting")
			for range 5 {
				logIn(t, s.throttle, "mallory", remote, right)
			}
			s.wantDelay("next", testRemote, true)
		},
		"a device that repeats an old password for hours causes one delay": func(t *testing.T, s *turnScene) {
			logIn(t, s.throttle, "alice", remote, 1)
			for range 12 {
				time.Sleep(10 * time.Minute)
				logIn(t, s.throttle, "alice", remote, 1)
				if list := s.lockouts("alice", testRemote); len(list) > 0 {
					t.Fatalf("got the lockouts %v", list)
				}
			}
		},
		"a slow repetition stays one, whatever fails meanwhile": func(t *testing.T, s *turnScene) {
			first, _ := s.begin("alice", testRemote)
			s.failed(first)
			repetition, err := s.wait(t.Context(), "alice", testRemote, fingerprint{s.passwords})
			succeed(t, err)
			guess(t, s.throttle, "alice", remote, rememberedGuesses)
			time.Sleep(s.o.Max)
			s.failed(repetition)
			s.wantDelay("alice", testRemote, false)
		},
		"a user who was refused for a full queue has a lockout": func(t *testing.T, s *turnScene) {
			guess(t, s.throttle, "", remote, addressAllowance+1)
			for i := range maxWaiting {
				s.queue(fmt.Sprint("waiting", i))
			}
			_, err := s.wait(t.Context(), "late", testRemote, fingerprint{})
			list := s.lockouts("late", netip.Addr{})
			if !errors.Is(err, ErrThrottled) || len(list) != 1 || list[0].Address != network {
				t.Errorf("got %v and the lockouts %v", err, list)
			}
		},
		"an exempt address is exempt on an IPv6 socket too": func(t *testing.T, s *turnScene) {
			s.o.Exempt = []netip.Prefix{network}
			mapped := netip.AddrFrom16(testRemote.As16())
			guess(t, s.throttle, "", mapped.String(), addressAllowance+1)
			s.wantDelay("alice", mapped, false)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				play(t, &turnScene{throttle: newThrottle(ThrottleOptions{}), t: t})
			})
		})
	}
}

// TestWebmailWithSlowBackend: all users get in, although this takes longer than ThrottleOptions.Max.
func TestWebmailWithSlowBackend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThrottleCluster(t, 1, 6*time.Second)
		took := together(300, func(i int) {
			if err := c.logIn(t.Context(), 0, fmt.Sprint("user", i), testRemote, true); err != nil {
				t.Error(err)
			}
		})
		if took <= c.nodes[0].o.Max || took > 6*c.checkTime {
			t.Errorf("the logins took %v", took)
		}
	})
}

// TestTurnsOnTwoNodes has slow checks. The delays are rounded down, which removes the jitter.
func TestTurnsOnTwoNodes(t *testing.T) {
	for _, c := range []struct {
		failures int
		nodes    []int // of the guesses
		want     string
	}{
		{1, []int{0, 0}, "[0s 1s]"},
		{1, []int{0, 1}, "[0s 500ms]"},
		{0, []int{0, 1, 0, 1}, "[0s 0s 500ms 1.5s]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			cluster := newThrottleCluster(t, 2, 0)
			guess(t, cluster.nodes[0], "alice", testRemote.String(), c.failures)
			time.Sleep(time.Minute)
			start := time.Now()
			turns := make([]time.Duration, len(c.nodes))
			together(len(turns), func(i int) {
				node := cluster.nodes[c.nodes[i]]
				a, err := node.wait(t.Context(), "alice", testRemote, fingerprint{byte(i)})
				if err != nil {
					t.Error(err)
					return
				}
				turns[i] = time.Since(start).Truncate(node.o.Base)
				time.Sleep(time.Minute)
				node.undecided(a)
			})
			slices.Sort(turns)
			if got := fmt.Sprint(turns); got != c.want {
				t.Errorf("%+v: got %s", c, got)
			}
		})
	}
}

func TestGuardsOfTwoNodes(t *testing.T) {
	alice := subject{scope: scopeUserAddress, user: "alice", address: netip.PrefixFrom(testRemote, testRemote.BitLen())}
	lease := sharedlogins.Lease{ID: 1, Terms: []sharedlogins.Term{{Subject: alice.String(), Duration: time.Hour}}}
	remote := testRemote.String()
	for name, play := range map[string]func(t *testing.T, first, second *throttle){
		"the jitter refuses no login after the longest delay": func(t *testing.T, first, _ *throttle) {
			guess(t, first, "alice", remote, 10)
			logIn(t, first, "alice", remote, right)
		},
		"a login does not wait for a lease without end": func(t *testing.T, first, second *throttle) {
			guess(t, first, "alice", remote, 1)
			time.Sleep(time.Second)
			first.o.Logins.Acquire(t.Context(), lease)
			start := time.Now()
			_, err := second.wait(t.Context(), "alice", testRemote, fingerprint{})
			took := time.Since(start).Truncate(time.Second)
			if !errors.Is(err, ErrThrottled) || took != second.o.Max+leaseGrace {
				t.Errorf("got %v after %v", err, took)
			}
		},
		"a login that waits for a lease holds no slot": func(t *testing.T, first, second *throttle) {
			guess(t, first, "alice", remote, 1)
			time.Sleep(second.o.Max)
			first.o.Logins.Acquire(t.Context(), lease)
			released := false
			ctx := admission.WithSlot(t.Context(), func() { released = true })
			_, err := second.wait(ctx, "alice", testRemote, fingerprint{})
			if !errors.Is(err, ErrThrottled) || !released {
				t.Errorf("got %v, slot released: %t", err, released)
			}
		},
		"a wrong password keeps its lease": func(t *testing.T, first, _ *throttle) {
			guess(t, first, "alice", remote, 1)
			a, err := first.wait(t.Context(), "alice", testRemote, fingerprint{})
			succeed(t, err)
			first.failed(a)
			first.undecided(a)
			if first.o.Logins.Acquire(t.Context(), lease) {
				t.Error("another guess may run")
			}
		},
		"the next guess waits for those of the other node, but that is no lockout": func(t *testing.T, first, _ *throttle) {
			logIn(t, first, "alice", remote, right)
			for i := range addressAllowance {
				if delay := logIn(t, first, "alice", remote, i+1); i > 0 && delay == 0 {
					t.Errorf("guess %d has not waited", i)
				}
				if list := first.lockouts("alice", testRemote); len(list) > 0 {
					t.Errorf("guess %d: got the lockouts %v", i, list)
				}
			}
		},
		"a node without a throttle reports no failures": func(t *testing.T, first, second *throttle) {
			first.o.Disabled = true
			guess(t, first, "alice", remote, 5)
			time.Sleep(time.Second)
			if list := second.lockouts("alice", testRemote); len(list) > 0 {
				t.Errorf("got the lockouts %v", list)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newThrottleCluster(t, 2, 0)
				play(t, c.nodes[0], c.nodes[1])
			})
		})
	}
}

// TestAddressesThatStayThrottled: unlock names an address only if it still delays the user.
func TestAddressesThatStayThrottled(t *testing.T) {
	remote := testRemote.String()
	for name, c := range map[string]struct {
		others      int // wrong passwords at the address beside the user's one
		pause       time.Duration
		known       bool
		withNetwork bool
		wantAddress int
	}{
		"within the allowance":       {others: addressAllowance - 1},
		"beyond the allowance":       {others: addressAllowance, wantAddress: 1},
		"a known address":            {others: addressAllowance, known: true},
		"the network is unlocked":    {others: addressAllowance, withNetwork: true},
		"the user has tried earlier": {others: addressAllowance + 1, pause: time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			th := newThrottle(ThrottleOptions{})
			if c.known {
				logIn(t, th, "alice", remote, right)
			}
			guess(t, th, "alice", remote, 1)
			time.Sleep(c.pause)
			guess(t, th, "", remote, c.others)
			var network netip.Prefix
			if c.withNetwork {
				network = th.prefix(testRemote)
			}
			if _, left := th.unlock("alice", network); len(left) != c.wantAddress {
				t.Errorf("%s: got %v", name, left)
			}
		})
	}
}

func TestTableKeepsItsLatestEntries(t *testing.T) {
	entries := newTable[int, bool](2)
	for key := range 3 {
		entries.at(key)
	}
	if entries.Get(0) != nil || entries.Get(1) == nil || entries.Get(2) == nil {
		t.Errorf("got %d entries, want the last two", entries.Size())
	}
}
