package console

import (
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/internal/telemetry/latency"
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
	Status       status.Report `json:"status"`
}

// askNodes returns the nodes that answer, and the names of all others.
func (v *request) askNodes() (nodes []Node, lacking []string, err error) {
	nodes, unanswered, err := v.o.Nodes(v.r.Context())
	return nodes, v.withMissing(unanswered), err
}

// withMissing adds the missing nodes to the names of those that did not answer.
func (v *request) withMissing(unanswered []string) []string {
	if v.o.Missing == nil {
		return unanswered
	}
	all := slices.Concat(unanswered, v.o.Missing())
	slices.Sort(all)
	return slices.Compact(all)
}

// A Peer is another node, as one node sees it.
type Peer struct {
	Name      string        `json:"name"`
	Connected bool          `json:"connected"`      // the streams in both directions are open
	RoundTrip time.Duration `json:"round_trip"`     // of the last heartbeat on the stream to the peer; 0: none yet
	Queued    int           `json:"queued"`         // events that wait to be sent
	Sent      uint64        `json:"sent,omitempty"` // events since the node's start
}

// A Command has the durations of one IMAP command since the start of the node.
type Command struct {
	Name  string           `json:"name"`
	Times latency.Snapshot `json:"times"`
	// Errors counts those that got NO or BAD.
	Errors uint64 `json:"errors,omitempty"`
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
	// Warning is how long before the end the warnings begin.
	Warning time.Duration `json:"warning"`
}

// An edge says how soon one node tells another of a change.
type edge struct {
	Self, Known, Connected bool
	Delay                  time.Duration // half of the round trip
	Sent                   uint64
	Queued                 int
}

// edges returns a row for each node, with an edge to each node. A cluster without streams has none.
func edges(nodes []Node) [][]edge {
	if !slices.ContainsFunc(nodes, func(n Node) bool { return len(n.Peers) > 0 }) {
		return nil
	}
	rows := make([][]edge, len(nodes))
	for i, from := range nodes {
		rows[i] = make([]edge, len(nodes))
		for j, to := range nodes {
			e := &rows[i][j]
			e.Self = i == j
			if e.Self {
				continue
			}
			for _, p := range from.Peers {
				if p.Name == to.Name {
					*e = edge{Known: p.RoundTrip > 0, Connected: p.Connected, Delay: p.RoundTrip / 2, Sent: p.Sent, Queued: p.Queued}
				}
			}
		}
	}
	return rows
}
