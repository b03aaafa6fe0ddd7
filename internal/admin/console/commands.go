package console

import (
	"cmp"
	"slices"

	"github.com/starling-mail/starling/internal/telemetry/latency"
)

// commandsPage is the content of the page about IMAP commands.
type commandsPage struct {
	Slow     []SlowCommand
	Commands []commandRow
	Lacking  []string // nodes
}

func (v *request) commands() error {
	nodes, lacking, err := v.askNodes()
	if err != nil {
		return err
	}
	return v.show("commands", "Commands", commandsPage{slowest(nodes), commandRows(nodes), lacking})
}

// A commandRow has the durations of one command on all nodes.
type commandRow struct {
	Name          string
	Count, Errors uint64
	ErrorRate     string
	Median, Worst string // upper bounds for half, and for 99 %, of the commands
	times         latency.Snapshot
}

// commandRows adds the durations of all nodes. The most frequent commands come first.
func commandRows(nodes []Node) []commandRow {
	byName := make(map[string]*commandRow)
	for _, n := range nodes {
		for _, c := range n.Commands {
			row := byName[c.Name]
			if row == nil {
				row = &commandRow{Name: c.Name}
				byName[c.Name] = row
			}
			row.times = row.times.Add(c.Times)
			row.Errors += c.Errors
		}
	}
	var rows []commandRow
	for _, row := range byName {
		row.Count = row.times.Count()
		row.ErrorRate = percent(float64(row.Errors) / float64(max(row.Count, 1)))
		row.Median = latency.FormatBound(row.times.Percentile(50))
		row.Worst = latency.FormatBound(row.times.Percentile(99))
		rows = append(rows, *row)
	}
	slices.SortFunc(rows, func(a, b commandRow) int { return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Name, b.Name)) })
	return rows
}

// slowest returns the slow commands of all nodes, the slowest first.
func slowest(nodes []Node) (list []SlowCommand) {
	for _, n := range nodes {
		for _, c := range n.Slow {
			c.Node = n.Name
			list = append(list, c)
		}
	}
	slices.SortFunc(list, func(a, b SlowCommand) int { return cmp.Or(cmp.Compare(b.Took, a.Took), a.Began.Compare(b.Began)) })
	return list[:min(len(list), maxSlow)]
}

// maxSlow is the largest number of slow commands on the page.
const maxSlow = 50
