package probe

import (
	"encoding/json"
	"math"
	"slices"
	"time"
)

// A Kind is a kind of change.
type Kind int

const (
	Append  Kind = iota // a new message; reported by EXISTS
	Flag                // \Flagged is set; reported by FETCH
	Expunge             // the message is expunged; reported by EXPUNGE
)

var kindNames = [...]string{Append: "append", Flag: "flag", Expunge: "expunge"}

// String returns "append", "flag" or "expunge".
func (k Kind) String() string { return kindNames[k] }

// MarshalText implements encoding.TextMarshaler.
func (k Kind) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// An Outcome tells whether a change was reported in time.
type Outcome int

const (
	Told    Outcome = iota // reported in time
	Late                   // reported, but later than Options.MaxLatency
	Missing                // not reported within Options.Wait
)

// A Sample is one change on one node as reported by another.
type Sample struct {
	From, To string // names of nodes
	Kind     Kind
	Outcome  Outcome
	// Latency is the time from sending the command to the node From until the node To reported its
	// effect; for Missing, the time waited.
	Latency time.Duration
	At      time.Time // when the command was sent
}

// Figures summarise one kind of change from one node to another.
type Figures struct {
	From, To            string
	Kind                Kind
	Told, Late, Missing int           // counts; Late changes are not in Told
	Min, P50, P99, Max  time.Duration // of reported changes, including Late ones; percentiles of the latest 10,000
}

// MarshalJSON implements json.Marshaler; times are in milliseconds.
func (f Figures) MarshalJSON() ([]byte, error) {
	ms := func(d time.Duration) float64 { return math.Round(d.Seconds()*1e6) / 1e3 }
	return json.Marshal(struct {
		From    string  `json:"from"`
		To      string  `json:"to"`
		Kind    Kind    `json:"kind"`
		Told    int     `json:"told"`
		Late    int     `json:"late"`
		Missing int     `json:"missing"`
		Min     float64 `json:"min_ms"`
		P50     float64 `json:"p50_ms"`
		P99     float64 `json:"p99_ms"`
		Max     float64 `json:"max_ms"`
	}{f.From, f.To, f.Kind, f.Told, f.Late, f.Missing, ms(f.Min), ms(f.P50), ms(f.P99), ms(f.Max)})
}

// A Report is the result of a probe. Its figures are ordered by the first measurement of each pair
// of nodes and kind of change.
type Report struct {
	Rounds  int       `json:"rounds"` // completed rounds
	Failed  int       `json:"failed"` // failed rounds
	Figures []Figures `json:"figures"`
	Faults  []Fault   `json:"faults"` // reasons of failures, in the order of their first occurrence
}

// A Fault is a reason why rounds failed.
type Fault struct {
	Error string    `json:"error"` // with the name of the node
	Count int       `json:"count"`
	First time.Time `json:"first"`
	Last  time.Time `json:"last"`
}

// InTime reports whether no round failed and all changes were reported in time.
func (r Report) InTime() bool {
	return r.Failed == 0 && !slices.ContainsFunc(r.Figures, func(f Figures) bool { return f.Late+f.Missing > 0 })
}

// keep is the number of latencies remembered for percentiles.
const keep = 10_000

// A series collects the samples of one kind of change from one node to another.
type series struct {
	Figures
	latest []time.Duration // a ring once it has keep elements
	oldest int             // the index in latest that the next sample replaces
}

func (s *series) add(x Sample) {
	switch x.Outcome {
	case Missing:
		s.Missing++
		return
	case Late:
		s.Late++
	case Told:
		s.Told++
	}
	if len(s.latest) == 0 || x.Latency < s.Min {
		s.Min = x.Latency
	}
	s.Max = max(s.Max, x.Latency)
	if len(s.latest) < keep {
		s.latest = append(s.latest, x.Latency)
		return
	}
	s.latest[s.oldest] = x.Latency
	s.oldest = (s.oldest + 1) % keep
}

// figures returns the figures with their percentiles (nearest rank).
func (s *series) figures() Figures {
	f := s.Figures
	if sorted := slices.Sorted(slices.Values(s.latest)); len(sorted) > 0 {
		f.P50, f.P99 = rank(sorted, 50), rank(sorted, 99)
	}
	return f
}

func rank(sorted []time.Duration, percent int) time.Duration {
	return sorted[(len(sorted)*percent+99)/100-1]
}

// A collection has a series for each pair of nodes and kind of change.
type collection struct{ list []*series }

func (c *collection) add(x Sample) {
	i := slices.IndexFunc(c.list, func(s *series) bool { return s.From == x.From && s.To == x.To && s.Kind == x.Kind })
	if i < 0 {
		i = len(c.list)
		c.list = append(c.list, &series{From: x.From, To: x.To, Kind: x.Kind})
	}
	c.list[i].add(x)
}

func (c *collection) figures() []Figures {
	list := []Figures{} // not null in JSON
	for _, s := range c.list {
		list = append(list, s.figures())
	}
	return list
}

// maxFaults is the length of the list of faults. If there are more different faults, the last
// element counts all others.
const maxFaults = 50

// faults are the distinct faults of a probe.
type faults struct{ list []Fault }

func (f *faults) add(text string, at time.Time) {
	i := slices.IndexFunc(f.list, func(x Fault) bool { return x.Error == text })
	if i < 0 && len(f.list) < maxFaults {
		f.list, i = append(f.list, Fault{Error: text, First: at}), len(f.list)
	} else if i < 0 {
		i = maxFaults - 1
		f.list[i].Error = "others"
	}
	f.list[i].Count++
	f.list[i].Last = at
}
