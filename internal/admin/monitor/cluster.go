package monitor

import (
	"github.com/starling-mail/starling/cluster"
)

func collectCluster(e emitter, s cluster.Stats) {
	e.boolean("cluster_joined", "1 when this node has tried to reach all nodes that it should join.", s.Joined)
	e.boolean("cluster_alone",
		"1 while this node reaches none of the nodes that it should join (cluster.join); the log has the reason.",
		s.Alone)
	e.gauge("cluster_members", "Members of the cluster, including this node.", float64(s.Members))
	e.counter("cluster_malformed_total", "Members with unreadable metadata.", s.Malformed)
	e.counter("cluster_conflicts_total", "Times that another node used the name of a member.", s.Conflicts)
	e.counter("cluster_refused_total", "Streams refused in either direction: wrong key, cluster or instance.", s.Refused)
	e.counter("cluster_too_large_total", "Frames over the size limit, which ended their streams.", s.TooLarge)
	e.counter("cluster_unsent_total", "Events too large for a frame, counted for each receiver.", s.Unsent)
	e.counter("cluster_losses_total", "Times that events from other nodes were missing, or might have been.", s.Losses)
	e.histogram("cluster_transit_seconds",
		"Time in which events reach another node: their wait in the queue, and half the round trip of the last heartbeat.",
		s.Transit)

	e.counter("feed_reads_total", "Reads of the store's feed.", s.Repairs)
	e.counter("feed_events_total", "Events that came only from the feed, neither by a stream nor by gossip.", s.Repaired)
	e.counter("feed_reloads_total",
		"Times that the feed did not reach back far enough, and all state was reloaded.",
		s.Reloads)
	e.gauge("feed_lag_seconds",
		"Time since the feed was last read to its end; normally at most about half of cluster.repair_interval.",
		s.FeedAge.Seconds())

	e.counter("gossip_received_total", "Broadcasts received.", s.Gossiped)
	e.counter("gossip_first_total", "Events that had not arrived by a stream when gossip brought them.", s.GossipTold)
	e.counter("gossip_dropped_total",
		"Broadcasts that were lost on the way to this node, were unreadable, or were dropped because a queue was full.",
		s.GossipMissed)
	e.counter("gossip_refused_total",
		"Packets and connections refused: without a key of the cluster, from another cluster, or not gossip.",
		s.GossipRefused)
	e.gauge("gossip_queued", "Broadcasts waiting to be sent.", float64(s.GossipQueued))

	for _, p := range s.Peers {
		e.boolean("lane_sending",
			"1 while the stream to the peer is open. A former member keeps its series only while it counts as missing.",
			p.Connected, "peer", p.Name)
		e.boolean("lane_receiving", "1 while the stream from the peer is open.", p.Receiving, "peer", p.Name)
		e.counter("lane_connects_total", "Times that the stream to the peer was opened.", p.Connects, "peer", p.Name)
		e.gauge("lane_round_trip_seconds",
			"Round trip of the last heartbeat on the stream to the peer; 0 before the first one.",
			p.RoundTrip.Seconds(), "peer", p.Name)
		e.counter("lane_sent_total", "Events sent to the peer.", p.Sent, "peer", p.Name)
		e.counter("lane_received_total", "Events received on the stream from the peer.", p.Received, "peer", p.Name)
		e.gauge("lane_queued", "Events waiting to be sent to the peer.", float64(p.Queued), "peer", p.Name)
		e.counter("lane_dropped_total", "Events for the peer that were dropped because a queue was full.", p.Dropped, "peer", p.Name)
		e.counter("lane_withheld_total",
			"Events not sent to the peer because it has no listener for them (cluster.mode interest).",
			p.Withheld, "peer", p.Name)
		e.counter("lane_asked_total",
			"Requests to the peer, such as hints for mailboxes on backends.",
			p.Asked, "peer", p.Name)
		e.counter("lane_unanswered_total", "Requests to the peer that failed or got no reply.", p.Unanswered, "peer", p.Name)
		e.counter("lane_answered_total", "Requests from the peer that were answered.", p.Answered, "peer", p.Name)
		e.counter("lane_refused_total", "Requests from the peer that failed.", p.Refused, "peer", p.Name)
		e.counter("lane_stray_total",
			"Frames from the peer that belong to no request, mostly late replies.",
			p.Stray, "peer", p.Name)
		e.boolean("lane_selective",
			"1 if the peer has announced the mailboxes that its clients use, and is sent only their changes.",
			p.Selective, "peer", p.Name)
		e.counter("lane_losses_total",
			"Times that events from the peer were missing, or might have been.",
			p.Losses, "peer", p.Name)
		e.counter("lane_repeated_total", "Repeated frames from the peer.", p.Repeated, "peer", p.Name)
		e.counter("lane_unknown_total",
			"Events from the peer of kinds unknown to this version; the peer is newer.",
			p.Unknown, "peer", p.Name)
		e.counter("lane_trailing_total",
			"Events from the peer with fields unknown to this version.",
			p.Trailing, "peer", p.Name)
		e.counter("lane_undecodable_total", "Unreadable frames from the peer.", p.Undecodable, "peer", p.Name)
	}
}
