package imaprelay

import (
	"fmt"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/format/capability"
)

// TestLastStep checks the output, the notes and the state after the last step of a script.
func TestLastStep(t *testing.T) {
	const (
		atRest  = "Answered Quiet"
		waiting = "AwaitsBackend"
	)
	selected := script{"C s SELECT A\r\n", "S s OK\r\n"}
	closed := script{"C z CLOSE\r\n", "S z OK\r\n"}
	longSet := strings.Repeat("1,", maxLine/2)
	beforeCut := strings.Repeat("x", maxLine-lineTail-len("a X ")-1)
	for name, c := range map[string]struct {
		script               script
		output, notes, state string
	}{
		"a refused SELECT closes the mailbox": {
			selected.then("C a SELECT B\r\n", "S a NO\r\n", "C b EXPUNGE\r\n", "S * 1 EXPUNGE\r\nb OK\r\n"),
			"* 1 EXPUNGE\r\nb OK\r\n", "", atRest,
		},
		"a mailbox does not inherit an identity": {
			script{"C a SELECT A\r\n", "S * OK [MAILBOXID (F1)] x\r\na OK\r\n", "C b SELECT B\r\nc STORE 1 FLAGS.SILENT ()\r\n", "S b OK\r\nc OK\r\n"},
			"b OK\r\nc OK\r\n", "changed B 0", atRest,
		},
		"a name in UTF-8": {
			script{"C a DELETE \"Entwürfe & Co\"\r\n", "S a OK\r\n"},
			"a OK\r\n", "changed Entwürfe & Co 0", atRest,
		},
		"a message is no part of the name": {
			script{"C a APPEND {1+}\r\nA {1+}\r\nx\r\n", "S a OK\r\n"},
			"a OK\r\n", "changed A 0", atRest,
		},
		"the arguments after a message are no name": {
			script{"C a REPLACE 1 A {1+}\r\nx B\r\n", "S a OK\r\n"},
			"a OK\r\n", "changed A 0", atRest,
		},
		"a brace without a literal is no name": {
			script{"C a APPEND {A\r\n", "S a OK\r\n"},
			"a OK\r\n", "", atRest,
		},
		"a flag after a long set": {
			selected.then("C a STORE "+longSet+"1 +FLAGS.SILENT (\\Deleted)\r\n", "S a OK\r\n").then(closed...),
			"z OK\r\n", "changed A 0", atRest,
		},
		"a status after FETCH reports no flags": {
			selected.then("C a NOOP\r\n", "S * 1 FETCH (UID 1)\r\na OK \\Deleted\r\n").then(closed...),
			"z OK\r\n", "", atRest,
		},
		"a hint before NOOP needs no refresh": {
			script{"HINT", "C b NOOP\r\n", "S b OK\r\n"}.then(inIdle...).then("REFRESH"),
			"", "", "Answered Idling Quiet",
		},
		"another line ends a suspended IDLE": {
			inSuspension.then("C b NOOP\r\n", "S "),
			"a BAD expected DONE\r\n", "", atRest,
		},
		"a literal of an answered command is not awaited": {
			script{"C a X {1+}\r\n", "S a BAD\r\n", "C x {1}\r\nb NOOP\r\n"},
			"x {1}\r\nb NOOP\r\n", "", waiting,
		},
		"all literals of a refused command are dropped": {
			inStrict.then("C a X {1+}\r\n", "S a NO\r\n", "C x {8+}\r\nb NOOP\r\n\r\n"),
			"", "", atRest,
		},
		"an answer ends a request for a line": {
			script{"C a X\r\n", "S +\r\na NO\r\n", "C b NOOP\r\n"},
			"b NOOP\r\n", "", waiting,
		},
		"an answer lets held input go on": {
			inStrict.then("C a NOOP\r\nb X {1}\r\n", "S a OK\r\n"),
			"a OK\r\n", "", "Answered CommandsDue Holds Quiet",
		},
		"a collected upload waits only for the backend": {
			inStrict.then("C a APPEND x {2+}\r\nh", "C i\r\n"),
			"a APPEND x {2+}\r\nhi\r\n", "", waiting,
		},
		"a second literal waits for the backend": {
			script{"C a X {1+}\r\n", "C x " + overlong + " {1}\r\n"},
			"x " + overlong + " {1}\r\n", "", waiting,
		},
		"a long line ends at its end": {
			script{"C a X " + overlong + "\r\n", "C b NOOP\r\n", "S a OK\r\nb NO\r\n"},
			"a OK\r\nb NO\r\n", "NOOP NO [] ", atRest,
		},
		"a bare CR at the end of a piece": {
			inStrict.then("C a X " + beforeCut + "\rb UNAUTHENTICATE " + overlong + "\r\n"),
			"a X " + beforeCut, "ambiguous", "",
		},
	} {
		m, output, notes := c.script.run(t)
		if got := strings.Join(notes, ", "); output != c.output || got != c.notes {
			t.Errorf("%s: got %.60q and the notes %q, want %.60q and %q", name, output, got, c.output, c.notes)
		}
		if got := stateOf(m); got != c.state && c.notes != "ambiguous" {
			t.Errorf("%s: got the state %q, want %q", name, got, c.state)
		}
	}
}

