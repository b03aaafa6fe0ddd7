package director

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// holdOn returns the hold of a user whose server in a pool is "a".
func holdOn(t *testing.T, d *Director, pool string) *Hold {
	t.Helper()
	for i := 0; ; i++ {
		h, err := d.Hold(t.Context(), pool, fmt.Sprint("user", i))
		if err != nil {
			t.Fatal(err)
		}
		if h.Address() == "a" {
			return h
		}
		h.Release()
	}
}

func TestUnfinishedMovesHoldUpDrain(t *testing.T) {
	const rate = 2
	decide := func(d *Director, key, value string) {
		if _, err := d.Decide(d.ctx, key, value); err != nil {
			t.Error(err)
		}
	}
	for name, tt := range map[string]struct {
		unfinished int
		event      func(n *network, h *Hold, finish func())
		leaves     bool
	}{
		"below the rate": {rate - 1, func(*network, *Hold, func()) {}, true},
		"at the rate":    {rate, func(*network, *Hold, func()) {}, false},
		"one finishes":   {rate, func(_ *network, _ *Hold, finish func()) { finish() }, true},
		"higher rate": {rate, func(n *network, _ *Hold, _ func()) {
			n.configure("n1", func(s *Settings) { s.Rate = rate + 1 })
		}, true},
		"down": {rate, func(_ *network, h *Hold, _ func()) { decide(h.d, State+"pool/a", Down) }, true},
		"another node waits": {rate, func(n *network, h *Hold, _ func()) {
			go n.node("n2").Hold(n.t.Context(), "pool", h.u.name)
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 1, func(t *testing.T, n *network) {
				n.configure("n1", func(s *Settings) { s.Rate = rate })
				d := n.startAll("n1", "n2", "n3")[0]
				h := holdOn(t, d, "pool")
				var finish func()
				for range tt.unfinished {
					finish = d.CountRelocation("pool")
				}
				decide(d, State+"pool/a", Draining)
				time.Sleep(time.Second)
				tt.event(n, h, finish)
				synctest.Sleep(2 * time.Second)
				if leaves := h.Notice().Plan() != nil; leaves != tt.leaves {
					t.Errorf("the user leaves: %t, want %t", leaves, tt.leaves)
				}
				h.Release()
			})
		})
	}
}

func TestPoolsAreDrainedIndependently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pools := []Pool{{Name: "slow", Servers: testServers}, {Name: "quick", Servers: testServers}}
		d := mustNew(t, Options{Lease: time.Second, Rate: 1, Pools: pools})
		d.CountRelocation("slow")
		holds := map[string]*Hold{}
		for _, p := range pools {
			holds[p.Name] = holdOn(t, d, p.Name)
			if _, err := d.Decide(t.Context(), State+p.Name+"/a", Draining); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(3 * time.Second)
		if holds["slow"].Notice().Plan() != nil || holds["quick"].Notice().Plan() == nil {
			t.Error("only the user of the pool without unfinished moves should leave")
		}
	})
}
