package config

import (
	"fmt"
	"net/netip"
	"slices"
	"time"
)

// The values of Cluster.Lanes: the ways in which events reach other nodes.
const (
	LaneStreams   = "streams"
	LaneBroadcast = "broadcast"
)

// ModeInterest is the value of Cluster.Mode with which a node gets only those events that it has
// listeners for.
const ModeInterest = "interest"

// Cluster configures the connections to other nodes that serve the same mail.
type Cluster struct {
	// Whether this node is part of a cluster. Turn it on for all nodes that share a database, or
	// they only learn of each other's changes every `repair_interval`.
	Enabled bool `toml:"enabled"`
	// Whether this node does nothing but vote in the director, as the third voter next to two
	// nodes. A witness needs no table other than `[cluster]`. See docs/guides/server-pools.md.
	Witness bool `toml:"witness"`
	// The unique name of this node, made of lower-case letters, digits, hyphens and dots. If it is
	// empty, the machine's host name is used.
	Name string `toml:"name"`
	// The name of the cluster. Nodes with a different one are refused.
	ClusterName string `toml:"cluster_name" default:"starling" empty:"widens"`
	// The file with the cluster's secret keys, which must be the same on all nodes. It has up to 8
	// keys, one per line, and the first is in use. `imapd cluster keys new` generates a key.
	// Changes to the file's content apply without a restart.
	KeysFile string `toml:"keys_file" default:"cluster.keys" path:"yes"`
	// The IP address and port on which the node listens for gossip, over both UDP and TCP. Host
	// names are not allowed, and 0.0.0.0 includes the machine's IPv6 addresses.
	Gossip string `toml:"gossip" default:"0.0.0.0:7946"`
	// The IP address and TCP port on which the node accepts streams from other nodes.
	Stream string `toml:"stream" default:"0.0.0.0:7947"`
	// The address at which other nodes reach `gossip`. Set it if the machine has several addresses
	// or is behind NAT. You can leave out the port, as in `"env:POD_IP"`.
	AdvertiseGossip string `toml:"advertise_gossip"`
	// The address at which other nodes reach `stream`. If it is empty and the node listens on all
	// addresses, it follows `advertise_gossip`.
	AdvertiseStream string `toml:"advertise_stream"`
	// The nodes to contact, each as `host`, `host:port`, or `srv:NAME` for SRV records. The node
	// resolves them again every 10 seconds (with `profile = "lan"`), and tries those that are not
	// members.
	Join []string `toml:"join" reload:"yes"`
	// A file with further nodes to contact, one per line, in the same form as in `join`.
	JoinFile string `toml:"join_file" path:"yes" reload:"yes"`
	// The timing of gossip: `lan` for one data center, `wan` for several, or `local` for nodes on
	// one machine.
	Profile string `toml:"profile" default:"lan" oneof:"lan wan local"`
	// How events are encoded on streams. `json` is meant for debugging. Every node reads both, so
	// you can change this one node at a time.
	Codec string `toml:"codec" default:"msgpack" oneof:"msgpack json"`
	// How events travel to other nodes. `streams` are TCP connections between every two nodes,
	// which deliver immediately and in order. `broadcast` uses gossip, so it only needs the gossip
	// port, but takes up to 20 ms in a LAN. With both, gossip carries events and requests while a
	// stream is down. See docs/guides/event-system.md.
	Lanes []string `toml:"lanes" default:"streams broadcast"`
	// Which events this node receives. It always gets changes to its clients' open mailboxes
	// immediately. With `broadcast`, it also gets all other changes, in batches. With `interest` it
	// does not, which reduces traffic in a large cluster, but requires streams. Nodes with
	// different modes work together, but send each other all events immediately.
	Mode string `toml:"mode" default:"broadcast" oneof:"broadcast interest"`
	// How long a node stays registered for a mailbox's events after its last client has closed it.
	InterestLinger time.Duration `toml:"interest_linger" default:"30s" min:"10ms" max:"1h"`
	// With `mode = "interest"`, how long a node waits for the others to confirm that it has
	// registered for a mailbox. It then reads the mailbox again, to catch any changes in between.
	AnnounceWait time.Duration `toml:"announce_wait" default:"200ms" min:"1ms" max:"10s"`
	// How soon a node catches up after events were lost or another node has crashed. It reads the
	// store's log of events twice in each interval.
	RepairInterval time.Duration `toml:"repair_interval" default:"2s" min:"100ms" max:"1h"`
	// How many events may be queued for one other node.
	QueueLimit int `toml:"queue_limit" default:"65536" min:"1" max:"10000000"`
	// Whether idle IMAP clients are moved to emptier nodes whenever a node is more than a fifth
	// away from the average. `imapd cluster rebalance` does the same once. See
	// docs/guides/load-balancer.md.
	Rebalance bool `toml:"rebalance" reload:"yes"`
	// How many clients rebalancing disconnects per second, across the whole cluster.
	RebalanceRate int `toml:"rebalance_rate" default:"20" min:"1" max:"10000" reload:"yes"`
}

