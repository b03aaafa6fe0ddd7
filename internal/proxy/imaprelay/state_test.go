package imaprelay

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

// A script is a series of steps. "C " and "S " precede exact input from the client and the server.
type script []string

func (s script) then(steps ...string) script { return slices.Concat(s, steps) }

// Scripts that lead to the states of a Machine.
var (
	inStrict     = script{"S * CAPABILITY UNAUTHENTICATE\r\n"}
	inIdle       = script{"C a IDLE\r\n", "S +\r\n"}
	inRefresh    = inIdle.then("HINT", "REFRESH")
	inSuspension = inRefresh.then("S a OK\r\nhint OK\r\na NO\r\n")
	// A literal is refused after the refusal of an unconfirmed one.
	inDoubt = script{"C a APPEND x {2+}\r\nhi\r\n", "S a NO\r\n", "C b APPEND x {2}\r\n", "S b NO\r\n"}
)

// overlong makes a line consist of two pieces.
var overlong = strings.Repeat("x", maxLine)

// run returns the Machine after the script, and the output and the notes of the last step.
func (s script) run(t *testing.T) (m *Machine, output string, notes []string) {
	t.Helper()
	m = new(Machine)
	r := new(recorder)
	m.Begin(r, &Login{})
	m.SetOffer(Offer{Compress: true})
	for _, step := range s {
		r.notes = nil
		var out []byte
		var err error
		switch kind, input, _ := strings.Cut(step, " "); kind {
		case "C":
			out, err = m.FromClient(nil, []byte(input))
		case "S":
			out, err = m.FromBackend(nil, []byte(input))
		case "HINT":
			m.Hint()
		case "REFRESH":
			out = m.Refresh(nil)
		case "STOP":
			m.Stop()
		case "END":
			m.EndInput()
		case "PUSH":
			m.SetOffer(Offer{ApplePush: true})
		default:
			t.Fatalf("unknown step %q", step)
		}
		if errors.Is(err, ErrAmbiguous) {
			r.notes = append(r.notes, "ambiguous")
		}
		output = string(out)
	}
	return m, output, r.notes
}

