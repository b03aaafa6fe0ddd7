package probe

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// again returns the options for a probe of nodes that come and go: the pauses after failed rounds
// are short.
func again(t *testing.T, nodes ...*fakeNode) Options {
	o := options(t, nodes...)
	o.Retry = time.Millisecond
	for i := range o.Nodes {
		o.Nodes[i].Name = fmt.Sprint("n", i+1)
	}
	return o
}

// TestServerReturns: a round without one node fails, though the other nodes are measured; when the
// node is back, rounds succeed.
func TestServerReturns(t *testing.T) {
	one, two, three := &fakeNode{idles: true}, &fakeNode{idles: true}, &fakeNode{}
	o := again(t, one, two, three)
	round := 0
	o.Round = func() {
		switch round++; round {
		case 2:
			two.leave()
		case 5:
			two.back()
		}
	}
	o.Count = 7
	told := make(map[string]int)
	o.Each = func(s Sample) { told[s.From+">"+s.To]++ }
	r, err := Run(t.Context(), o)
	if err != nil || r.Rounds != 4 || r.Failed != 3 || r.InTime() {
		t.Errorf("%+v, %v", r, err)
	}
	// The first failed round ends with the loss of node 2, the next two run without it.
	if told["n1>n3"] < 6*3 || told["n3>n1"] < 6*3 || told["n1>n2"] < 4*3 || told["n2>n3"] < 4*3 {
		t.Errorf("told: %v", told)
	}
	sum := 0
	for _, f := range r.Faults {
		sum += f.Count
		if !strings.HasPrefix(f.Error, "n2: ") && !strings.HasPrefix(f.Error, "the mailbox ") || f.First.IsZero() || f.Last.Before(f.First) {
			t.Errorf("%+v", f)
		}
	}
	if sum < 3 || len(r.Faults) > 3 {
		t.Errorf("%+v", r.Faults)
	}
	if left := one.mail.names(); len(left) > 0 {
		t.Errorf("%v is left", left)
	}
}

// TestAllReturn: the probe survives the loss of all nodes, and temporary refusals.
func TestAllReturn(t *testing.T) {
	one, two := &fakeNode{idles: true}, &fakeNode{idles: true}
	one.refusing("LOGIN", "[UNAVAILABLE] no database")
	two.refusing("LOGIN", "[UNAVAILABLE] no database")
	o := again(t, one, two)
	round := 0
	o.Round = func() {
		switch round++; round {
		case 1:
			one.refusing("CREATE", "[UNAVAILABLE] no database")
			two.refusing("CREATE", "[UNAVAILABLE] no database")
		case 2:
			one.refusing("", "")
			two.refusing("", "")
		case 4:
			one.refusing("APPEND", "not now")
		case 5:
			one.refusing("", "")
		}
	}
	o.Count = 8
	faults := 0
	o.Fault = func(error) { faults++ }
	r, err := Run(t.Context(), o)
	if err != nil || r.Rounds != 5 || r.Failed != 3 || faults != 5 {
		t.Errorf("%+v, %v, %d faults", r, err, faults)
	}
	for i, want := range []string{
		`n1: login of ada: LOGIN refused: "no database"`, `n2: login of ada: LOGIN refused: "no database"`,
		`n1: CREATE refused: "no database"`, `n2: CREATE refused: "no database"`, `n1: APPEND refused: "not now"`,
	} {
		if i >= len(r.Faults) || r.Faults[i].Error != want {
			t.Errorf("%+v, want %s", r.Faults, want)
		}
	}
	if left := one.mail.names(); len(left) > 0 {
		t.Errorf("%v is left", left)
	}
}

// TestNothingMeasured: if all rounds fail, Run returns an error, and the report counts each failed
// round.
func TestNothingMeasured(t *testing.T) {
	one, two := &fakeNode{idles: true}, &fakeNode{idles: true}
	o := again(t, one, two)
	two.leave()
	o.Count = 3
	r, err := Run(t.Context(), o)
	if err == nil || !strings.HasPrefix(err.Error(), "nothing was measured: n2: ") || r.Failed != 3 || two.tries() != 3 {
		t.Errorf("%+v, %v, %d tries", r, err, two.tries())
	}
}

// TestGivenMailbox: a mailbox with a given name is created again after an interrupted exchange.
func TestGivenMailbox(t *testing.T) {
	one, two := &fakeNode{idles: true}, &fakeNode{idles: true}
	o := again(t, one, two)
	o.Mailbox, o.Count = "canary", 4
	round := 0
	o.Each = func(Sample) {
		if round == 1 {
			two.leave()
		}
	}
	o.Round = func() {
		if round++; round == 3 {
			two.back()
		}
	}
	r, err := Run(t.Context(), o)
	if err != nil || r.Rounds != 2 || r.Failed != 2 || !one.mail.counted(2) {
		t.Errorf("%+v, %v; %+v", r, err, one.mail)
	}
}

