package director

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/health"
)

// TestWeightZero: b and c have weight 0, and get new users only if a is out of use.
func TestWeightZero(t *testing.T) {
	for name, tt := range map[string]struct {
		event func(*network, *Director)
		share bool
	}{
		"healthy": {func(*network, *Director) {}, false},
		"failing": {func(_ *network, d *Director) { d.failFor(health.LMTP, "a") }, false},
		"full": {func(_ *network, d *Director) {
			d.healthOf("a").NewSession().LoggedIn("bob")
			d.healthOf("a").Connected(health.IMAP, resultBusy)
			d.healthOf("a").Connected(health.IMAP, resultBusy)
		}, false},
		"drained": {func(_ *network, d *Director) { d.Decide(d.ctx, State+"pool/a", Draining) }, true},
		"down":    {func(_ *network, d *Director) { d.Decide(d.ctx, State+"pool/a", Down) }, true},
		"unreachable": {func(n *network, d *Director) {
			n.separate(d.self, "a")
			synctest.Sleep(time.Minute)
		}, false},
	} {
		inBubble(t, 0, func(t *testing.T, n *network) {
			d := n.startAll("n1")[0]
			d.Decide(t.Context(), Weight+"pool/b", "0")
			d.Decide(t.Context(), Weight+"pool/c", "0")
			tt.event(n, d)
			synctest.Sleep(time.Millisecond)
			b, c := newUsersOn(t, d, "b"), newUsersOn(t, d, "c")
			isShared := b+c == 30 && min(b, c) >= 10
			if tt.share && !isShared || !tt.share && b+c > 0 {
				t.Errorf("%s: of 30 users, b gets %d and c %d", name, b, c)
			}
		})
	}
}

// TestUsersOfWeightZero: a connected user stays, and a moved one comes, on all nodes. Nobody fails over to it.
func TestUsersOfWeightZero(t *testing.T) {
	onTwoServers(t, func(t *testing.T, _ *network, nodes []*Director) {
		d := nodes[0]
		ada := connect(t, d, "ada")
		d.Decide(t.Context(), Weight+"pool/a", "0")
		d.Decide(t.Context(), Moved+"bob", "pool/a")
		synctest.Sleep(time.Second)
		for name, want := range map[string]string{"ada": "a", "bob": "a", "eve": "b"} {
			if got := connect(t, nodes[1], name).Address(); got != want {
				t.Errorf("%s gets %s", name, got)
			}
		}

		dan := connect(t, d, "dan")
		d.condemn("b")
		d.healthOf("b").Served(health.LMTP, "dan", resultFailed)
		synctest.Sleep(time.Second)
		if mustLeave(ada) || mustLeave(dan) {
			t.Errorf("ada must leave: %t; dan: %t", mustLeave(ada), mustLeave(dan))
		}
	})
}

// TestWeightZeroDuringFailover: a user who has left already must not wait for want of a server.
func TestWeightZeroDuringFailover(t *testing.T) {
	onTwoServers(t, func(t *testing.T, _ *network, nodes []*Director) {
		d := nodes[0]
		connect(t, d, "ada")
		d.failOnA()
		d.Decide(t.Context(), Weight+"pool/b", "0")
		holdWithin(t, 2*movePause, d, "ada")
	})
}

func TestIsLast(t *testing.T) {
	for name, tt := range map[string]struct {
		weightOfB, deadServer string
		isLast                bool
	}{
		"all work":                          {"", "", false},
		"the other weighted one is dead":    {"", "b", true},
		"all others have weight 0":          {"0", "", false},
		"one of those of weight 0 is alive": {"0", "b", false},
	} {
		inBubble(t, 0, func(t *testing.T, n *network) {
			d := n.startAll("n1")[0]
			d.Decide(t.Context(), Weight+"pool/b", tt.weightOfB)
			d.Decide(t.Context(), Weight+"pool/c", "0")
			n.separate("n1", tt.deadServer)
			synctest.Sleep(time.Minute)
			if d.IsLast("pool/a") != tt.isLast {
				t.Errorf("%s: got %t", name, !tt.isLast)
			}
		})
	}
}
