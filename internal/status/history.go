package status

import (
	"slices"
	"time"
)

// HistoryLength is the number of periods in a history.
const HistoryLength = 60

// Each node has a history by the minute. A node that has just started also has a fine one, since a few
// minutes make no chart.
const (
	fineStep = Interval
	fineSpan = HistoryLength * fineStep
)

// A Period has the traffic of one step of a history.
type Period struct {
	Time     time.Time `json:"time"`    // its beginning
	Clients  int64     `json:"clients"` // at its end
	Commands uint64    `json:"commands"`
	Errors   uint64    `json:"errors"` // commands that got NO or BAD
	Work
	Latencies
}

// Work has counts besides those of commands.
type Work struct {
	Failures   uint64 `json:"failures,omitempty"`   // commands that have failed because of a node or a backend
	Deliveries uint64 `json:"deliveries,omitempty"` // recipients of LMTP
	Events     uint64 `json:"events,omitempty"`     // that nodes have published
}

func (w Work) plus(other Work) Work {
	return Work{Failures: w.Failures + other.Failures, Deliveries: w.Deliveries + other.Deliveries, Events: w.Events + other.Events}
}

func (w Work) since(earlier Work) Work {
	return Work{
		Failures:   growth(earlier.Failures, w.Failures),
		Deliveries: growth(earlier.Deliveries, w.Deliveries),
		Events:     growth(earlier.Events, w.Events),
	}
}

// FailureRate returns the share of commands that have failed because of a node or a backend, from 0 to 1.
func (p Period) FailureRate() float64 {
	if p.Commands == 0 {
		return 0
	}
	return min(float64(p.Failures)/float64(p.Commands), 1)
}

// addTraffic adds the counts and latencies of other.
func (p *Period) addTraffic(other Period) {
	p.Commands += other.Commands
	p.Errors += other.Errors
	p.Work = p.plus(other.Work)
	p.Latencies = p.add(other.Latencies)
}

// A history has the recent traffic of one node. It is lost at a restart.
type history struct {
	periods []Period // oldest first

	// The totals that periods include.
	recorded  time.Time
	counters  Counters
	latencies Latencies
}

// record adds the traffic since the last call. step is the same in each call.
func (h *history) record(f *Facts, step time.Duration) {
	if f.Time.Before(h.recorded) {
		return // facts that were gathered later have overtaken these
	}
	start := f.Time.Truncate(step).UTC()
	h.periods = slices.DeleteFunc(h.periods, func(p Period) bool { return !inHistory(p.Time, start, step) })
	if len(h.periods) == 0 || h.periods[len(h.periods)-1].Time.Before(start) {
		h.periods = append(h.periods, Period{Time: start})
	}
	current := &h.periods[len(h.periods)-1]
	current.Clients = f.Clients
	current.addTraffic(Period{
		Commands:  growth(h.counters.Commands, f.Counters.Commands),
		Errors:    growth(h.counters.FailedCommands, f.Counters.FailedCommands),
		Work:      f.Counters.since(h.counters.Work),
		Latencies: f.Latencies.sub(h.latencies),
	})
	h.recorded = f.Time
	h.counters = f.Counters
	h.latencies = f.Latencies
}

// inHistory reports whether a period belongs to the history that ends with the period last.
func inHistory(period, last time.Time, step time.Duration) bool {
	return !period.After(last) && last.Sub(period) < HistoryLength*step
}

// joinHistories returns the sums of all nodes for each period of a history, oldest first.
func joinHistories(nodes []Node, now time.Time, step time.Duration, of func(Report) []Period) []Period {
	last := now.Truncate(step).UTC()
	first := last.Add(-(HistoryLength - 1) * step)
	sums := make([]Period, HistoryLength)
	for i := range sums {
		sums[i].Time = first.Add(time.Duration(i) * step)
	}
	for _, node := range nodes {
		for _, p := range of(node.Report) {
			if !inHistory(p.Time, last, step) {
				continue
			}
			sum := &sums[p.Time.Sub(first)/step]
			sum.Clients += p.Clients
			sum.addTraffic(p)
		}
	}
	return sums
}

// A Timeline is the history that charts show.
type Timeline struct {
	Step    time.Duration
	Periods []Period  // oldest first
	End     time.Time // within the last period
}

// Covered returns how much of a period has passed. It returns at least half a step, so that a burst
// at the beginning of the last period gives no extreme rate.
func (t Timeline) Covered(p Period) time.Duration {
	return min(max(t.End.Sub(p.Time), t.Step/2), t.Step)
}

// timelineOf returns the time since the first node has started, up to an hour. Its steps are fine if all
// nodes have a fine history.
func timelineOf(nodes []Node, now time.Time) Timeline {
	const minPeriods = 6
	step := fineStep
	of := fineHistoryOf
	if slices.ContainsFunc(nodes, func(n Node) bool { return len(n.Report.FineHistory) == 0 }) {
		step = time.Minute
		of = minutesOf
	}
	shown := minPeriods
	for _, node := range nodes {
		if own := of(node.Report); len(own) > 0 {
			shown = max(shown, int(now.Sub(own[0].Time)/step)+1)
		}
	}
	periods := joinHistories(nodes, now, step, of)
	return Timeline{Step: step, Periods: periods[max(HistoryLength-shown, 0):], End: now}
}

func minutesOf(r Report) []Period     { return r.History }
func fineHistoryOf(r Report) []Period { return r.FineHistory }

// rateWindow is the time over which Rates are averaged.
const rateWindow = time.Minute

// Rates are counts a second.
type Rates struct {
	Deliveries    float64 `json:"deliveries"`
	Events        float64 `json:"events"`
	Notifications float64 `json:"notifications"`
}

// ratesOf returns the rates up to the last sample.
func ratesOf(samples []sample) Rates {
	last := samples[len(samples)-1]
	first := sampleAt(samples, last.time.Add(-rateWindow))
	seconds := last.time.Sub(first.time).Seconds()
	if seconds < 1 {
		return Rates{}
	}
	work := last.since(first.Work)
	return Rates{
		Deliveries:    float64(work.Deliveries) / seconds,
		Events:        float64(work.Events) / seconds,
		Notifications: float64(growth(first.Notifications, last.Notifications)) / seconds,
	}
}

func joinRates(nodes []Node) (sum Rates) {
	for _, node := range nodes {
		sum.Deliveries += node.Report.Rates.Deliveries
		sum.Events += node.Report.Rates.Events
		sum.Notifications += node.Report.Rates.Notifications
	}
	return sum
}
