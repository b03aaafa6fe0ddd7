package status

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestClocksOfNodes(t *testing.T) {
	const s, days = time.Second, 24 * time.Hour
	for name, c := range map[string]struct {
		clocks []time.Duration // of n0, n1, …
		delay  time.Duration   // of each answer
		blamed []int
	}{
		"alone":          {[]time.Duration{0}, 0, nil},
		"one minute":     {[]time.Duration{0, 60 * s}, 0, nil},
		"two nodes":      {[]time.Duration{0, 61 * s}, 0, []int{0, 1}},
		"one behind":     {[]time.Duration{0, -200 * days, 2 * s}, 0, []int{1}},
		"one ahead":      {[]time.Duration{0, s, 0, 90 * s}, 0, []int{3}},
		"two against 3":  {[]time.Duration{0, 0, 0, 90 * s, 90 * s}, 0, []int{3, 4}},
		"halves":         {[]time.Duration{0, 0, 90 * s, 90 * s}, 0, []int{0, 1, 2, 3}},
		"chain":          {[]time.Duration{0, 50 * s, 100 * s}, 0, []int{0, 2}},
		"slow answers":   {[]time.Duration{0, 59 * s}, 200 * s, nil},
		"slow and wrong": {[]time.Duration{0, 0, days}, 200 * s, []int{2}},
	} {
		var blamed []int
		for i, own := range c.clocks {
			f := &Facts{Time: time.Unix(2e9, 0).Add(own), Node: fmt.Sprint("n", i)}
			for j, other := range c.clocks {
				if j != i {
					f.Clock.Peers = append(f.Clock.Peers, NewPeerClock(fmt.Sprint("n", j), time.Unix(2e9, 0).Add(other), f.Time, f.Time.Add(c.delay)))
				}
			}
			if len(new(Monitor).Update(f).Problems) > 0 {
				blamed = append(blamed, i)
			}
		}
		if !slices.Equal(blamed, c.blamed) {
			t.Errorf("%s: the nodes %v report a problem, want %v", name, blamed, c.blamed)
		}
	}
}

func TestClockProblems(t *testing.T) {
	now := time.Now()
	f := &Facts{Time: now, Node: "n1", Clock: ClockFacts{
		Peers:         []PeerClock{{Node: "n2", Ahead: -5 * time.Minute}},
		LastSeenAhead: now.Add(30 * 24 * time.Hour),
	}}
	var got []string
	for _, p := range new(Monitor).Update(f).Problems {
		got = append(got, fmt.Sprint(p.Severity, ": ", p.Text))
	}
	want := []string{
		"warning: The clock of node n1 is 5 minutes ahead of that of node n2.",
		"warning: The clock of node n1 is 30 days behind the last time that the cleanup has seen.",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
