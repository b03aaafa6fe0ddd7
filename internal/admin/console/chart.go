package console

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/internal/telemetry/latency"
)

// chartHeight is the height of a chart's viewBox.
const chartHeight = 100

// A chart has a column for each period of a timeline whose value is not 0.
type chart struct {
	Width   int    // of the viewBox: one unit for each period
	Span    string // the time that it covers, to follow "the last"
	Start   string // the label at the left end of the time axis
	Columns []column
	Peak    string // the highest value; empty if there is no column
}

type column struct {
	X, Y, Height int
	Label        string
}

// newChart returns the chart of a value. The function also returns the value as text.
func newChart(line status.Timeline, valueOf func(status.Period) (float64, string)) chart {
	span := time.Duration(len(line.Periods)) * line.Step
	c := chart{
		Width: len(line.Periods),
		Span:  strings.TrimPrefix(status.Span(span), "1 "),
		Start: fmt.Sprintf("%d min ago", int(span.Minutes())),
	}
	peak := 0.0
	for _, p := range line.Periods {
		value, text := valueOf(p)
		if value > peak {
			peak = value
			c.Peak = text
		}
	}
	for i, p := range line.Periods {
		value, text := valueOf(p)
		if value == 0 {
			continue
		}
		const minHeight = 4 // so that each value stays visible
		height := max(int(math.Round(value/peak*chartHeight)), minHeight)
		label := p.Time.Format(time.TimeOnly) + " UTC: " + text
		c.Columns = append(c.Columns, column{X: i, Y: chartHeight - height, Height: height, Label: label})
	}
	return c
}

// rateChart returns the chart of a count, as a rate per second.
func rateChart(line status.Timeline, of func(status.Period) uint64) chart {
	return newChart(line, func(p status.Period) (float64, string) {
		perSecond := float64(of(p)) / line.Covered(p).Seconds()
		return perSecond, rate(perSecond) + "/s"
	})
}

// latencyChart returns the chart of a p99 latency. Its scale is logarithmic, like the buckets.
func latencyChart(line status.Timeline, of func(status.Period) latency.Snapshot) chart {
	const floor = 50 * time.Microsecond // below the smallest bound
	return newChart(line, func(p status.Period) (float64, string) {
		bound := status.P99(of(p))
		if bound == 0 {
			return 0, ""
		}
		return math.Log(float64(bound) / float64(floor)), latency.FormatBound(bound)
	})
}
