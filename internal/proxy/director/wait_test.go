package director

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestLoginsOfOneUserWaitTogether: further logins get the server in the same instant as the first.
func TestLoginsOfOneUserWaitTogether(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		d := n.startAll("n1", "n2", "n3")[0]
		n.separate("n1", "n2", "n3")
		var granted [3]time.Time
		var holds [3]*Hold
		var logins sync.WaitGroup
		for i := range holds {
			logins.Go(func() {
				holds[i] = d.mustHold(t, "ada")
				granted[i] = time.Now()
			})
		}
		synctest.Wait()
		n.heal()
		logins.Wait()
		for i, h := range holds {
			if !granted[i].Equal(granted[0]) {
				t.Errorf("login %d differs by %v from the first", i, granted[i].Sub(granted[0]))
			}
			if got := d.Held(); len(got) != 1 {
				t.Errorf("after %d of 3 logouts, the node holds %v", i, got)
			}
			h.Release()
		}
		if got := d.Held(); len(got) != 0 {
			t.Errorf("after all logouts, the node holds %v", got)
		}
	})
}

// TestLoginGoesOnAfterLastRelease: it waits for a leaving user no longer than the old session lasts.
func TestLoginGoesOnAfterLastRelease(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		d := n.startAll("n1")[0]
		old := d.mustHold(t, "ada")
		d.Decide(t.Context(), State+"pool/"+old.Address(), Draining)
		<-old.Leave()
		d.Decide(t.Context(), State+"pool/"+old.Address(), "")
		const rest = maxWait / 10
		time.AfterFunc(rest, old.Release)
		start := time.Now()
		d.mustHold(t, "ada")
		if took := time.Since(start); took != rest {
			t.Errorf("the login took %v, want %v", took, rest)
		}
	})
}

// TestSuspensionDuringWait: a login that wakes before any timer relies on no expired consent.
func TestSuspensionDuringWait(t *testing.T) {
	inBubble(t, 0, func(t *testing.T, n *network) {
		var suspended atomic.Int64
		n.configure("n1", voters("n1"))
		d := mustNew(t, Options{
			Settings:  n.settings["n1"],
			Peers:     peers{n, "n1"},
			Clock:     func() time.Duration { return bubbleClock() + time.Duration(suspended.Load()) },
			LeaseFile: filepath.Join(n.folder, "n1"),
		})
		n.change(func() { n.nodes["n1"] = d })
		synctest.Sleep(2 * lease)
		d.mustHold(t, "ada")
		synctest.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		suspended.Store(int64(lease))
		d.mu.Lock()
		defer d.mu.Unlock()
		if err := d.wait(ctx, maxWait, nil); !errors.Is(err, errNoMajority) {
			t.Errorf("got %v, want %v", err, errNoMajority)
		}
	})
}

// TestLapseEndsQuestions: no login waits for a voter without a session, and the next session begins empty.
func TestLapseEndsQuestions(t *testing.T) {
	c := newCouncil(t, "n1")
	earlier := c.want(ada)
	c.lapse(c.links["n1"])
	c.check("the earlier round has ended", earlier.done == nil, true)
	c.check("a new round ends at once", c.want(bob).done == nil, true)
	c.check("questions in the next request", len(c.request(0, c.links["n1"]).questions), 0)
}

// TestRequestsAreDueAtOnce: none of these waits for the next renewal.
func TestRequestsAreDueAtOnce(t *testing.T) {
	for name, act := range map[string]func(council){
		"a question":   func(c council) { c.want(ada) },
		"a release":    func(c council) { c.withdraw(&user{key: ada}) },
		"new settings": func(c council) { c.configure([]string{"n1"}, 2*shortTerms.Lease, shortTerms.Pause) },
		"a new session": func(c council) {
			c.lapse(c.links["n1"])
			c.exchange(0, yes, "n1")
		},
	} {
		c := newCouncil(t, "n1")
		wake := make(chan struct{}, 1)
		c.links["n1"].wake = wake
		act(c)
		c.check(name, len(wake), 1)
	}
}
