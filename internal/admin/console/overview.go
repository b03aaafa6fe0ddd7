package console

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/internal/telemetry/latency"
)

// overviewPage is the content of the first page.
type overviewPage struct {
	Status   status.Summary
	Figures  []figure
	Backends []backendRow
	Activity *status.Activity // nil without Options.Activity
	Nodes    []Node
	Silent   []string // names of the members that do not answer
	Lacking  []string // these, and the missing nodes
	Edges    [][]edge // the links between all pairs of nodes
	Users    int64    // local ones; negative: the store does not tell
}

// Hanging returns the names of the backends that hang. A short hang is no problem of the status yet.
func (p overviewPage) Hanging() (names []string) {
	for _, b := range p.Status.Backends {
		if b.Hanging {
			names = append(names, b.Name)
		}
	}
	return names
}

// Summarize returns the status of all nodes. unanswered are the names of further nodes that did not
// answer.
func Summarize(nodes []Node, unanswered []string) status.Summary {
	list := make([]status.Node, len(nodes))
	for i, n := range nodes {
		list[i] = status.Node{Name: n.Name, Version: n.Version, Clients: n.Clients, Report: n.Status}
	}
	return status.Summarize(list, unanswered, time.Now())
}

func (v *request) overview() error {
	nodes, unanswered, err := v.o.Nodes(v.r.Context())
	if err != nil {
		return err
	}
	page := overviewPage{
		Status:  Summarize(nodes, unanswered),
		Nodes:   nodes,
		Silent:  unanswered,
		Lacking: v.withMissing(unanswered),
		Edges:   edges(nodes),
	}
	page.Activity = v.activity(nodes)
	page.Backends = backendRows(page.Status.Backends)
	page.Figures = figures(page.Status, nodes)
	page.Users, err = v.userCount.get(v.r.Context(), v.o.Admin)
	if err != nil {
		page.Users = -1 // the page must still show the store's problem
	}
	return v.show("overview", "Overview", page)
}

// A figure is a current value with its chart.
type figure struct {
	Value, Name, Hint string
	Link              string // may be empty
	Chart             chart
}

// figures returns the figures that matter for the configuration of the nodes.
func figures(s status.Summary, nodes []Node) []figure {
	var waiting int64
	for _, n := range nodes {
		waiting += n.Waiting
	}
	line := s.Timeline
	recent := status.Period{Commands: s.Recent.Commands, Failures: s.Recent.Failures}
	list := []figure{{
		Value: number(s.Clients()),
		Name:  "connected " + display.Noun(s.Clients(), "client"),
		Hint:  number(waiting) + " in IDLE",
		Link:  "/connections",
		Chart: newChart(line, func(p status.Period) (float64, string) { return float64(p.Clients), number(p.Clients) }),
	}, {
		Value: rate(s.Rates.Deliveries),
		Name:  "deliveries/s",
		Hint:  "by LMTP",
		Chart: rateChart(line, func(p status.Period) uint64 { return p.Deliveries }),
	}, {
		Value: rate(s.Rates.Events),
		Name:  "events/s",
		Hint:  "changes published",
		Chart: rateChart(line, func(p status.Period) uint64 { return p.Events }),
	}, {
		Value: rate(s.Rates.Notifications),
		Name:  "notifications/s",
		Hint:  "to waiting clients",
		Chart: rateChart(line, func(p status.Period) uint64 { return p.Notification.Count() }),
	}, {
		Value: latency.FormatBound(s.Recent.NotificationP99.Duration()),
		Name:  "notification latency",
		Hint:  "p99, node to client",
		Chart: latencyChart(line, func(p status.Period) latency.Snapshot { return p.Notification }),
	}}
	if len(s.Backends) > 0 {
		list = append(list, figure{
			Value: latency.FormatBound(s.Recent.BackendP99.Duration()),
			Name:  "backend latency",
			Hint:  "p99, first byte",
			Link:  "/servers",
			Chart: latencyChart(line, func(p status.Period) latency.Snapshot { return p.Backend }),
		})
	}
	return append(list, figure{
		Value: percent(recent.FailureRate()),
		Name:  "failed IMAP commands",
		Hint:  fmt.Sprintf("%s of %s commands", number(recent.Failures), number(recent.Commands)),
		Link:  "/commands",
		Chart: newChart(line, func(p status.Period) (float64, string) { return p.FailureRate(), percent(p.FailureRate()) }),
	})
}

// rate formats a count per second. Small ones keep their decimals.
func rate(perSecond float64) string {
	switch {
	case perSecond == 0:
		return "0"
	case perSecond < 0.1:
		return fmt.Sprintf("%.2f", perSecond)
	case perSecond < 100:
		return fmt.Sprintf("%.1f", perSecond)
	}
	return number(int64(math.Round(perSecond)))
}

func percent(share float64) string { return fmt.Sprintf("%.1f %%", 100*share) }

// problemPages has the page with the details for the kinds of problems that have one.
var problemPages = map[status.Kind]string{
	status.BackendUnreachable: "/servers",
	status.BackendFailing:     "/servers",
	status.UpstreamUnused:     "/servers",
	status.QuorumLost:         "/servers",
	status.EventsLate:         "/events",
	status.DeadLetters:        "/events",
}

func problemPage(p status.Problem) string { return problemPages[p.Kind] }

// manualURL is where the manual is published. Problems name their pages relative to it.
const manualURL = "https://github.com/starling-mail/starling/blob/main/"

func manualPage(p status.Problem) string { return manualURL + p.Docs }

// IsSilent reports whether a node in Lacking is a member.
func (p overviewPage) IsSilent(node string) bool { return slices.Contains(p.Silent, node) }

// HasProblems reports whether a node has reported any problem.
func (p overviewPage) HasProblems(node string) bool {
	return slices.ContainsFunc(p.Status.Problems, func(problem status.Problem) bool { return slices.Contains(problem.Nodes, node) })
}
