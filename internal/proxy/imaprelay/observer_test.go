package imaprelay

import (
	"fmt"
	"strings"
	"testing"
)

// A transcriber is an Observer that notes all input, with a mark at each beginning, and all results.
type transcriber struct {
	recorder
	commands       uint64
	input, results strings.Builder
}

func (*transcriber) Admits(string) bool { return true }

func (o *transcriber) Began(string, []byte) Start {
	o.commands++
	return Start{Bytes: o.commands}
}

func (o *transcriber) Consumed(data []byte, begins bool) {
	if begins {
		o.input.WriteString("|")
	}
	o.input.Write(data)
}

func (o *transcriber) Completed(r Result) {
	fmt.Fprintf(&o.results, "%d %s %s;", r.Bytes, r.Name, r.Status)
}

// TestObserverSeesEachCommandOnce: traces and metrics depend on it.
func TestObserverSeesEachCommandOnce(t *testing.T) {
	var m Machine
	var o transcriber
	m.Begin(&o, &Login{})
	for _, step := range [][2]string{
		{"a APPEND x {2}\r\n", "+\r\n"},
		{"hi\r\n", "a OK\r\n"},
		{"b IDLE\r\n", "+\r\n"},
		{"DONE\r\n", "b OK\r\n"},
		{"c uid fetch 1 FLAGS\r\nd NOOP\r\n", "d OK\r\nc NO\r\n"},
	} {
		if _, err := m.FromClient(nil, []byte(step[0])); err != nil {
			t.Fatal(err)
		}
		if _, err := m.FromBackend(nil, []byte(step[1])); err != nil {
			t.Fatal(err)
		}
	}
	if want := "|a APPEND x {2}\r\nhi\r\n|b IDLE\r\n|DONE\r\n|c uid fetch 1 FLAGS\r\n|d NOOP\r\n"; o.input.String() != want {
		t.Errorf("got the input %q, want %q", &o.input, want)
	}
	if want := "1 APPEND OK;2 IDLE OK;4 NOOP OK;3 UID FETCH NO;"; o.results.String() != want {
		t.Errorf("got the results %q, want %q", &o.results, want)
	}
}

// A gatekeeper is an Observer that admits APPEND only if it is open, and keeps the last result.
type gatekeeper struct {
	recorder
	open bool
	last Result
}

func (o *gatekeeper) Admits(name string) bool { return o.open || name != "APPEND" }
func (o *gatekeeper) Completed(r Result)      { o.last = r }

func TestCommandWaitsForAdmission(t *testing.T) {
	const admitted, held = "a NOOP\r\n", "b APPEND x {2+}\r\nhi\r\nc NOOP\r\n"
	var m Machine
	var o gatekeeper
	m.Begin(&o, &Login{})
	out, err := m.FromClient(nil, []byte(admitted+held))
	if string(out) != admitted || err != nil || !m.Holds() {
		t.Fatalf("the backend gets %q, %v; input is held: %t", out, err, m.Holds())
	}
	o.open = true
	out, err = m.FromClient(nil, nil)
	if string(out) != held || err != nil || m.Holds() {
		t.Errorf("after the admission, the backend gets %q, %v; input is held: %t", out, err, m.Holds())
	}
}

func TestResultHasUIDValidityOfInbox(t *testing.T) {
	for name, want := range map[string]uint32{"inbox": 7, "Sent": 0} {
		var m Machine
		var o gatekeeper
		m.Begin(&o, &Login{})
		if _, err := m.FromClient(nil, []byte("a SELECT "+name+"\r\n")); err != nil {
			t.Fatal(err)
		}
		if _, err := m.FromBackend(nil, []byte("* OK [UIDVALIDITY 7] x\r\na OK\r\n")); err != nil {
			t.Fatal(err)
		}
		if o.last.InboxValidity != want {
			t.Errorf("%s: got %+v, want the UIDVALIDITY %d", name, o.last, want)
		}
	}
}