// withPortOf returns address. If that is an IP address alone, it adds the port of bound.
func withPortOf(bound, address string) string {
	ip, err := netip.ParseAddr(address)
	if err != nil {
		return address
	}
	b, _ := netip.ParseAddrPort(bound) // checkCluster reports the error
	return netip.AddrPortFrom(ip, b.Port()).String()
}

func (d *decoder) checkCluster(c *Config) {
	d.checkWitness(c)
	l := &c.Cluster
	if l.Enabled {
		switch {
		case c.Store.Kind == StoreNone: // there is nothing to share
		case c.Store.Kind != StorePostgres:
			d.fault("cluster.enabled", `needs store.kind = "postgres", or "none" for nodes that only proxy: `+
				`several nodes must share one database, and only one process can use %s`, c.Store.Kind)
		case c.Store.Postgres.Blobs == "" && c.Store.S3.Endpoint == "":
			d.fault("store.postgres.blobs",
				"must name a directory that all nodes of the cluster share, unless store.s3 names an object store")
		}
		d.need("cluster.keys_file", l.KeysFile)
	}
	l.AdvertiseGossip = withPortOf(l.Gossip, l.AdvertiseGossip)
	l.AdvertiseStream = withPortOf(l.Stream, l.AdvertiseStream)
	for _, a := range []struct {
		key, address string
		advertised   bool
	}{
		{"cluster.gossip", l.Gossip, false},
		{"cluster.stream", l.Stream, false},
		{"cluster.advertise_gossip", l.AdvertiseGossip, true},
		{"cluster.advertise_stream", l.AdvertiseStream, true},
	} {
		if a.advertised && a.address == "" {
			continue
		}
		parsed, err := netip.ParseAddrPort(a.address)
		switch {
		case err != nil:
			d.fault(a.key, `%q; allowed: a numeric host:port such as "10.0.0.1:7946"`, a.address)
		case a.advertised && (parsed.Addr().IsUnspecified() || parsed.Port() == 0):
			d.fault(a.key, "%q; allowed: an address that others can reach", a.address)
		}
	}
	for i, j := range l.Join {
		d.need(fmt.Sprintf("cluster.join[%d]", i), j)
	}
	d.checkChoices("cluster.lanes", l.Lanes, LaneStreams, LaneBroadcast)
	if len(l.Lanes) == 0 {
		d.fault("cluster.lanes", "must name %s, %s or both", LaneStreams, LaneBroadcast)
		return
	}
	streams := slices.Contains(l.Lanes, LaneStreams)
	if l.Mode == ModeInterest && !streams {
		d.fault("cluster.mode", "%q needs the lane %s, which announces interests: gossip always goes to all nodes",
			ModeInterest, LaneStreams)
	}
}
