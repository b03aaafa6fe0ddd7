package clientstage

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"time"
)

// This file finds the idle timeout of a load balancer or a firewall. Clients hang up at any time, but
// a timeout cuts the connections of many users after the same silence.

const (
	// keptSilences limits the cuts of one user, and likewise the silences that the user has outlasted.
	keptSilences = 2
	// minCuts must come after the same silence, which may vary by sameSilence percent.
	minCuts     = 5
	sameSilence = 4
	// minCutShare is the share of these cuts, in percent, among all cuts and all longer silences.
	minCutShare = 66
	// sameMoment is the time that the node may need to notice connections that end together.
	sameMoment = 100 * time.Millisecond
)

// A silence is an attempt at the stage Idle.
type silence struct {
	lasted  time.Duration
	ended   time.Time
	address netip.Addr
	cut     bool // the connection has ended with it
}

// A cut is a silence with which a user's connection has ended.
type cut struct {
	silence
	user string
}

func (h *history) addSilence(s silence) {
	alike := func(other silence) bool { return other.cut == s.cut }
	kept := 0
	for _, other := range h.silences {
		if alike(other) {
			kept++
		}
	}
	if kept == keptSilences {
		oldest := slices.IndexFunc(h.silences, alike)
		h.silences = slices.Delete(h.silences, oldest, oldest+1)
	}
	h.silences = append(h.silences, s)
}

// idleTimeout returns the symptom of the stage Idle.
func (ev evaluator) idleTimeout() Symptom {
	cuts, outlasted := ev.silences()
	alike := mostAlike(cuts)
	if len(alike) < minCuts || endedTogether(alike) {
		return Symptom{}
	}
	longest := alike[len(alike)-1].lasted
	longer := slices.DeleteFunc(outlasted, func(d time.Duration) bool { return d <= longest })
	if len(alike)*100 < (len(cuts)+len(longer))*minCutShare {
		return Symptom{}
	}

	timeout := alike[len(alike)/2].lasted.Round(time.Second)
	result := Result{
		Outcome: Refused,
		Err:     fmt.Errorf("connections are cut after %v without traffic", timeout),
		Remedy:  fmt.Sprintf("Raise the idle timeout of the load balancer or firewall, or set imap.keepalive below %v.", timeout),
	}
	var t tally
	for _, c := range alike {
		t.add(failure{Result: result, address: c.address, last: c.ended}, c.user)
	}
	if len(t.users) < minUsers {
		return Symptom{}
	}
	return ev.symptom(&t, Many)
}

// silences returns the silences that have ended within Window.
func (ev evaluator) silences() (cuts []cut, outlasted []time.Duration) {
	for user, h := range ev.record.users.All() {
		for _, s := range h.silences {
			switch {
			case ev.now.Sub(s.ended) >= Window:
			case s.cut:
				cuts = append(cuts, cut{s, user})
			default:
				outlasted = append(outlasted, s.lasted)
			}
		}
	}
	return cuts, outlasted
}

// mostAlike sorts the cuts by their silence, and returns the largest group with the same one.
func mostAlike(cuts []cut) (largest []cut) {
	slices.SortFunc(cuts, func(a, b cut) int { return cmp.Compare(a.lasted, b.lasted) })
	first := 0
	for last, c := range cuts {
		for c.lasted-cuts[first].lasted > c.lasted/100*sameSilence {
			first++
		}
		if last+1-first > len(largest) {
			largest = cuts[first : last+1]
		}
	}
	return largest
}

// endedTogether reports whether sorted cuts agree in their moment rather than in their silence, as
// when a load balancer is restarted.
func endedTogether(cuts []cut) bool {
	byEnd := func(a, b cut) int { return a.ended.Compare(b.ended) }
	moments := slices.MaxFunc(cuts, byEnd).ended.Sub(slices.MinFunc(cuts, byEnd).ended)
	silences := cuts[len(cuts)-1].lasted - cuts[0].lasted
	return moments <= 2*silences+sameMoment
}