// stateOf returns the names of the methods that report true.
func stateOf(m *Machine) string {
	var names []string
	for name, holds := range map[string]bool{
		"Answered":      m.Answered(),
		"AwaitsBackend": m.AwaitsBackend(),
		"AwaitsClient":  m.AwaitsClient(),
		"CommandsDue":   m.CommandsDue(),
		"Holds":         m.Holds(),
		"Idling":        m.IdleTag() != "",
		"OwnCommandDue": m.OwnCommandDue(),
		"Quiet":         m.Quiet(),
		"Refreshing":    m.Refreshing(),
	} {
		if holds {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

// TestStates checks the answers by which the caller sets deadlines, reads input and ends sessions.
func TestStates(t *testing.T) {
	const (
		atRest     = "Answered Quiet"
		waiting    = "AwaitsBackend"
		sending    = "Answered AwaitsClient"
		idling     = "Answered Idling Quiet"
		refreshing = "Answered Idling Quiet Refreshing"
	)
	for name, c := range map[string]struct {
		script script
		want   string
	}{
		"at the start":               {nil, atRest},
		"a command":                  {script{"C a NOOP\r\n"}, waiting},
		"an answered command":        {script{"C a NOOP\r\n", "S a OK\r\n"}, atRest},
		"before a request":           {script{"C a APPEND x {2}\r\n"}, waiting},
		"a byte before a request":    {script{"C a APPEND x {2}\r\nh"}, "AwaitsBackend Holds"},
		"a byte after a request":     {script{"C a APPEND x {2}\r\nh", "S +\r\n"}, "Answered AwaitsBackend AwaitsClient CommandsDue Holds"},
		"within a literal":           {script{"C a APPEND x {2}\r\n", "S +\r\n"}, sending},
		"before a second request":    {script{"C a X {1+}\r\nx {1}\r\n"}, waiting},
		"a literal after a command":  {script{"C a NOOP\r\nb APPEND x {2+}\r\nh"}, "AwaitsClient"},
		"a collected literal":        {inStrict.then("C a APPEND x {2+}\r\nh"), "Answered AwaitsClient Quiet"},
		"a request for a line":       {script{"C a X\r\n", "S +\r\n"}, sending},
		"the requested line":         {script{"C a X\r\n", "S +\r\n", "C line\r\n"}, waiting},
		"a request without command":  {script{"S +\r\n"}, atRest},
		"a request within a line":    {script{"C a X " + overlong, "S +\r\n", "C \r\n"}, waiting},
		"within a response":          {script{"S * 1 FETCH (BODY[] {1}\r\n"}, "Answered"},
		"after an empty literal":     {script{"S * 1 FETCH (BODY[] {0}\r\n"}, "Answered"},
		"a response with a brace":    {script{"S * X }\r\n"}, atRest},
		"a command of the node":      {script{"C a COMPRESS DEFLATE\r\n"}, "Answered Holds OwnCommandDue Quiet"},
		"the same after Stop":        {script{"STOP", "C a COMPRESS DEFLATE\r\n"}, "Answered Holds Quiet"},
		"the node's Apple push":      {script{"PUSH", "C a XAPPLEPUSHSERVICE\r\n"}, "Answered Holds OwnCommandDue Quiet"},
		"its turn has come":          {script{"C a NOOP\r\nb COMPRESS DEFLATE\r\n", "S a OK\r\n"}, "Answered CommandsDue Holds OwnCommandDue Quiet"},
		"another command beside it":  {script{"PUSH", "C a NOOP\r\n"}, waiting},
		"the barrier":                {inStrict.then(inDoubt...).then("C c"), "Answered AwaitsBackend Holds Quiet"},
		"IDLE":                       {inIdle, idling},
		"after IDLE":                 {inIdle.then("C DONE\r\n", "S a OK\r\n"), atRest},
		"a hint":                     {inIdle.then("HINT"), "Answered CommandsDue Idling Quiet"},
		"a hint after the input":     {inIdle.then("END", "HINT"), idling},
		"a hint during a command":    {script{"C b NOOP\r\n"}.then(inIdle...).then("HINT"), "AwaitsBackend Idling"},
		"a refresh without DONE's":   {inRefresh.then("S hint OK\r\n+\r\n"), refreshing},
		"a refresh with DONE's last": {inRefresh.then("S hint OK\r\n+\r\na OK\r\n"), idling},
		"the node's answer to DONE":  {inSuspension.then("C DONE\r\n"), "Answered"},
	} {
		m, _, _ := c.script.run(t)
		if got := stateOf(m); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// TestUnchangedInput has last steps whose input must pass at once, as it is, and without a note.
func TestUnchangedInput(t *testing.T) {
	for name, s := range map[string]script{
		"a bare CR":                      {"C a NOOP\rb\r\n"},
		"IDLE in a long line":            {"C a IDLE " + overlong + "\r\n"},
		"DONE after another line":        inIdle.then("C b NOOP\r\n", "C DONE\r\n"),
		"the refusal of DONE":            inIdle.then("C DONE\r\n", "S a NO\r\n"),
		"a notice during a refresh":      inRefresh.then("S * OK still here\r\n"),
		"an unknown tag in a suspension": inSuspension.then("S z OK\r\n"),
		"no barrier unless strict":       inDoubt.then("C c NOOP\r\n"),
		"no barrier without input":       inStrict.then(inDoubt...).then("C "),
		"strict: pipelined commands":     inStrict.then("C a NOOP\r\nb NOOP\r\n"),
		"strict: APPEND without literal": inStrict.then("C a APPEND x\r\n"),
		"an empty line":                  {"S \n"},
		"an empty tag":                   {"S  OK x\r\n"},
		"no capabilities":                {"S * CAPABILITY\r\n* OK [CAPABILITY] x\r\n"},
		"tagged capabilities":            {"S a CAPABILITY x\r\n"},
		"too many capabilities":          {"S * CAPABILITY " + overlong + "\r\n"},
		"capabilities in a long line":    {"S * OK [CAPABILITY x] " + overlong + "\r\n"},
	} {
		_, got, notes := s.run(t)
		if want := s[len(s)-1][len("C "):]; got != want || notes != nil {
			t.Errorf("%s: got %.80q and the notes %q, want %.80q", name, got, notes, want)
		}
	}
}

// TestChangedInput checks the output of last steps whose input is held, edited or dropped.
func TestChangedInput(t *testing.T) {
	afterLiteral := inStrict.then("C a X {1}\r\n", "S +\r\n", "C x")
	for name, c := range map[string]struct {
		script script
		want   string
	}{
		"one capability":            {script{"S * CAPABILITY x\r\n"}, "* CAPABILITY x COMPRESS=DEFLATE\r\n"},
		"one capability in a code":  {script{"S * OK [CAPABILITY x]\r\n"}, "* OK [CAPABILITY x COMPRESS=DEFLATE]\r\n"},
		"Apple push at both":        {script{"PUSH", "S * CAPABILITY xapplepushservice x\r\n"}, "* CAPABILITY x XAPPLEPUSHSERVICE\r\n"},
		"almost a long line":        {script{"S " + overlong[1:]}, ""},
		"a long line":               {script{"S " + overlong}, overlong[lineTail:]},
		"a long hidden answer":      {inRefresh.then("S hint OK " + overlong + "\r\n"), ""},
		"no DONE in a suspension":   {inSuspension.then("C b NOOP\r\n", "S "), "a BAD expected DONE\r\n"},
		"DONE within a response":    {inSuspension.then("S * X {1}\r\n", "C DONE\r\n", "S x\r\n"), "x\r\na OK IDLE completed\r\n"},
		"a literal after a command": {inStrict.then("C a NOOP\r\n", "C b X {1}\r\n"), ""},
		"IDLE after a command":      {inStrict.then("C a NOOP\r\n", "C b IDLE\r\n"), ""},
		"APPEND within a command":   {afterLiteral.then("C b APPEND y {2+}\r\nhi\r\n"), "b APPEND y {2}\r\n"},
		"text after APPEND's data":  {inStrict.then("C a APPEND x {2+}\r\nhi "), "a APPEND x {2}\r\n"},
		"a refused second literal":  {inStrict.then("C a X {1+}\r\n", "S a NO\r\n", "C x {5}\r\nb NOOP\r\n"), "b NOOP\r\n"},
	} {
		if _, got, _ := c.script.run(t); got != c.want {
			t.Errorf("%s: got %.80q, want %.80q", name, got, c.want)
		}
	}
}

func TestAmbiguousInput(t *testing.T) {
	for name, s := range map[string]script{
		"IDLE with a literal":        {"C a IDLE {1}\r\n"},
		"a long line for DONE":       inIdle.then("C " + overlong),
		"strict: a command for DONE": inStrict.then(inIdle...).then("C b NOOP\r\n"),
		"strict: APPEND for DONE":    inStrict.then(inIdle...).then("C b APPEND x {2+}\r\n"),
		"strict: CR after a literal": inStrict.then("C a X {1}\r\n", "S +\r\n", "C x", "C \rb\r\n"),
	} {
		if _, out, notes := s.run(t); out != "" || !slices.Equal(notes, []string{"ambiguous"}) {
			t.Errorf("%s: got %.80q and the notes %q, want the end of the session", name, out, notes)
		}
	}
}

func TestReadOnlySelectionDoesNotChange(t *testing.T) {
	s := script{"C a SELECT x\r\n", "S a OK [READ-ONLY]\r\n", "C b STORE 1 FLAGS.SILENT ()\r\n", "S b OK\r\n"}
	if _, _, notes := s.run(t); notes != nil {
		t.Errorf("got %q, want no change", notes)
	}
}

func TestMailboxID(t *testing.T) {
	longest := strings.Repeat("x", maxObjectID)
	for code, want := range map[string]string{
		"MAILBOXID " + longest:       longest,
		"MAILBOXID " + longest + "x": "",
		"UIDNEXT 5":                  "",
	} {
		m, _, _ := script{"C a SELECT x\r\n", "S * OK [" + code + "]\r\na OK\r\n"}.run(t)
		if got := m.Selected().ID; got != want {
			t.Errorf("%s: got the ID %q, want %q", code, got, want)
		}
	}
}

func TestResponsesAreNotCopied(t *testing.T) {
	m, _, _ := script{}.run(t)
	in := []byte("* 1 FETCH (BODY[] {2}\r\nhi)\r\n")
	out := make([]byte, 0, len(in))
	if n := testing.AllocsPerRun(10, func() { m.FromBackend(out, in) }); n != 0 {
		t.Errorf("got %v allocations, want none", n)
	}
}

func TestIdleSessionKeepsNoCommands(t *testing.T) {
	m, _, _ := script{"C a NOOP\r\nb NOOP\r\n", "S a OK\r\nb OK\r\n"}.run(t)
	if cap(m.pending) > 0 {
		t.Errorf("the Machine has room for %d commands", cap(m.pending))
	}
}
