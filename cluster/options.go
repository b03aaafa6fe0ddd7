package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/eventbus/codec"
	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/base/lazy"
	"github.com/starling-mail/starling/mailbox"
)

// A Profile sets the times of gossip and streams for a kind of network.
type Profile string

// The profiles, named as in memberlist.
const (
	LAN   Profile = "lan"
	WAN   Profile = "wan"
	Local Profile = "local" // all nodes on one machine
)

// Lanes selects the ways by which events reach other nodes.
type Lanes uint8

// The lanes.
const (
	Streams Lanes = 1 << iota // a stream to each other node: immediate and in order
	// Broadcasts selects gossip. Events arrive within milliseconds, but in any order. This lane
	// needs no further port. It also carries requests while streams are missing, see Node.Ask.
	Broadcasts
)

func (l Lanes) has(one Lanes) bool { return l&one != 0 }

// DefaultPort is the port for gossip (UDP and TCP) of addresses without a port. Streams use the
// next port by default.
const DefaultPort = 7946

// Defaults for Options, and fixed limits.
const (
	DefaultRepairInterval = defaults.ClusterRepairInterval
	DefaultInterestLinger = defaults.ClusterInterestLinger
	DefaultAnnounceWait   = defaults.ClusterAnnounceWait
	DefaultQueueLimit     = defaults.ClusterQueueLimit
	queueBytes            = 64 << 20 // limit for the queue to one other node
	feedPage              = 500      // events read from the feed in one step
)

// Options of a Node.
type Options struct {
	// Name identifies the node in its cluster: at most 63 lower-case letters, digits, hyphens and
	// dots, and no IP address.
	Name string
	// Cluster distinguishes this cluster from others, even if they have the same keys. It has the
	// same form as Name.
	Cluster string
	// Keys are the cluster's secrets, the one in use first (see ParseKeys).
	Keys []Key
	// Version of the program, shown to other nodes.
	Version string

	Gossip string // address for gossip, host:port with a numeric host; port 0 selects a free port
	Stream string // address for accepting streams, in the same form; ignored without the Streams lane
	// Addresses at which other nodes reach this node: in the form of Gossip and Stream, but with a
	// specific host. Set them if the host in Gossip or Stream is unspecified and the machine has
	// several addresses, or if the node is behind address translation.
	AdvertiseGossip, AdvertiseStream string

	// Join lists the other nodes. An item is host:port, host, srv:NAME for SRV records, or
	// file:PATH for a file with one such item in each line. Every RejoinInterval, the node tries
	// all their addresses that are not members, and those of lost members, so that the parts of a
	// split cluster find each other again. If Join is empty, the node waits until others join it.
	Join           []string
	RejoinInterval time.Duration // 0: depends on the profile
	Resolver       Resolver      // nil: the system's resolver

	Lanes      Lanes       // 0: both
	Profile    Profile     // empty: LAN
	Codec      codec.Codec // for sending to nodes that can read it; 0: MessagePack
	QueueLimit int         // largest number of queued events for one other node; 0: DefaultQueueLimit

	// Interest enables interest mode: this node announces the keys that have listeners. To other
	// nodes in this mode, it sends only the events that they listen to. Interest mode needs the
	// Streams lane. Nodes with and without it can be mixed: a node without it receives all events.
	Interest bool
	// Batch makes events cheap without interest mode. The node announces its interest, and gets all
	// events nevertheless: those without a listener with the next heartbeat or the next wanted event.
	// Gossip carries Changes only while a stream fails. It has no effect without the streams.
	Batch bool
	// Listeners tells all members that a program listens to events on this node, so that they also
	// publish the events that Starling itself does not need. See Node.HasListeners.
	Listeners bool
	// ReportLosses tells the Receiver of a loss even with a Feed, which lacks the events of backends.
	ReportLosses bool
	// InterestLinger delays the withdrawal of interest after the last listener has gone, so that
	// clients which reconnect soon cause no announcements. 0: DefaultInterestLinger.
	InterestLinger time.Duration
	// AnnounceWait is the longest time for which Announced waits for other nodes. 0:
	// DefaultAnnounceWait.
	AnnounceWait time.Duration

	// Answer handles requests of other nodes (see Node.Ask). If it is nil, this node accepts no
	// requests.
	//
	// from is the name of the requesting node. Each call of Answer runs on its own goroutine,
	// with at most 128 calls for each other node. ctx ends when the other node no longer waits,
	// after AnswerTimeout, or when Close is called. Answer should then return soon, because Close
	// waits for it. If the error is a *mailbox.Error, the other node receives its kind and text,
	// and the rest of the message for its log. Answer owns the request's bytes, and the Node owns
	// the reply.
	Answer func(ctx context.Context, from string, request []byte) ([]byte, error)
	// AnswerTimeout is the time limit for one call of Answer; a requesting node may set a shorter
	// one. 0: DefaultAnswerTimeout.
	AnswerTimeout time.Duration

	// Receiver receives the events of the other nodes. It is usually the Bus to which this node is
	// connected as a Transport.
	Receiver eventbus.Receiver

	// Feed is the store's log of events. The node reads lost events from it. If Feed is nil, the
	// node calls Receiver.Lost after every loss, and when it sees another node for the first time.
	Feed Feed
	// RepairInterval is the time within which a loss is repaired. The node reads the feed twice in
	// this time. 0: DefaultRepairInterval.
	RepairInterval time.Duration

	// Network connects this node to the other nodes. nil: memberlist for gossip and TLS over TCP
	// for streams, on the addresses above.
	Network Network

	Log zerolog.Logger
}

