package auth

import (
	"context"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

// TestLockouts: the lockouts say at which addresses a user has to wait, and for how long.
func TestLockouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := newThrottle(ThrottleOptions{Base: time.Second, Max: 10 * time.Second})
		const school = "192.0.2.1"
		logIn(t, th, "known", school, right)
		guess(t, th, "", school, addressAllowance+5)
		check := func(user, address string, want time.Duration) {
			t.Helper()
			a, _ := netip.ParseAddr(address)
			got := th.lockouts(user, a)
			if want == 0 && len(got) > 0 || want > 0 && (len(got) != 1 || got[0].Wait != want || got[0].Address != netip.MustParsePrefix(school+"/32")) {
				t.Errorf("%s at %q: %v, want %v", user, address, got, want)
			}
		}
		check("new", "", 0) // has not tried yet
		check("new", school, 10*time.Second)
		check("new", "198.51.100.1", 0)
		check("known", school, 0)

		ctx, cancel := context.WithCancel(t.Context())
		go th.wait(ctx, "new", netip.MustParseAddr(school), fingerprint{1})
		synctest.Wait()
		check("new", "", 20*time.Second) // behind the attempt that waits
		cancel()
		synctest.Wait()
		time.Sleep(4 * time.Second)
		check("new", "", 6*time.Second)
		time.Sleep(6 * time.Second)
		check("new", "", 0)

		guess(t, th, "new", school, 3) // of its own
		for i := range userAllowance + 2 {
			logIn(t, th, "victim", "198.51.100."+string(rune('1'+i)), 100+i)
		}
		if got := th.lockouts("victim", netip.Addr{}); len(got) != 1 || got[0].Address.IsValid() || got[0].Wait != 2*time.Second {
			t.Errorf("after guesses from many addresses: %v", got)
		}
	})
}
