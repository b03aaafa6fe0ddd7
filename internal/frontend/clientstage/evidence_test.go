package clientstage

import (
	"testing"
	"testing/synctest"
)

func TestLimitCountsEachRecentAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{T: t}
		for _, addresses := range []int{2 * maxClients, 7, 1} {
			s.connect(TLS, firstUnknown, addresses, Blocked)
			s.connect(TLS, firstUnknown, addresses, Blocked)
			if got := s.Symptoms()[0].Addresses; got != addresses {
				t.Errorf("%d addresses, want %d", got, addresses)
			}
			s.wait(Window)
		}
	})
}
