package auth

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// right is the password of all users. All other passwords are wrong.
const right = 0

// logIn tries a password as soon as the throttle allows it, and returns the delay.
func logIn(t *testing.T, th *throttle, user, remote string, password int) time.Duration {
	t.Helper()
	start := time.Now()
	a, err := th.wait(t.Context(), user, netip.MustParseAddr(remote), fingerprint{byte(password), byte(password >> 8), 1})
	if err != nil {
		t.Fatalf("%s from %s: %v", user, remote, err)
	}
	took := time.Since(start)
	if password == right {
		th.succeeded(a, user)
	} else {
		th.failed(a)
	}
	return took
}

// guess makes n wrong attempts with different passwords, each for another user if user is empty.
func guess(t *testing.T, th *throttle, user, remote string, n int) {
	t.Helper()
	for i := range n {
		name := user
		if name == "" {
			name = fmt.Sprint("user", i)
		}
		logIn(t, th, name, remote, i+1)
	}
}

func TestUserDelayGrows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := newThrottle(ThrottleOptions{Base: time.Second, Max: 5 * time.Second})
		for i, want := range []time.Duration{0, 1, 2, 4, 5, 5} {
			if got := logIn(t, th, "alice", "192.0.2.1", i+1); got != want*time.Second {
				t.Errorf("attempt %d waited %v, want %vs", i, got, want)
			}
		}
		if got := logIn(t, th, "bob", "192.0.2.1", right); got != 0 {
			t.Errorf("another user waited %v", got)
		}
		if got := logIn(t, th, "alice", "192.0.2.1", right); got != 5*time.Second {
			t.Errorf("the right password waited %v", got)
		}
		for range 5 { // connections of a mail program
			if got := logIn(t, th, "alice", "192.0.2.1", right); got != 0 {
				t.Errorf("after a success: %v", got)
			}
		}
	})
}

// TestOldPasswords: thirty users behind one address have new passwords, but their devices go on
// trying the old ones. Nobody there is locked out.
func TestOldPasswords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const school = "192.0.2.1"
		th := newThrottle(ThrottleOptions{})
		for i := range 40 {
			logIn(t, th, fmt.Sprint("pupil", i), school, right)
		}
		ctx, stop := context.WithCancel(t.Context())
		var devices sync.WaitGroup
		for i := range 30 {
			devices.Go(func() {
				for ctx.Err() == nil {
					if a, err := th.wait(ctx, fmt.Sprint("pupil", i), netip.MustParseAddr(school), fingerprint{byte(i), 2}); err == nil {
						th.failed(a)
					}
					time.Sleep(10 * time.Second)
				}
			})
		}
		time.Sleep(5 * time.Minute)
		for i := range 40 {
			if got := logIn(t, th, fmt.Sprint("pupil", i), school, right); got > time.Second {
				t.Errorf("pupil %d waited %v", i, got)
			}
		}
		var guests sync.WaitGroup
		for i := range 20 { // who have never logged in from there, all at the same moment
			guests.Go(func() {
				if got := logIn(t, th, fmt.Sprint("guest", i), school, right); got > th.o.Max {
					t.Errorf("guest %d waited %v", i, got)
				}
			})
		}
		guests.Wait()
		stop()
		devices.Wait()
	})
}

// Frequent logins of a user do not allow a guesser more attempts. The guesser cannot lock the user
// out, neither at a known address nor at a new one, even after a typing error of the user.
func TestGuesserAndVictim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := newThrottle(ThrottleOptions{Base: time.Second, Max: 10 * time.Second})
		var passwords, guesses atomic.Uint32
		ctx, stop := context.WithCancel(t.Context())
		var guessing sync.WaitGroup
		for range 20 { // connections
			guessing.Go(func() {
				for ctx.Err() == nil {
					n := passwords.Add(1)
					if a, err := th.wait(ctx, "alice", netip.MustParseAddr("192.0.2.1"), fingerprint{byte(n), byte(n >> 8), 2, byte(n >> 16)}); err == nil {
						guesses.Add(1)
						th.failed(a)
					} else {
						time.Sleep(10 * time.Millisecond)
					}
				}
			})
		}
		for i := range 600 {
			home := "203.0.113.1"
			if i%200 == 50 {
				home = fmt.Sprintf("198.51.100.%d", i/200)
				logIn(t, th, "alice", home, 1000+i)
				time.Sleep(time.Second)
			}
			if got := logIn(t, th, "alice", home, right); got != 0 {
				t.Errorf("login %d from %s waited %v", i, home, got)
			}
			time.Sleep(time.Second)
		}
		stop()
		guessing.Wait()
		if n := guesses.Load(); n > 100 { // one in ten seconds, except for the first few
			t.Errorf("%d guesses in ten minutes", n)
		}
	})
}