// TestBarrierAfterRefusedRefresh: in doubt, the refusal of the node's own IDLE may be forged too.
func TestBarrierAfterRefusedRefresh(t *testing.T) {
	doubtful := inStrict.then("C u APPEND x {2+}\r\nhi\r\n", "S u NO\r\n")
	_, output, _ := doubtful.then(inSuspension...).then("C DONE\r\n", "C b NOOP\r\n").run(t)
	if !strings.HasSuffix(output, " XBARRIER\r\n") {
		t.Errorf("got %q, want the barrier", output)
	}
}

// TestRequestDuringBarrier: the backend has read some text as a command, so the session must end.
func TestRequestDuringBarrier(t *testing.T) {
	s := inStrict.then("C u APPEND x {2+}\r\nhi\r\nv APPEND x {2+}\r\nhi\r\n", "S u NO\r\n")
	m, _, _ := s.run(t)
	m.barrierDue = true
	if _, err := m.FromClient(nil, []byte("b NOOP\r\n")); err != nil {
		t.Fatal(err)
	}
	if _, err := m.FromBackend(nil, []byte("+\r\n")); err != ErrAmbiguous {
		t.Errorf("got %v, want %v", err, ErrAmbiguous)
	}
}

func TestEndOfSession(t *testing.T) {
	m, _, _ := inIdle.then("C DONE\r\nb UID FETCH 1 FLAGS\r\n").run(t)
	if m.LoggedOut() {
		t.Error("the client counts as logged out")
	}
	if _, err := m.FromClient(nil, []byte("c logout\r\n")); err != nil || !m.LoggedOut() {
		t.Errorf("after LOGOUT: got %v, and LoggedOut is %t", err, m.LoggedOut())
	}
	var names []string
	for _, r := range m.Unanswered() {
		names = append(names, r.Name)
	}
	if got, want := fmt.Sprintf("%q", names), `["UID FETCH" "LOGOUT"]`; got != want {
		t.Errorf("got the unanswered commands %s, want %s", got, want)
	}
}

// TestCommandOfNodeIsTakenOnce: the caller reads further input afterwards.
func TestCommandOfNodeIsTakenOnce(t *testing.T) {
	m, _, _ := script{"C a COMPRESS DEFLATE\r\n"}.run(t)
	m.TakeInput()
	if got, want := stateOf(m), "Answered Quiet"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestResponsesAfterLogin: the first ones may have arrived with the answer to the login.
func TestResponsesAfterLogin(t *testing.T) {
	var m Machine
	m.Begin(new(recorder), &Login{Unread: []byte("* CAPABILITY IMAP4rev1 MOVE")})
	m.SetOffer(Offer{Hidden: capability.NewFilter([]string{"MOVE"})})
	if out, err := m.FromBackend(nil, []byte(" IDLE\r\n")); err != nil || string(out) != "* CAPABILITY IMAP4rev1 IDLE\r\n" {
		t.Errorf("got %q and %v", out, err)
	}
}
