package director

import (
	"fmt"
	"slices"
	"testing"
)

func TestWithdraw(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, n *network) {
		nodes := n.startAll("a", "b", "c")
		a, c := nodes[0], nodes[2]
		var keys []string
		for i := range 20 {
			keys = append(keys, fmt.Sprint(Moved, "user", i))
		}
		move := func(d *Director, key string) {
			if _, err := d.Decide(t.Context(), key, "other"); err != nil {
				t.Fatal(err)
			}
		}
		move(a, keys[0])
		move(a, keys[1])
		missing, err := a.Withdraw(t.Context(), slices.Concat(keys, keys))
		if err != nil || len(missing) > 0 {
			t.Fatal(missing, err)
		}
		for _, d := range nodes {
			if all := d.o.Decisions.all(); len(all) != 2 || all[0].Value != "" || all[1].Value != "" {
				t.Errorf("%s has %v, want the withdrawals of two moves", d.self, all)
			}
		}

		// Only a node that is cut off knows this move.
		n.separate("c", "a", "b")
		move(c, keys[2])
		missing, err = a.Withdraw(t.Context(), keys[2:3])
		if err != nil || !slices.Equal(missing, []string{"c"}) {
			t.Fatal(missing, err)
		}
		if withdrawal := a.o.Decisions.decision(keys[2]); !withdrawal.replaces(c.o.Decisions.decision(keys[2])) {
			t.Errorf("%v does not replace the move", withdrawal)
		}
	})
}
