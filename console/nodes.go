package console

import (
	"cmp"
	"slices"
	"time"

	"github.com/starling-mail/starling/latency"
)

// A Node describes one node. The nodes of a cluster send it to each other as JSON.
type Node struct {
	Name    string `json:"name"`
	Version string `json:"version"`
	State   string `json:"state,omitempty"`   // why clients should not be sent to this node; empty: it is ready
	Trouble string `json:"trouble,omitempty"` // a problem of the store, such as a full disk; clients can still read their mail
	Clients int64  `json:"clients"`           // IMAP connections with a login
	Waiting int64  `json:"waiting"`           // those of them that wait for mail (IDLE)

	Peers        []Peer        `json:"peers,omitempty"` // the other nodes, as this node sees them
	Commands     []Command     `json:"commands,omitempty"`
	Slow         []SlowCommand `json:"slow,omitempty"`
	Certificates []Certificate `json:"certificates,omitempty"`
}

// A Peer is another node, as one node sees it.
type Peer struct {
	Name      string        `json:"name"`
	Connected bool          `json:"connected"`  // the streams in both directions are open
	RoundTrip time.Duration `json:"round_trip"` // of the last heartbeat on the stream to the peer; 0: none yet
	Queued    int           `json:"queued"`     // events that wait to be sent
}

// A Command has the durations of one IMAP command since the start of the node.
type Command struct {
	Name  string           `json:"name"`
	Times latency.Snapshot `json:"times"`
}

// A SlowCommand is an IMAP command that took long.
type SlowCommand struct {
	Name    string        `json:"name"`
	User    string        `json:"user"`
	Mailbox string        `json:"mailbox,omitempty"`
	Began   time.Time     `json:"began"`
	Took    time.Duration `json:"took"`
	Node    string        `json:"-"`
}

// A Certificate is a TLS certificate of the server.
type Certificate struct {
	File  string    `json:"file"`
	Until time.Time `json:"until"` // the end of its validity
	// Warning is how long before the end the warnings begin. Older nodes do not tell it.
	Warning time.Duration `json:"warning"`
}

// An edge says how soon one node tells another of a change.
type edge struct {
	Self, Known, Connected bool
	Delay                  time.Duration // half of the round trip
}

// edges returns a row for each node, with an edge to each node.
func edges(nodes []Node) [][]edge {
	rows := make([][]edge, len(nodes))
	for i, from := range nodes {
		rows[i] = make([]edge, len(nodes))
		for j, to := range nodes {
			e := &rows[i][j]
			if e.Self = i == j; e.Self {
				continue
			}
			for _, p := range from.Peers {
				if p.Name == to.Name {
					e.Known, e.Connected, e.Delay = p.RoundTrip > 0, p.Connected, p.RoundTrip/2
				}
			}
		}
	}
	return rows
}

// A commandRow has the durations of one command on all nodes.
type commandRow struct {
	Name          string
	Count         uint64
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
			for i, count := range c.Times.Counts {
				row.times.Counts[i] += count
			}
		}
	}
	var rows []commandRow
	for _, row := range byName {
		row.Count, row.Median, row.Worst = row.times.Count(), within(row.times, 50), within(row.times, 99)
		rows = append(rows, *row)
	}
	slices.SortFunc(rows, func(a, b commandRow) int { return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Name, b.Name)) })
	return rows
}

// within returns the bound within which a percentage of all durations lies.
func within(s latency.Snapshot, percent uint64) string {
	need, text, last := (s.Count()*percent+99)/100, "", time.Duration(0)
	s.Cumulative(func(bound time.Duration, count uint64) {
		if last = bound; text == "" && count >= need {
			text = duration(bound)
		}
	})
	return cmp.Or(text, "over "+duration(last))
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
