package status

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/proxy/health"
)

// send returns a report as another node gets it.
func send(t *testing.T, r Report) (out Report) {
	t.Helper()
	text, err := json.Marshal(r)
	if err == nil {
		err = json.Unmarshal(text, &out)
	}
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestSummaryJoinsNodes(t *testing.T) {
	dead := health.Status{Service: health.IMAP, State: health.Unreachable}
	n1, n2, n3 := newTestNode(t), newTestNode(t), newTestNode(t)
	n1.Backends = []BackendFacts{backend(dead)}
	n2.Backends = []BackendFacts{backend(dead)}
	n3.Backends = []BackendFacts{backend()}
	for i := range 30 {
		n2.Backends[0].Users = append(n2.Backends[0].Users, fmt.Sprint("user", i))
	}
	n1.Time = noon.Add(time.Minute)
	s := Summarize([]Node{
		{Name: "n1", Clients: 1, Report: send(t, n1.after(0))},
		{Name: "n2", Clients: 2, Report: send(t, n2.after(time.Minute))},
		{Name: "n3", Report: send(t, n3.after(0))},
	}, nil, n1.Time)
	if s.Healthy || len(s.Problems) != 1 || s.Clients() != 3 {
		t.Fatalf("%+v", s)
	}
	p := s.Problems[0]
	if !strings.Contains(p.Text, "is unreachable") {
		t.Errorf("the joined problem has the text %q", p.Text)
	}
	if p.UserCount != 32 || len(p.Users) != maxUsers || !slices.Equal(p.Nodes, []string{"n1", "n2"}) || !p.Since.Equal(noon) {
		t.Errorf("%+v", p)
	}
	if b := s.Backends[0]; len(s.Backends) != 1 || b.State != "unreachable" || !b.Faulty() || b.Users != 32 || b.Names != nil {
		t.Errorf("%+v", s.Backends)
	}
}

// TestUnknownIsNotHealthy: all is well only if every node says so.
func TestUnknownIsNotHealthy(t *testing.T) {
	well := Node{Name: "n1"}
	noted := Node{Name: "n2", Report: Report{Problems: []Problem{newProblem(BadCommands, "", "bad")}}}
	if s := Summarize([]Node{well, noted}, nil, noon); !s.Healthy || len(s.Notes) != 1 {
		t.Errorf("with a note: %+v", s)
	}
	later := Node{Name: "n2", Report: Report{Problems: []Problem{{Kind: "new", Severity: "grave", Text: "Something new."}}}}
	for want, s := range map[string]Summary{
		"Node n2 does not answer.": Summarize([]Node{well}, []string{"n2"}, noon),
		"Something new.":           Summarize([]Node{well, later}, nil, noon),
	} {
		if s.Healthy || !strings.Contains(fmt.Sprint(s.Problems), want) {
			t.Errorf("want %q: %+v", want, s.Problems)
		}
	}
}

func TestHistory(t *testing.T) {
	n := newTestNode(t)
	n.Counters.Commands = 1000
	n.Latencies.Notification = durations(5, time.Minute)
	n.after(30 * time.Minute)
	n.Clients = 7
	n.Counters.Commands += 10
	n.Counters.FailedCommands += 2
	n.Counters.Failures++
	n.Latencies.Notification = n.Latencies.Notification.Add(durations(5, time.Millisecond))
	n.after(0)
	n.monitor.Update(&Facts{Time: n.Time.Add(-time.Second)}) // was gathered before the last facts
	report := send(t, n.after(0))

	ahead := Report{History: []Period{{Time: n.Time.Add(time.Minute), Commands: 1}, {Time: n.Time.Add(-time.Hour), Commands: 1}}}
	nodes := []Node{{Report: report}, {Report: report}, {Report: ahead}}
	s := Summarize(nodes, nil, n.Time)
	if want := (Traffic{Commands: 20, Errors: 4, Failures: 2, NotificationP99: 0.001}); s.Recent != want {
		t.Errorf("%+v, want %+v", s.Recent, want)
	}
	minutes := joinHistories(nodes, n.Time, time.Minute, minutesOf)
	first, last := minutes[HistoryLength-31], minutes[HistoryLength-1]
	if first.Commands != 2000 || last.Clients != 14 || last.FailureRate() != 0.1 || minutes[0].FailureRate() != 0 {
		t.Errorf("%+v\n%+v", first, last)
	}
}

func TestTimelineAndRatesAfterTheStart(t *testing.T) {
	n := newTestNode(t)
	n.Started = n.Time
	summarizeAfter := func(d time.Duration) Summary {
		var report Report
		for range d / Interval {
			n.Time = n.Time.Add(Interval)
			n.Counters.Deliveries += 10
			n.Counters.Events += 20
			n.Counters.Notifications += 30
			report = n.after(0)
		}
		return Summarize([]Node{{Report: send(t, report)}, {Report: report}}, nil, n.Time)
	}
	want := Rates{Deliveries: 2, Events: 4, Notifications: 6}
	s := summarizeAfter(Interval)
	if s.Rates != want {
		t.Errorf("at first: got %+v, want %+v", s.Rates, want)
	}
	s = summarizeAfter(2*time.Minute - Interval)
	if line := s.Timeline; line.Step != fineStep || len(line.Periods) != 12 || line.Periods[0].Deliveries != 20 {
		t.Errorf("after two minutes: got %+v, want 12 fine periods with 20 deliveries each", line)
	}
	s = summarizeAfter(fineSpan)
	if line := s.Timeline; line.Step != time.Minute || len(line.Periods) != 13 || s.Rates != want {
		t.Errorf("later: got %d periods of %v and %+v, want 13 minutes and %+v", len(line.Periods), line.Step, s.Rates, want)
	}
}

func TestNotesOfOneClientAreSummed(t *testing.T) {
	report := func(counts ...int) Report {
		n := newTestNode(t)
		for _, times := range counts {
			n.Faults = append(n.Faults, ClientFault{Kind: LoginsRefused, User: "ada", Address: "192.0.2.1", Count: times, Last: n.Time})
		}
		return send(t, n.after(0))
	}
	released := report(7)
	released.Problems[0].Count = 0
	restart := Report{Problems: []Problem{newProblem(RestartNeeded, "", "Restart.")}}
	s := Summarize([]Node{
		{Name: "n1", Report: report(1)}, {Name: "n2", Report: report(2, 2)}, {Name: "n3", Report: released}, {Name: "n4", Report: restart},
	}, nil, noon)
	const want = "A client of ada at 192.0.2.1 has had 5 refused logins."
	if notes := s.ClientNotes(); len(notes) != 1 || notes[0].Text != want || len(notes[0].Nodes) != 3 {
		t.Errorf("got %+v, want %q from three nodes", notes, want)
	}
	if got, want := s.ClientDigest(), "1 note about individual clients: refused logins"; got != want || len(s.NodeNotes()) != 1 {
		t.Errorf("got %q and %+v, want %q and the note about the restart", got, s.NodeNotes(), want)
	}
}

func TestWorstSeverityOfAllNodesCounts(t *testing.T) {
	warning := newProblem(BackendStuck, "a", "It hangs.")
	critical := warning
	critical.Severity = Critical
	s := Summarize([]Node{
		{Name: "n1", Report: Report{Problems: []Problem{warning}}}, {Name: "n2", Report: Report{Problems: []Problem{critical}}},
	}, nil, noon)
	if len(s.Problems) != 1 || s.Problems[0].Severity != Critical {
		t.Errorf("got %+v, want one critical problem", s.Problems)
	}
}

func TestRefusedUsersOfAllNodesCount(t *testing.T) {
	node := func(name, users string, isOutnumbering bool) Node {
		s := &clientstage.Symptom{Protocol: "imap", Stage: clientstage.Login, Extent: clientstage.Many}
		s.Users = strings.Split(users, "")
		s.Outnumbering = isOutnumbering
		return Node{Name: name, Report: send(t, Report{Problems: []Problem{symptomProblem(name, s)}})}
	}
	for _, c := range []struct {
		second Node
		want   Severity
	}{
		{node("n2", "fghij", true), Critical},
		{node("n2", "efghi", true), Warning},
		{node("n2", "fghij", false), Warning},
	} {
		got := Summarize([]Node{node("n1", "abcde", true), c.second}, nil, noon).Problems
		if len(got) != 1 || got[0].Severity != c.want || got[0].Outnumbering {
			t.Errorf("got %+v, want %s", got, c.want)
		}
	}
}

// TestOneCauseOnAllNodesIsOneProblem: the nodes' texts differ in their names and counts.
func TestOneCauseOnAllNodesIsOneProblem(t *testing.T) {
	report := func(name string, users ...string) Node {
		symptom := clientstage.Symptom{Extent: clientstage.Many, Users: users}
		symptom.Protocol, symptom.Stage = "imap", clientstage.Login
		return Node{Name: name, Report: send(t, Report{Problems: []Problem{symptomProblem(name, &symptom)}})}
	}
	n1, n2 := report("n1", "ada", "bob", "cy"), report("n2", "ada", "bob", "dan", "eve")
	for want, nodes := range map[string][]Node{
		"On node n1, IMAP logins fail for 3 users.": {n1, {Name: "n2"}},
		"On nodes n1 and n2, IMAP logins fail.":     {n1, n2},
	} {
		got := Summarize(nodes, nil, noon).Problems
		if len(got) != 1 || got[0].Text != want || got[0].JointText != "" {
			t.Errorf("problems %+v, want only %q", got, want)
		}
	}
}

// TestOnlyOneNodeIsCutOff: nobody should restart a backend that serves the other nodes.
func TestOnlyOneNodeIsCutOff(t *testing.T) {
	report := func(name string, statuses ...health.Status) Node {
		n := newTestNode(t)
		n.Backends = []BackendFacts{backend(statuses...)}
		return Node{Name: name, Report: send(t, n.after(0))}
	}
	dead := health.Status{Service: health.IMAP, State: health.Unreachable}

	p := Summarize([]Node{report("n1"), report("n2", dead), report("n3")}, nil, noon).Problems[0]
	if !strings.HasSuffix(p.Text, "This affects only n2, not n1 and n3.") || !strings.HasPrefix(p.Remedy, "Check the network of n2") {
		t.Errorf("problem %+v, want one that blames n2", p)
	}
	p = Summarize([]Node{report("n1", dead), report("n2", dead)}, nil, noon).Problems[0]
	if !strings.HasPrefix(p.Remedy, "Start the backend") {
		t.Errorf("problem %+v, want one that blames the backend", p)
	}
}

func TestOtherClusterKeyIsTheCause(t *testing.T) {
	n := newTestNode(t)
	n.Cluster.Missing = []string{"n2"}
	n.Cluster.OtherKey = netip.MustParseAddr("192.0.2.12")
	got := n.after(0).Problems
	if len(got) != 1 || !strings.HasPrefix(got[0].Cause, "192.0.2.12 sends gossip") {
		t.Errorf("problems %+v, want one whose cause names the sender", got)
	}
}