// A guesser behind the same address as the user gets only a few attempts more.
func TestGuesserAtHome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := newThrottle(ThrottleOptions{Base: time.Second, Max: 10 * time.Second})
		logIn(t, th, "alice", "192.0.2.1", right)
		guesses := 0
		for start := time.Now(); time.Since(start) < 10*time.Minute; guesses++ {
			logIn(t, th, "alice", "192.0.2.1", guesses+1)
			logIn(t, th, "alice", "192.0.2.1", right)
		}
		if guesses > 80 {
			t.Errorf("%d guesses in ten minutes", guesses)
		}
	})
}

// Guesses from many addresses together are delayed.
func TestManyGuessers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := newThrottle(ThrottleOptions{Base: time.Second, Max: 4 * time.Second})
		for i, want := range []time.Duration{0, 0, 0, 0, 0, 1, 2, 4, 4} {
			if got := logIn(t, th, "alice", fmt.Sprintf("192.0.2.%d", i), i+1); got != want*time.Second {
				t.Errorf("address %d waited %v, want %vs", i, got, want)
			}
		}
		if got := logIn(t, th, "alice", "203.0.113.1", right); got != 4*time.Second {
			t.Errorf("at a new address: waited %v", got)
		}
		logIn(t, th, "alice", "192.0.2.99", 99)
		if got := logIn(t, th, "alice", "203.0.113.1", right); got != 0 {
			t.Errorf("at home: waited %v", got)
		}
		if got := logIn(t, th, "alice", "192.0.2.100", right); got == 0 {
			t.Error("a successful login at one address has removed the failures at others")
		}
	})
}

func TestWindowForgets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := newThrottle(ThrottleOptions{Base: time.Second, Max: time.Hour, Window: time.Minute})
		guess(t, th, "alice", "192.0.2.1", 5)
		time.Sleep(time.Minute)
		if got := logIn(t, th, "alice", "192.0.2.1", 9); got != 0 {
			t.Errorf("waited %v", got)
		}
		if got := logIn(t, th, "alice", "192.0.2.1", 10); got != time.Second {
			t.Errorf("waited %v: counting did not begin anew", got)
		}
	})
}

// Simultaneous attempts start as if the earlier ones had failed.
// An attempt whose turn does not come in time is
// refused, and of very many attempts some are refused immediately.
func TestAttemptsQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := newThrottle(ThrottleOptions{Base: time.Second, Max: 3 * time.Second})
		logIn(t, th, "alice", "192.0.2.1", 1)
		start := time.Now()
		var mu sync.Mutex
		turns := map[string]int{}
		var all sync.WaitGroup
		for i := range maxWaiting + 10 {
			all.Go(func() {
				_, err := th.wait(t.Context(), "alice", netip.MustParseAddr("192.0.2.1"), fingerprint{byte(i), 2})
				mu.Lock()
				defer mu.Unlock()
				turns[fmt.Sprint(time.Since(start), " ", errors.Is(err, ErrThrottled))]++
			})
		}
		all.Wait()
		for at, n := range map[string]int{"1s false": 1, "3s false": 1, "3s true": maxWaiting - 2, "0s true": 10} {
			if turns[at] != n {
				t.Errorf("%d attempts at %v, want %d: %v", turns[at], at, n, turns)
			}
		}
	})
}

func TestAddressIsWatched(t *testing.T) {
	for _, c := range []struct {
		attacker, neighbour, other string
	}{
		{"192.0.2.1", "192.0.2.1", "192.0.2.2"},
		{"::ffff:192.0.2.1", "192.0.2.1", "192.0.2.2"},
		{"2001:db8:0:1::1", "2001:db8:0:1:ffff::2", "2001:db8:0:2::1"}, // one /64
	} {
		synctest.Test(t, func(t *testing.T) {
			th := newThrottle(ThrottleOptions{Base: time.Second})
			logIn(t, th, "own", c.attacker, right)
			guess(t, th, "", c.attacker, addressAllowance)
			if got := logIn(t, th, "x", c.attacker, 100); got != 0 {
				t.Errorf("within the allowance: %v", got)
			}
			if got := logIn(t, th, "own", c.attacker, right); got != 0 { // gains nothing
				t.Errorf("a known user waited %v", got)
			}
			if got := logIn(t, th, "y", c.neighbour, 101); got != time.Second {
				t.Errorf("the neighbour waited %v", got)
			}
			if got := logIn(t, th, "z", c.attacker, 102); got != 2*time.Second {
				t.Errorf("after them: %v", got)
			}
			if got := logIn(t, th, "y", c.other, right); got != 0 {
				t.Errorf("the other waited %v", got)
			}
		})
	}
}

func TestExemptAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := newThrottle(ThrottleOptions{Exempt: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}})
		guess(t, th, "", "127.0.0.1", 100)
		for i := range 100 {
			a, err := th.wait(t.Context(), fmt.Sprint("other", i), netip.Addr{}, fingerprint{byte(i)}) // a Unix socket
			if err != nil {
				t.Fatal(err)
			}
			th.failed(a)
		}
		if got := logIn(t, th, "alice", "127.0.0.1", right); got != 0 {
			t.Errorf("waited %v", got)
		}
	})
}

