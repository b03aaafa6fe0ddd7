package director

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/frontend/ending"
)

func TestRelocated(t *testing.T) {
	const ada = "ada@example.org"
	drain := func(n *network, d *Director) { d.Decide(d.ctx, State+"pool/a", Draining) }
	for name, tt := range map[string]struct {
		change    func(*network, *Director)
		relocated bool
	}{
		"drain": {drain, true},
		"down":  {func(_ *network, d *Director) { d.Decide(d.ctx, State+"pool/a", Down) }, true},
		"move": {func(_ *network, d *Director) {
			d.Decide(d.ctx, Moved+ada, "pool/b")
			d.Decide(d.ctx, Moved+"pool/"+DomainOf(ada), "pool/b")
		}, true},
		"no other server": {func(n *network, d *Director) {
			d.Decide(d.ctx, State+"pool/b", Down)
			d.Decide(d.ctx, State+"pool/c", Down)
			drain(n, d)
		}, false},
		"reload": {func(n *network, _ *Director) {
			n.configure("n1", func(s *Settings) { s.Pools[0].Servers = []string{"b", "c"} })
		}, false},
		"lost quorum": {func(n *network, _ *Director) { n.separate("n1", "n2", "n3") }, false},
		"lost quorum during a drain": {func(n *network, d *Director) {
			drain(n, d)
			synctest.Sleep(time.Second)
			n.separate("n1", "n2", "n3")
		}, false},
	} {
		for _, byDomain := range []bool{false, true} {
			inBubble(t, 0, func(t *testing.T, n *network) {
				for _, node := range []string{"n1", "n2", "n3"} {
					n.configure(node, func(s *Settings) { s.Pools[0].ByDomain = byDomain })
				}
				d := n.startAll("n1", "n2", "n3")[0]
				d.Decide(t.Context(), Weight+"pool/a", "1000000")
				writer := beginSession(d.mustHold(t, ada), ending.Writing)
				defer writer.Close()
				tt.change(n, d)
				synctest.Sleep(2 * lease)
				if writer.Relocated() != tt.relocated {
					t.Errorf("%s, by domain %t: want %t", name, byDomain, tt.relocated)
				}
			})
		}
	}
}
