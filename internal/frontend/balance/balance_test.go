package balance

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

// A tier is a Cluster whose released clients return through a balancer.
type tier struct {
	clients  []int
	balancer func(t *tier, from int) int
	delay    time.Duration // until a client returns
	busy     bool
	follows  bool
	each     func(*tier) // called for each look at the loads

	away     []trip
	released int
	bySecond map[int64]int
	random   *rand.Rand
	turn     int
}

type trip struct {
	from int
	back time.Time
}

var balancers = map[string]func(*tier, int) int{
	"round robin":       func(t *tier, _ int) int { t.turn++; return t.turn % len(t.clients) },
	"random":            func(t *tier, _ int) int { return t.random.IntN(len(t.clients)) },
	"least connections": func(t *tier, _ int) int { return slices.Index(t.clients, slices.Min(t.clients)) },
}

func sticky(_ *tier, from int) int { return from }

func newTier(balancer func(*tier, int) int, clients ...int) *tier {
	return &tier{clients: slices.Clone(clients), balancer: balancer, bySecond: map[int64]int{}, random: rand.New(rand.NewPCG(1, 2))}
}

func (t *tier) Loads(context.Context) Loads {
	for len(t.away) > 0 && !t.away[0].back.After(time.Now()) {
		t.clients[t.balancer(t, t.away[0].from)]++
		t.away = t.away[1:]
	}
	if t.each != nil {
		t.each(t)
	}
	l := Loads{Clients: map[string]int{}, Busy: t.busy, Leads: !t.follows}
	for i, n := range t.clients {
		l.Clients[string(rune('A'+i))] = n
	}
	return l
}

func (t *tier) Release(_ context.Context, node string, n int) int {
	from := int(node[0] - 'A')
	t.clients[from] -= n
	t.released += n
	t.bySecond[time.Now().Unix()] += n
	t.away = append(t.away, slices.Repeat([]trip{{from, time.Now().Add(t.delay)}}, n)...)
	return n
}

func (t *tier) run(ctx context.Context, rate int) error {
	return Run(ctx, t, rate, func(Loads, int) {})
}

// keep runs Keep for the given time.
func (t *tier) keep(ctx context.Context, d time.Duration, rate func() int) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	Keep(ctx, t, rate, zerolog.Nop())
}

func twenty() int { return 20 }

func TestConverges(t *testing.T) {
	for name, balancer := range balancers {
		for _, start := range [][]int{
			{101, 102, 97, 0, 0, 0},
			{3000, 0},
			{12, 0, 0},
			{900, 300, 300, 300},
			append(slices.Repeat([]int{500}, 19), 0),
		} {
			for _, delay := range []time.Duration{0, 20 * time.Second} {
				t.Run(fmt.Sprint(name, len(start), start[0], delay), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						c, total := newTier(balancer, start...), 0
						c.delay = delay
						for _, n := range start {
							total += n
						}
						if err := c.run(t.Context(), 20); err != nil {
							t.Fatalf("%v: %v", c.clients, err)
						}
						time.Sleep(delay)
						if !startTolerance.covers(c.Loads(t.Context()).Clients) || c.released > total*5/4 {
							t.Errorf("%v after %d released clients", c.clients, c.released)
						}
						for _, n := range c.bySecond {
							if n > 20 {
								t.Errorf("%d clients in a second", n)
							}
						}
					})
				})
			}
		}
	}
}

// Waiting for a drain does not begin the rebalancing, so the wider tolerance still holds after it.
func TestEvenNodesAfterDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTier(sticky, 120, 100, 80)
		drained := time.Now().Add(3 * Round)
		c.each = func(c *tier) { c.busy = time.Now().Before(drained) }
		if err := c.run(t.Context(), 20); err != nil || c.released > 0 {
			t.Errorf("%d released, %v", c.released, err)
		}
	})
}

func TestEvenNodesAreLeftAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, start := range [][]int{{120, 100, 80}, {3, 0, 0}, {0, 0}, {500}, {}} {
			c := newTier(sticky, start...)
			c.keep(t.Context(), time.Minute, twenty)
			if err := c.run(t.Context(), 20); err != nil || c.released > 0 {
				t.Errorf("%v: %d released, %v", start, c.released, err)
			}
		}
	})
}

func TestGivesUp(t *testing.T) {
	scale := func(by int) func(*tier) {
		return func(t *tier) {
			for i, n := range []int{10, 10, 2} {
				t.clients[i] += n * by
			}
		}
	}
	for name, change := range map[string]func(*tier){
		"clients return at once": func(*tier) {},
		"clients stay away":      func(t *tier) { t.delay = time.Hour },
		"morning":                func(t *tier) { t.each = scale(1) },
		"evening":                func(t *tier) { t.each = scale(-1) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, began := newTier(sticky, 10000, 10000, 2000), time.Now()
				change(c)
				if err := c.run(t.Context(), 20); err != ErrGaveUp || c.released > 300 || time.Since(began) > 5*time.Minute {
					t.Errorf("%v after %v and %d released clients", err, time.Since(began), c.released)
				}
			})
		})
	}
}

func TestWaitsForDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, end := newTier(balancers["random"], 100, 0), time.Now().Add(time.Hour)
		c.each = func(c *tier) {
			if c.busy = time.Now().Before(end); c.busy && c.released > 0 {
				t.Fatal("clients were released during a drain")
			}
		}
		if err := c.run(t.Context(), 20); err != nil {
			t.Error(err)
		}
	})
}

func TestKeep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTier(balancers["round robin"], 100, 100, 0)
		c.each = func(*tier) { t.Fatal("the nodes are polled although rebalancing is switched off") }
		c.keep(t.Context(), time.Minute, func() int { return 0 })
		c.each = nil
		c.follows = true
		c.keep(t.Context(), time.Minute, twenty)
		if c.released > 0 {
			t.Errorf("%d released while switched off, or by a node that does not lead", c.released)
		}
		c.follows = false
		c.keep(t.Context(), time.Minute, func() int { return max(20-c.released, 0) })
		if c.released != 20 {
			t.Errorf("%d released, though it was switched off after 20", c.released)
		}
		c.keep(t.Context(), time.Minute, twenty)
		if !startTolerance.covers(c.Loads(t.Context()).Clients) {
			t.Errorf("clients: %v", c.clients)
		}
	})
}

// Behind a balancer that sends clients back, the attempts become rare. A new node ends the pause.
func TestKeepRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, day, inDay := newTier(sticky, 1000, 1000, 0), time.Now().Add(24*time.Hour), 0
		c.each = func(c *tier) {
			if len(c.clients) == 3 && time.Now().After(day) {
				c.clients, c.balancer, inDay = append(c.clients, 0), balancers["random"], c.released
			}
		}
		c.keep(t.Context(), 24*time.Hour+5*time.Minute, twenty)
		if want := 9 * initialBudget * 3; inDay != want {
			t.Errorf("%d clients released in a day, want %d", inDay, want)
		}
		if !startTolerance.covers(c.Loads(t.Context()).Clients) {
			t.Errorf("after a new node has come: %v", c.clients)
		}
	})
}

// TestKeepIgnoresBursts: one poll with uneven nodes starts nothing.
func TestKeepIgnoresBursts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, began := newTier(sticky, 0, 100), time.Now()
		c.each = func(c *tier) {
			c.clients[0] = 100
			if time.Since(began)%(2*pollInterval) == 0 {
				c.clients[0] = 1000
			}
		}
		c.keep(t.Context(), time.Minute, twenty)
		if c.released > 0 {
			t.Errorf("%d clients released", c.released)
		}
	})
}

// TestKeepStopsWithoutLead: two nodes must not release clients at the same time.
func TestKeepStopsWithoutLead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTier(balancers["round robin"], 1000, 0)
		c.each = func(c *tier) { c.follows = c.released > 0 }
		c.keep(t.Context(), time.Minute, twenty)
		if c.released != 20 {
			t.Errorf("%d clients released", c.released)
		}
	})
}

// TestRunGoesBeyondTheStart: the next logout must not start it again.
func TestRunGoesBeyondTheStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTier(balancers["least connections"], 121, 79)
		if err := c.run(t.Context(), 1); err != nil || !slices.Equal(c.clients, []int{116, 84}) {
			t.Errorf("%v, %v", c.clients, err)
		}
	})
}

// TestNoNodeFallsBelowTheMean: a high rate releases only the surplus.
func TestNoNodeFallsBelowTheMean(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTier(balancers["least connections"], 10, 0)
		if err := c.run(t.Context(), 1000); err != nil || c.released != 5 {
			t.Errorf("%d clients released, %v", c.released, err)
		}
	})
}

// TestLateHealthChecks: a load balancer uses a new node only after some health checks.
func TestLateHealthChecks(t *testing.T) {
	for _, delay := range []time.Duration{10 * time.Second, 40 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			healthyAt := time.Now().Add(delay)
			balancer := func(c *tier, from int) int {
				if time.Now().Before(healthyAt) {
					return from
				}
				return balancers["round robin"](c, from)
			}
			c := newTier(balancer, 500, 500, 0)
			if err := c.run(t.Context(), 20); err != nil {
				t.Errorf("after %v: %v: %v", delay, c.clients, err)
			}
		})
	}
}