// Several devices with old passwords try them again and again. This delays neither the user's other
// devices nor other users at the same address, even if one of the old passwords becomes right again.
func TestRepeatedGuessCountsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := newThrottle(ThrottleOptions{Base: time.Second})
		for i := range 150 {
			logIn(t, th, "alice", "192.0.2.1", 1+i%3)
			logIn(t, th, "alice", fmt.Sprint("198.51.100.", i), 1) // a phone whose address changes
			time.Sleep(5 * time.Second)
			if got := logIn(t, th, "alice", "192.0.2.1", right); got > 0 {
				t.Fatalf("waited %v", got)
			}
		}
		if got := logIn(t, th, "bob", "192.0.2.1", right); got != 0 {
			t.Errorf("a neighbour waited %v", got)
		}
		for i := range 10 { // the first time, the throttle cannot know that the password is right again
			start := time.Now()
			a, err := th.wait(t.Context(), "alice", netip.MustParseAddr("192.0.2.1"), fingerprint{1, 0, 1})
			if took := time.Since(start); err != nil || took > time.Second || i > 0 && took > 0 {
				t.Fatalf("the old password is right again, and waited %v, %v", took, err)
			}
			th.succeeded(a, "alice")
		}
	})
}

// Guesses from other addresses do not lock a user out of a known address.
func TestKnownPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := newThrottle(ThrottleOptions{Base: time.Second, Known: time.Hour})
		logIn(t, th, "alice", "2001:db8::1", right)
		for i := range 10 {
			logIn(t, th, "alice", fmt.Sprintf("192.0.2.%d", i), i+1)
		}
		if got := logIn(t, th, "alice", "2001:db8::2", right); got != 0 {
			t.Errorf("at home: waited %v", got)
		}
		if got := logIn(t, th, "alice", "203.0.113.1", right); got == 0 {
			t.Error("elsewhere: did not wait")
		}
		if got := logIn(t, th, "bob", "2001:db8::2", right); got != 0 {
			t.Errorf("bob waited %v", got)
		}
		time.Sleep(time.Hour)
		for i := range 10 {
			logIn(t, th, "alice", fmt.Sprintf("192.0.2.%d", i), i+1)
		}
		if got := logIn(t, th, "alice", "2001:db8::2", right); got == 0 {
			t.Error("a place is known for ever")
		}
	})
}

func TestWaitEndsWithContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t, func(o *Options) { o.Throttle.Base = time.Hour; o.Throttle.Max = time.Hour })
		if err := s.login(t, "wrong"); !errors.Is(err, ErrCredentials) {
			t.Fatal(err)
		}
		asked := s.store.count()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := s.tryPassword(ctx, testRemote, "alice", "secret"); !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
		if s.store.count() != asked {
			t.Error("the store was asked before the attempt's turn")
		}
		start := time.Now()
		if _, err := s.tryPassword(t.Context(), testRemote, "alice", "secret"); err != nil || time.Since(start) != 59*time.Minute {
			t.Errorf("%v after %v: the client that has gone still has a turn", err, time.Since(start))
		}
	})
}

func TestThrottleIsBounded(t *testing.T) {
	th := newThrottle(ThrottleOptions{Size: 10, Base: 1, Max: 1})
	for i := range 1000 {
		remote := fmt.Sprintf("10.0.%d.%d", i>>8, i&0xff)
		logIn(t, th, fmt.Sprint(i), remote, i+1)
		logIn(t, th, fmt.Sprint(i, "x"), remote, right)
	}
	if n := th.userAddresses.Size() + th.users.Size() + th.addresses.Size(); n > 30 {
		t.Errorf("%d entries", n)
	}
}

// Guesses from elsewhere do not lock a user out of the webmail server.
func TestExemptAddressBecomesKnown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := newThrottle(ThrottleOptions{Exempt: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}})
		logIn(t, th, "alice", "127.0.0.1", right)
		for i := range 10 {
			logIn(t, th, "alice", fmt.Sprint("192.0.2.", i), i+1)
		}
		if got := logIn(t, th, "alice", "127.0.0.1", right); got != 0 {
			t.Errorf("waited %v", got)
		}
	})
}

// TestRefusedLoginsKeepFailures: logins that check no password do not make the throttle forget
// wrong ones.
func TestRefusedLoginsKeepFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const office = "192.0.2.1"
		th := newThrottle(ThrottleOptions{Size: 50})
		logIn(t, th, "alice", office, right) // from now on, only her own failures there delay her
		guess(t, th, "alice", office, 20)

		ctx, cancel := context.WithCancel(t.Context())
		var logins sync.WaitGroup
		for i := range maxWaiting + th.o.Size {
			logins.Go(func() { th.wait(ctx, fmt.Sprint("name", i), netip.MustParseAddr(office), fingerprint{2}) })
		}
		synctest.Wait()
		cancel()
		logins.Wait()

		if got := logIn(t, th, "alice", office, 21); got != th.o.Max {
			t.Errorf("the next guess waited %v, want %v", got, th.o.Max)
		}
	})
}
