package cluster

import "testing"

func TestPacemaker(t *testing.T) {
	// In ticks, "." is an idle interval, "u" one with events, and "p" one with something pending.
	// In want, "x" is a heartbeat.
	for name, c := range map[string]struct {
		ticks, want string
	}{
		"idle":    {".........", "x---x---x"},
		"in use":  {"..uu.....", "x-xx---x-"},
		"pending": {"..pp.....", "x-xx---x-"},
	} {
		var p pacemaker
		got := ""
		for _, tick := range c.ticks {
			if tick == 'u' {
				p.used = true
			}
			if p.skip(tick == 'p') {
				got += "-"
			} else {
				got += "x"
			}
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}
