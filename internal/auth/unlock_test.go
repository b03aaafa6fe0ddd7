package auth

import (
	"fmt"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
)

func TestUnlockUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := newThrottle(ThrottleOptions{})
		for i := range userAllowance + 3 {
			logIn(t, th, "ada", fmt.Sprint("192.0.2.", i), i+1)
		}
		guess(t, th, "bob", "192.0.2.1", 1)
		var waiting sync.WaitGroup
		for i := range 3 {
			waiting.Go(func() {
				if delay := logIn(t, th, "ada", fmt.Sprint("192.0.2.", i), right); delay != 0 {
					t.Errorf("a waiting login went ahead after %v", delay)
				}
			})
		}
		synctest.Wait()
		if found, left := th.unlock("ada", netip.Prefix{}); !found || len(left) > 0 {
			t.Errorf("found: %v, still throttled: %v", found, left)
		}
		waiting.Wait()
		if logIn(t, th, "bob", "192.0.2.1", right) == 0 {
			t.Error("another user was unlocked too")
		}
		if found, _ := th.unlock("ada", netip.Prefix{}); found {
			t.Error("found failures again")
		}
		guess(t, th, "ada", "198.51.100.1", 1)
		if logIn(t, th, "ada", "198.51.100.1", right) == 0 {
			t.Error("a new wrong password causes no delay")
		}
	})
}

func TestUnlockAddress(t *testing.T) {
	for address, network := range map[string]string{"192.0.2.1": "192.0.2.0/24", "2001:db8::1": "2001:db8::2/128"} {
		synctest.Test(t, func(t *testing.T) {
			th := newThrottle(ThrottleOptions{})
			guess(t, th, "", address, addressAllowance+3)
			_, left := th.unlock("user0", netip.Prefix{})
			if len(left) != 1 || !left[0].Contains(netip.MustParseAddr(address)) {
				t.Errorf("still throttled: %v, want %s", left, address)
			}
			if found, _ := th.unlock("", netip.MustParsePrefix("198.51.100.0/24")); found {
				t.Error("found failures in another network")
			}
			th.unlock("", netip.MustParsePrefix(network))
			lastUser := fmt.Sprint("user", addressAllowance+2)
			if delay := logIn(t, th, lastUser, address, right); delay != 0 {
				t.Errorf("%s waits for %v", address, delay)
			}
		})
	}
}