// A Feed is the part of mailstore.Feed that the cluster needs, with strings as cursors.
//
// If it also has the methods Source() uint64 and IsExternal(*mailbox.Event) bool, events name their
// Source. Events of any other source then only make the node read its Feed, unless they are external.
type Feed interface {
	// End returns the cursor after the last committed event.
	End(ctx context.Context) (string, error)
	// Read returns up to limit events committed after the cursor, and the next cursor. The events
	// of each mailbox are in order. An error of kind mailbox.NonExistent means that the feed no
	// longer has the events after the cursor, or is a different feed. Read may return events
	// together with any other error. The node then delivers these events, and reads again from the
	// same cursor.
	Read(ctx context.Context, after string, limit int) ([]mailbox.Event, string, error)
}

// A Resolver does DNS lookups. *net.Resolver implements it.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error)
}

var nameForm = lazy.Regexp(`^[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?$`)

// CheckName checks the name of a node or a cluster.
func CheckName(s string) error {
	if !nameForm().MatchString(s) {
		const format = "name %q: want at most %d lower-case letters, digits, hyphens and dots, a letter or digit first and last"
		return fmt.Errorf(format, s, maxName)
	}
	if _, err := netip.ParseAddr(s); err == nil {
		return fmt.Errorf("name %q: is an IP address", s)
	}
	return nil
}

// checkAdvertised checks an address that other nodes will use. It may be empty.
func checkAdvertised(address string) error {
	if address == "" {
		return nil
	}
	a, err := netip.ParseAddrPort(address)
	if err == nil && (a.Addr().IsUnspecified() || a.Port() == 0) {
		return errors.New("other nodes cannot reach it: want a specific address and port")
	}
	return err
}

// complete checks o and fills in the defaults.
func (o *Options) complete() error {
	var faults []error
	check := func(what string, err error) {
		if err != nil {
			faults = append(faults, fmt.Errorf("%s: %w", what, err))
		}
	}
	check("node", CheckName(o.Name))
	check("cluster", CheckName(o.Cluster))
	check("keys", checkKeys(o.Keys))
	o.Lanes = cmp.Or(o.Lanes, Streams|Broadcasts)
	_, err := netip.ParseAddrPort(o.Gossip)
	check("gossip address", err)
	if o.Lanes.has(Streams) {
		_, err := netip.ParseAddrPort(o.Stream)
		check("stream address", err)
	}
	check("advertised gossip address", checkAdvertised(o.AdvertiseGossip))
	check("advertised stream address", checkAdvertised(o.AdvertiseStream))
	o.Version = o.Version[:min(len(o.Version), maxVersion)]
	if o.Receiver == nil {
		faults = append(faults, errors.New("no receiver"))
	}
	o.Profile = cmp.Or(o.Profile, LAN)
	if _, known := timesOf[o.Profile]; !known {
		faults = append(faults, fmt.Errorf("unknown profile %q: want lan, wan or local", o.Profile))
	}
	o.Codec = cmp.Or(o.Codec, codec.MessagePack)
	if o.Codec != codec.MessagePack && o.Codec != codec.JSON {
		faults = append(faults, fmt.Errorf("%s is unknown", o.Codec))
	}
	o.QueueLimit = cmp.Or(o.QueueLimit, DefaultQueueLimit)
	if o.Interest && !o.Lanes.has(Streams) {
		faults = append(faults, errors.New("interest mode needs the streams lane"))
	}
	o.AnswerTimeout = cmp.Or(o.AnswerTimeout, DefaultAnswerTimeout)
	o.Batch = o.Batch && !o.Interest && o.Lanes.has(Streams)
	o.InterestLinger = cmp.Or(o.InterestLinger, DefaultInterestLinger)
	o.AnnounceWait = cmp.Or(o.AnnounceWait, DefaultAnnounceWait)
	o.RepairInterval = cmp.Or(o.RepairInterval, DefaultRepairInterval)
	o.RejoinInterval = cmp.Or(o.RejoinInterval, timesOf[o.Profile].rejoin)
	if o.Resolver == nil {
		o.Resolver = new(net.Resolver)
	}
	return errors.Join(faults...)
}

// times holds the intervals of a profile that memberlist does not define.
type times struct {
	rejoin    time.Duration // between attempts to join missing nodes
	heartbeat time.Duration // between heartbeats on a stream in use
	timeout   time.Duration // a stream in use without an answer for this long is broken
	gossip    time.Duration // the shortest pause between two rounds of broadcasts
}

var timesOf = map[Profile]times{
	LAN:   {rejoin: 10 * time.Second, heartbeat: time.Second, timeout: 5 * time.Second, gossip: 20 * time.Millisecond},
	WAN:   {rejoin: 30 * time.Second, heartbeat: 5 * time.Second, timeout: 20 * time.Second, gossip: 200 * time.Millisecond},
	Local: {rejoin: time.Second, heartbeat: time.Second, timeout: 5 * time.Second, gossip: 20 * time.Millisecond},
}
