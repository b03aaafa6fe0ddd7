package monitor

import (
	"strings"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/tracker"
	"github.com/starling-mail/starling/mailbox"
)

func collectBus(e emitter, s eventbus.Stats) {
	e.counter("bus_published_total", "Events published by this node: changes committed here.", s.Published)
	e.counter("bus_received_total", "Events from other nodes or from the feed.", s.Received)
	e.counter("bus_delivered_total", "Events handled, counted for each listener.", s.Delivered)
	e.counter("bus_lost_total",
		"Events dropped because a listener was too slow or had to start again, counted for each listener, "+
			"which then reads the store.",
		s.Lost)
	e.counter("bus_errors_total", "Failed calls of listeners.", s.Errors)
	e.counter("bus_panics_total", "Calls of listeners that panicked, which are bugs.", s.Panics)
	e.gauge("bus_queued", "Events queued for listeners.", float64(s.Queued))
	e.gauge("bus_listeners",
		"Listeners, each counted once for every mailbox or account whose events it receives.",
		float64(s.Listeners))
}

func collectTrackers(e emitter, s tracker.Stats) {
	e.gauge("tracker_mailboxes",
		"Mailboxes being followed, including those that no client has selected.",
		float64(s.Trackers))
	e.gauge("tracker_views", "Selected mailboxes, counted for each client.", float64(s.Views))
	e.gauge("tracker_budget_bytes",
		"Memory used for the followed mailboxes, in bytes; the limit is tracker.budget.",
		float64(s.Bytes))
	e.counter("tracker_gaps_total",
		"Changes that arrived before an earlier one, which usually follows within tracker.gap_wait.",
		s.Gaps)
	e.counter("tracker_lost_total", "Times that events of a mailbox were dropped before they reached its tracker.", s.Lost)
	e.counter("tracker_loads_total", "Mailboxes read from the store for the first time.", s.Loads)
	e.counter("tracker_repairs_total", "Times that the store was asked for missing changes of a mailbox.", s.Repairs)
	e.counter("tracker_resyncs_total", "Times that a whole mailbox was compared with the store.", s.Resyncs)
	e.counter("tracker_failures_total", "Failed reads of a mailbox from the store.", s.Failed)
	e.counter("tracker_set_back_total",
		"Mailboxes whose store has lost changes that clients had seen, by a restore or a fail-over.",
		s.SetBack)
}

func collectStore(e emitter, s mailstore.Stats) {
	e.histogram("store_commit_seconds", "Write transactions, from their beginning until their outcome is known.", s.Commits)
	e.counter("store_writes_total", "Committed write requests; a transaction has one or more.", s.Writes)
	e.gauge("store_writes_waiting", "Write requests that wait for a transaction.", float64(s.Waiting))
	e.gauge("store_kept_bytes",
		"Deleted mail that can still be restored, in bytes; the same on each node.",
		float64(s.Kept.Storage))
	e.gauge("store_kept_messages",
		"Deleted messages that can still be restored; the same on each node.",
		float64(s.Kept.Messages))
	for k, n := range s.Errors {
		e.counter("store_errors_total",
			"Failed requests to the database, by kind: "+
				"temporarily_unavailable, corrupt, outcome_unknown and internal_error are faults of the store, "+
				"and clients cause the others.",
			n, "kind", strings.ReplaceAll(mailbox.Kind(k).String(), " ", "_"))
	}
	const connections = "Open connections to the database; of the embedded store, those for reading."
	e.gauge("store_connections", connections, float64(s.Pool.Used), "state", "used")
	e.gauge("store_connections", connections, float64(s.Pool.Open-s.Pool.Used), "state", "free")
	e.gauge("store_connections_max", "Largest number of connections to the database.", float64(s.Pool.Max))
	e.counter("store_connections_opened_total", "Connections to the database that were opened.", s.Pool.Opened)
	e.counter("store_connection_waits_total", "Times that no connection to the database was free.", s.Pool.Waits)
	e.spent("store_connection_wait_seconds_total", "Time spent waiting for a connection to the database.", s.Pool.Waited)
}

func collectTrouble(e emitter, trouble string) {
	e.boolean("store_trouble",
		"1 while a part of the store does not work, such as storing mail on a full disk; /readyz tells which.",
		trouble != "")
}

func collectBlobs(e emitter, s blob.Stats) {
	const operations = "Successful operations on large message bodies."
	e.counter("blob_operations_total", operations, s.Puts, "operation", "put")
	e.counter("blob_operations_total", operations, s.Opens, "operation", "open")
	e.counter("blob_operations_total", operations, s.Deletes, "operation", "delete")
	e.counter("blob_errors_total", "Failed operations on large message bodies.", s.Errors)
	e.counter("blob_written_bytes_total", "Bytes of large message bodies written.", s.WrittenBytes)
	e.counter("blob_read_bytes_total", "Bytes of large message bodies read.", s.ReadBytes)
}