// TestMailboxGone: if the probe's mailbox is deleted, the probe creates it again.
func TestMailboxGone(t *testing.T) {
	one, two := &fakeNode{idles: true}, &fakeNode{idles: true}
	o := again(t, one, two)
	round := 0
	o.Round = func() {
		if round++; round == 1 {
			one.mail.mu.Lock()
			defer one.mail.mu.Unlock()
			for name := range one.mail.boxes {
				one.mail.remove(name)
			}
		}
	}
	o.Count = 4
	r, err := Run(t.Context(), o)
	if err != nil || r.Rounds != 3 || r.Failed != 1 || !one.mail.counted(2) {
		t.Errorf("%+v, %v; %+v", r, err, one.mail)
	}
}

// TestLongPause: before a long pause, connections and mailbox are removed.
func TestLongPause(t *testing.T) {
	one, two := &fakeNode{idles: true}, &fakeNode{idles: true}
	o := again(t, one, two)
	o.Interval, o.Keep, o.Count = 2, 1, 3
	r, err := Run(t.Context(), o)
	if err != nil || r.Rounds != 3 || !one.mail.counted(3) || one.tries() != 3 {
		t.Errorf("%+v, %v; %d connections; %+v", r, err, one.tries(), one.mail)
	}
}

// TestAbandoned: a probe deletes the mailboxes of killed probes, and no others.
func TestAbandoned(t *testing.T) {
	one, two := &fakeNode{idles: true}, &fakeNode{idles: true}
	o := again(t, one, two)
	now := time.Now()
	stay := []string{newBoxName(now.Add(-o.Abandoned / 2)), "imapd-probe-notes", "imapd-probe-20010203-040506", "imapd-probe-20010203-0405x6-abcdef",
		"x" + newBoxName(time.Unix(0, 0)), newBoxName(time.Unix(0, 0)) + "x"}
	for _, name := range append(stay, newBoxName(now.Add(-o.Abandoned-time.Minute)), newBoxName(time.Unix(0, 0))) {
		one.mail.add(name)
	}
	r, err := Run(t.Context(), o)
	slices.Sort(stay)
	if left := one.mail.names(); err != nil || !r.InTime() || !slices.Equal(left, stay) {
		t.Errorf("%+v, %v; left %v, want %v", r, err, left, stay)
	}
}

// TestTogether: simultaneous probes of one user do not disturb each other, although each of them
// looks for abandoned mailboxes, and creates a new mailbox for each round.
func TestTogether(t *testing.T) {
	one, two := &fakeNode{idles: true}, &fakeNode{idles: true}
	o := again(t, one, two)
	o.Interval, o.Keep, o.Count = 2, 1, 20
	var probes sync.WaitGroup
	for range 3 {
		probes.Go(func() {
			if r, err := Run(t.Context(), o); err != nil || r.Rounds != 20 || !r.InTime() {
				t.Errorf("%+v, %v", r, err)
			}
		})
	}
	probes.Wait()
	if left := one.mail.names(); len(left) > 0 {
		t.Errorf("%v is left", left)
	}
}

// TestRenewal: a probe replaces its mailbox before other probes would delete the mailbox as
// abandoned.
func TestRenewal(t *testing.T) {
	one, two := &fakeNode{idles: true}, &fakeNode{idles: true}
	o := again(t, one, two)
	o.Count, o.Abandoned = 3, 1
	r, err := Run(t.Context(), o)
	if err != nil || !r.InTime() || !one.mail.counted(3) || one.tries() != 1 {
		t.Errorf("%+v, %v; %d connections; %+v", r, err, one.tries(), one.mail)
	}
}

// TestFaults: the list of faults has a limited length, and equal faults are one element of it.
func TestFaults(t *testing.T) {
	var f faults
	for i := range 3 * maxFaults {
		f.add(fmt.Sprint(i%(2*maxFaults)), time.Now())
	}
	sum := 0
	for _, x := range f.list {
		sum += x.Count
	}
	if len(f.list) != maxFaults || sum != 3*maxFaults || f.list[0].Count != 2 || f.list[maxFaults-1].Error != "others" {
		t.Errorf("%d of %d: %+v", sum, len(f.list), f.list[maxFaults-1])
	}
}
