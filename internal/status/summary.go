package status

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/telemetry/latency"
)

// RecentMinutes is the number of minutes that Summary.Recent covers, with the current one.
const RecentMinutes = 5

// A Node is a node that has answered.
type Node struct {
	Name    string `json:"name"`
	Version string `json:"version"`
	Clients int64  `json:"clients"`
	Report  Report `json:"-"`
}

// A Summary is the status of all nodes.
type Summary struct {
	Healthy  bool      `json:"healthy"`  // Problems is empty
	Problems []Problem `json:"problems"` // the most urgent first
	Notes    []Problem `json:"notes"`
	Nodes    []Node    `json:"nodes"`
	Backends []Backend `json:"backends"`
	Recent   Traffic   `json:"recent"`
	Rates    Rates     `json:"per_second"` // in the last minute
	Timeline Timeline  `json:"-"`
}

// Traffic sums up the last minutes. A latency is the upper bound of a histogram's bucket, and 0
// without measurements.
type Traffic struct {
	Commands        uint64  `json:"commands"`
	Errors          uint64  `json:"errors"`   // got NO or BAD, such as for a wrong password
	Failures        uint64  `json:"failures"` // have failed because of a node or a backend
	BackendP99      Seconds `json:"backend_p99_seconds,omitempty"`
	ClusterP99      Seconds `json:"cluster_p99_seconds,omitempty"`
	NotificationP99 Seconds `json:"notification_p99_seconds,omitempty"`
}

// Seconds is a duration as it appears in JSON.
type Seconds float64

// Duration converts s.
func (s Seconds) Duration() time.Duration {
	return time.Duration(math.Round(float64(s) * float64(time.Second)))
}

// Summarize joins the reports of all nodes. silent are the members that have not answered.
func Summarize(nodes []Node, silent []string, now time.Time) Summary {
	minutes := joinHistories(nodes, now, time.Minute, minutesOf)
	s := Summary{
		Problems: []Problem{},
		Notes:    []Problem{},
		Nodes:    nodes,
		Backends: joinBackends(nodes),
		Recent:   trafficOf(minutes[HistoryLength-RecentMinutes:]),
		Rates:    joinRates(nodes),
		Timeline: timelineOf(nodes, now),
	}
	problems := slices.Concat(joinProblems(nodes), compareDatabases(nodes))
	for _, name := range silent {
		problems = append(problems, newProblem(NodeSilent, name, "Node %s does not answer.", name))
	}
	slices.SortFunc(problems, compareProblems)
	for _, p := range problems {
		if p.Severity == Note {
			s.Notes = append(s.Notes, p)
		} else {
			s.Problems = append(s.Problems, p)
		}
	}
	s.Healthy = len(s.Problems) == 0
	return s
}

// joinProblems lists each problem once, however many nodes report it.
func joinProblems(nodes []Node) []Problem {
	var list []Problem
	position := make(map[string]int) // in list, by joinKey
	for _, node := range nodes {
		for _, p := range node.Report.Problems {
			p.Nodes = []string{node.Name}
			i, known := position[p.joinKey()]
			if known && !slices.Contains(list[i].Nodes, node.Name) {
				list[i].merge(p)
				continue
			}
			position[p.joinKey()] = len(list)
			list = append(list, p)
		}
	}
	for i := range list {
		p := &list[i]
		if p.JointText != "" && len(p.Nodes) > 1 {
			p.Text = strings.Replace(p.JointText, "NODES", display.Enumerate(p.Nodes), 1)
		}
		p.JointText = ""
		if p.Outnumbering && p.UserCount >= clientstage.MinRefusedUsers {
			p.Severity = Critical
			p.Impact = "Most users who try are refused."
		}
		p.Outnumbering = false
		p.blameNodes(nodes)
	}
	return list
}

// blameNodes corrects the problem of an unreachable backend that works for the other nodes.
func (p *Problem) blameNodes(nodes []Node) {
	if p.Kind != BackendUnreachable {
		return
	}
	works := func(b Backend) bool { return b.Name == p.Subject && b.State == BackendOK }
	var others []string
	for _, node := range nodes {
		if slices.ContainsFunc(node.Report.Backends, works) && !slices.Contains(p.Nodes, node.Name) {
			others = append(others, node.Name)
		}
	}
	if len(others) == 0 {
		return
	}
	affected := display.Enumerate(p.Nodes)
	p.Text += fmt.Sprintf(" This affects only %s, not %s.", affected, display.Enumerate(others))
	c := classOf(p.Kind)
	if p.Impact == c.impact {
		p.Impact = "Its users cannot log in or read mail through " + affected + "."
	}
	if p.Remedy == c.remedy {
		p.Remedy = "Check the network of " + affected + ", and the firewall in front of the backend."
	}
}

// joinKey is equal for the reports of one problem by several nodes.
func (p Problem) joinKey() string {
	text := cmp.Or(p.JointText, p.Text)
	switch {
	case p.namesClient(): // the texts differ in their counts
		return string(p.Kind) + " " + p.Subject
	case p.Severity == Note:
		return "note " + text
	}
	return text
}

func joinBackends(nodes []Node) []Backend {
	byName := make(map[string]Backend)
	for _, node := range nodes {
		for _, b := range node.Report.Backends {
			other := byName[b.Name]
			b.worsen(other.State, other.Affected)
			b.Hanging = b.Hanging || other.Hanging
			b.Users += other.Users
			b.Names = slices.Concat(b.Names, other.Names)
			b.Response = max(b.Response, other.Response)
			if len(b.Services) == 0 {
				b.Services = other.Services
			}
			byName[b.Name] = b
		}
	}
	list := []Backend{}
	for _, b := range byName {
		distinct := slices.Compact(slices.Sorted(slices.Values(b.Names)))
		b.Users -= len(b.Names) - len(distinct)
		b.Names = nil
		list = append(list, b)
	}
	return worstBackends(list)
}

func trafficOf(minutes []Period) Traffic {
	var sum Period
	for _, m := range minutes {
		sum.addTraffic(m)
	}
	return Traffic{
		Commands:        sum.Commands,
		Errors:          sum.Errors,
		Failures:        sum.Failures,
		BackendP99:      Seconds(P99(sum.Backend).Seconds()),
		ClusterP99:      Seconds(P99(sum.Cluster).Seconds()),
		NotificationP99: Seconds(P99(sum.Notification).Seconds()),
	}
}

// P99 returns the bound of 99 % of the durations; see latency.Snapshot.Percentile.
func P99(s latency.Snapshot) time.Duration { return s.Percentile(99) }

// Clients returns the number of IMAP clients on all nodes.
func (s Summary) Clients() (n int64) {
	for _, node := range s.Nodes {
		n += node.Clients
	}
	return n
}
