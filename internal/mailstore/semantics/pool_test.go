package semantics

import (
	"testing"

	"pgregory.net/rapid"
)

// TestPool has accounts use a shared limit in any order. They must never exceed the limit, but must
// be able to use its last byte. Each time that the usage reaches a threshold, there must be one
// warning.
func TestPool(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limit := rapid.OneOf(rapid.Int64Range(0, 500), rapid.Int64Range(0, 1<<50)).Draw(t, "limit")
		thresholds := rapid.SampledFrom([][]int{nil, {80, 95}, {1, 50, 100}}).Draw(t, "thresholds")
		type account struct{ used, part int64 }
		accounts := make([]account, rapid.IntRange(1, 5).Draw(t, "accounts"))
		warned := 0
		pool := func() Pool {
			p := Pool{Limit: limit, Holders: int64(len(accounts)), Warned: warned}
			for _, a := range accounts {
				p.Parts += a.part
				p.Usage += a.used
			}
			return p
		}
		told := 0 // the last threshold that was reached
		for range rapid.IntRange(1, 60).Draw(t, "changes") {
			i := rapid.IntRange(0, len(accounts)-1).Draw(t, "account")
			a := &accounts[i]
			if rapid.IntRange(0, 3).Draw(t, "kind") == 0 {
				a.used -= rapid.Int64Range(0, a.used).Draw(t, "freed")
				a.part = a.used
				told = min(told, resource{usage: pool().Parts, limit: limit}.reached(thresholds))
				continue
			}
			add := rapid.OneOf(rapid.Int64Range(0, 100), rapid.Int64Range(0, limit+1)).Draw(t, "added")
			fits := pool().Usage+add <= limit
			warning := 0
			if a.used+add > a.part {
				for again := 0; ; again++ {
					p := pool()
					part, warn, answer := p.Raise(a.used, a.part, a.used+add, thresholds)
					if answer == Refused {
						if fits {
							t.Fatalf("refused %d more bytes: %+v", add, p)
						}
						break
					}
					if answer == Raised {
						a.part, warned, warning = part, p.Warned, warn
						break
					}
					if again > 0 {
						t.Fatalf("Raise asks again for unused parts, but no account has any: %+v", p)
					}
					for k := range accounts {
						accounts[k].part = accounts[k].used
					}
					// If the usage has fallen below a threshold, users are warned of it again.
					told = min(told, resource{usage: pool().Parts, limit: limit}.reached(thresholds))
				}
			}
			if a.used+add > a.part {
				continue
			}
			if !fits {
				t.Fatalf("%d more bytes exceed the limit: %+v", add, pool())
			}
			a.used += add
			p := pool()
			if p.Parts > limit || p.Usage > limit {
				t.Fatalf("the parts exceed the limit: %+v", p)
			}
			if now := (resource{usage: p.Usage, limit: limit}).reached(thresholds); now > told {
				if warning != now {
					t.Fatalf("threshold %d was reached, but the warning names %d: %+v", now, warning, p)
				}
				told = now
			} else if warning != 0 {
				t.Fatalf("the warning of threshold %d came too early or twice: %+v", warning, p)
			}
		}
	})
}

// TestPoolThresholds: after a new threshold was configured, an account gives back its own unused
// part too, if the other accounts have no unused parts.
func TestPoolThresholds(t *testing.T) {
	p := Pool{Limit: 1000, Parts: 700, Usage: 200, Holders: 2}
	part, warn, answer := p.Raise(100, 600, 150, []int{50, 80, 95})
	if answer != Raised || part < 150 || part > 399 || warn != 0 {
		t.Errorf("part %d, warning %d, answer %d", part, warn, answer)
	}
}
