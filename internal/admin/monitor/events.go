package monitor

import (
	"time"

	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/mailstore"
)

// A Group is the state of a durable group in one database.
type Group struct {
	Shard string // the database, if there are several
	mailstore.Group
}

// collectGroups emits the state of the groups in the store. Every node reports the same state.
func collectGroups(e emitter, groups []Group) {
	for _, g := range groups {
		labels := []string{"group", g.Name, "shard", g.Shard}
		lag := 0.0
		if !g.Since.IsZero() {
			lag = max(0, time.Since(g.Since).Seconds())
		}
		e.gauge("events_behind",
			"Events that the group has not handled yet; the same on each node, except for the shard upstream.",
			float64(g.Behind), labels...)
		e.gauge("events_lag_seconds", "Age of the oldest event that the group has not handled yet.", lag, labels...)
		e.gauge("events_dead_letters",
			"Events that the group could not handle, and that wait for an operator.",
			float64(g.Dead), labels...)
		e.boolean("events_paused", "1 while the group is paused.", g.Paused, labels...)
	}
}

// collectDurable emits the counts of the events that this node has handled for the groups.
func collectDurable(e emitter, groups []durable.Stats) {
	for _, g := range groups {
		labels := []string{"group", g.Group, "shard", g.Source}
		e.boolean("events_holding", "1 while this node handles the events of the group.", g.Holding, labels...)
		e.gauge("events_queued", "Events that this node has read but not handled yet.", float64(g.Queued), labels...)
		e.counter("events_handled_total", "Events handled by this node.", g.Handled, labels...)
		e.counter("events_failures_total",
			"Failed attempts of this node to handle events. The node tries each event several times.",
			g.Failures, labels...)
		e.counter("events_given_up_total", "Events that this node has turned into dead letters.", g.Dead, labels...)
	}
}
