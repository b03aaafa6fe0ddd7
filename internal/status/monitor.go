package status

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/frontend/clientstage"
)

// Interval is how often a node should pass Facts to its Monitor.
const Interval = 10 * time.Second

// maxProblems limits the problems in a report. The most urgent ones stay.
const maxProblems = 200

// A Report is the status of one node. Nodes send it to each other as JSON.
type Report struct {
	Problems []Problem `json:"problems,omitempty"` // with notes
	Backends []Backend `json:"backends,omitempty"`
	History  []Period  `json:"history,omitempty"` // by the minute

	FineHistory []Period `json:"fine_history,omitempty"` // by fineStep, only for fineSpan after the start
	Rates       Rates    `json:"rates,omitzero"`

	Databases map[string]string   `json:"databases,omitempty"` // see StoreFacts.Identities
	Stages    []clientstage.Count `json:"-"`                   // for the node's metrics

}

// A Monitor remembers the recent Facts of one node. The zero value is ready for use, from any number
// of goroutines.
type Monitor struct {
	mu        sync.Mutex
	samples   []sample // of the last clientstage.OutageLife, oldest first
	since     map[problemKey]time.Time
	history   history
	fine      history
	databases knownDatabases
	causes    recentCauses
	flaps     flapGuard
	outages   lastingOutages
	explained explainedOutages
}

// A sample has the counters at one moment.
type sample struct {
	time time.Time
	Counters
	storeFailed bool // the store had a known problem since the sample before
}

// A problemKey identifies a problem over time, while the numbers in its text change.
type problemKey struct {
	kind    Kind
	subject string
}

// Update records the facts, and returns the node's status.
func (m *Monitor) Update(f *Facts) Report {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.addSample(f)
	m.history.record(f, time.Minute)
	if f.Time.Sub(f.Started) < fineSpan {
		m.fine.record(f, fineStep)
	} else {
		m.fine = history{}
	}
	problems := check(f, m.samples)
	problems = m.causes.addSymptoms(f, problems)
	problems = m.flaps.hold(problems, f.Time)
	problems = m.outages.hold(f, problems)
	problems = m.explained.addSlowOutages(f, m.causes, problems)
	m.date(problems, f.Time)
	escalateShortages(f, problems)
	slices.SortFunc(problems, compareProblems)
	return Report{
		Problems:    problems[:min(len(problems), maxProblems)],
		Backends:    describeBackends(f.Backends),
		History:     slices.Clone(m.history.periods),
		FineHistory: slices.Clone(m.fine.periods),
		Rates:       ratesOf(m.samples),
		Databases:   m.databases.update(f),
		Stages:      f.Stages,
	}
}

// addSample makes the counters of f the last sample. The samples before it are at least a second
// apart, however often somebody asks.
func (m *Monitor) addSample(f *Facts) {
	if len(m.samples) == 0 {
		m.samples = []sample{{time: cmp.Or(f.Started, f.Time)}} // the counters began at zero
	}
	next := sample{time: f.Time, Counters: f.Counters}
	next.storeFailed = len(f.Store.Errors) > 0 || f.Store.Trouble != "" || len(f.Store.NoStandby) > 0
	last := len(m.samples) - 1
	if last > 0 && m.samples[last].time.Sub(m.samples[last-1].time) < time.Second {
		next.storeFailed = next.storeFailed || m.samples[last].storeFailed
		m.samples = m.samples[:last]
	}
	m.samples = append(m.samples, next)
	for f.Time.Sub(m.samples[1].time) >= clientstage.OutageLife {
		m.samples = m.samples[1:]
	}
}

// sampleAt returns the last sample up to a time, or else the first one.
func sampleAt(samples []sample, at time.Time) sample {
	found := samples[0]
	for _, s := range samples {
		if s.time.After(at) {
			break
		}
		found = s
	}
	return found
}

// date sets since when each problem exists, and makes notes of those within their grace period.
func (m *Monitor) date(problems []Problem, now time.Time) {
	since := make(map[problemKey]time.Time)
	for i := range problems {
		p := &problems[i]
		key := problemKey{p.Kind, p.Subject}
		first, known := m.since[key]
		if !known {
			first = now
		}
		since[key] = first
		p.Since = first.Truncate(time.Second)
		if grace := classOf(p.Kind).grace; grace > 0 && now.Sub(first) < grace {
			p.Severity = Note
		}
	}
	m.since = since
}
