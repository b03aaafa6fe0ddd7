package admin

import (
	"context"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// A Runner controls a running server.
type Runner interface {
	// DrainDefaults returns a Drain with the values of the configuration.
	DrainDefaults() Drain
	// Drain disconnects the clients, before the server is stopped or left idle, and reports each
	// step:
	//
	//   1. The server tells load balancers and other nodes that it is not ready.
	//   2. After d.Delay, it refuses new connections and mail.
	//   3. It sends BYE to its clients, one group after the other. Running commands finish.
	//
	// If ctx ends, the remaining clients stay connected, but new ones are still refused. The error
	// is of kind InUse while another Drain is running.
	Drain(ctx context.Context, d Drain, report func(DrainStep)) error
	// Admit ends a running Drain or Leave, or reverts a finished one: the server accepts clients again.
	Admit(ctx context.Context) error
	// Leave is Drain. Then it waits for a limited time until webhooks have got the events that no other node
	// has, and ends the server as SIGTERM does. It does not wait for that end.
	Leave(ctx context.Context, d Drain, report func(DrainStep)) error

	Keyring
	Reloader
}

// A Drain describes how a server disconnects its clients.
type Drain struct {
	Delay time.Duration `json:"delay"` // until connections are refused, so that load balancers notice first
	Group int           `json:"group"` // clients that get BYE at the same time
	Every time.Duration `json:"every"` // time between two groups
}

// A DrainStep is the progress of a Drain.
type DrainStep struct {
	Phase DrainPhase `json:"phase"`
	Left  int        `json:"left"` // number of clients that are still connected
	// Events is the number of events that only this node can send to webhooks, in DrainEvents.
	Events int64 `json:"events,omitempty"`
}

// A DrainPhase is a phase of a Drain.
type DrainPhase string

// The phases, in their order.
const (
	DrainDelay DrainPhase = "delay" // waiting for load balancers
	DrainBye   DrainPhase = "bye"   // sending BYE
	Drained    DrainPhase = "drained"
	// DrainEvents is for Leave only: waiting for webhooks. The last step has the events that remain.
	DrainEvents DrainPhase = "events"
)

// running returns the running server, or an error of kind Cannot if there is none.
func (s *Service) running(op string) (Runner, error) {
	if s.Running == nil {
		return nil, &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: "no server is running here"}
	}
	return s.Running, nil
}

// runningForKeys is like running, but its error says how a stopped node gets other keys.
func (s *Service) runningForKeys(op string) (Runner, error) {
	if s.Running == nil {
		const text = "no server is running here; to update a stopped node, copy the key file (cluster.keys_file) from a running one"
		return nil, &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: text}
	}
	return s.Running, nil
}

// DrainDefaults returns a Drain with the values of the configuration. The errors of this operation
// and the next ones are of kind Cannot if no server is running.
type DrainDefaults struct{}

func (DrainDefaults) do(_ context.Context, s *Service) (Drain, error) {
	r, err := s.running("drain")
	if err != nil {
		return Drain{}, err
	}
	return r.DrainDefaults(), nil
}

// each disconnects the clients of the running server, see Runner.Drain.
func (d Drain) each(ctx context.Context, s *Service, report func(DrainStep)) error {
	r, err := d.runner(s)
	if err != nil {
		return err
	}
	return r.Drain(ctx, d, report)
}

// runner returns the running server, if d is valid.
func (d Drain) runner(s *Service) (Runner, error) {
	const op = "drain"
	if d.Delay < 0 || d.Group < 1 || d.Every <= 0 {
		const text = "the delay must not be negative; the size of a group and the time between groups must be positive"
		return nil, &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: text}
	}
	return s.running(op)
}

// Leave drains the running server, waits a while for its webhooks, and then stops it.
type Leave struct{ Drain }

func (o Leave) each(ctx context.Context, s *Service, report func(DrainStep)) error {
	r, err := o.runner(s)
	if err != nil {
		return err
	}
	return r.Leave(ctx, o.Drain, report)
}

// Admit calls the method of the same name of the running server, see Runner.
type Admit struct{}

func (Admit) do(ctx context.Context, s *Service) (None, error) {
	r, err := s.running("admit clients")
	if err != nil {
		return None{}, err
	}
	return None{}, r.Admit(ctx)
}

// Rebalance makes the fuller nodes of the cluster release idle clients, until all are within a fifth
// of the mean. The error is of kind Cannot if the clients do not spread.
type Rebalance struct {
	Rate int `json:"rate"` // clients a second in the whole cluster; 0: as configured
}

// A RebalanceStep is the progress of a Rebalance.
type RebalanceStep struct {
	Clients  map[string]int `json:"clients"` // by node
	Released int            `json:"released"`
}

func (o Rebalance) each(ctx context.Context, s *Service, report func(RebalanceStep)) error {
	if s.Clients == nil || s.Members == nil {
		return &mailbox.Error{Kind: mailbox.Cannot, Op: "rebalance", Text: notInCluster}
	}
	if o.Rate < 0 || o.Rate > 10_000 {
		return &mailbox.Error{Kind: mailbox.Cannot, Op: "rebalance", Text: "the rate must be between 1 and 10000"}
	}
	return s.Clients.Rebalance(ctx, o.Rate, report)
}

// A Keyring manages the cluster keys of the running server, both in memory and in the key file.
// Keys are named by their fingerprints, which reveal nothing about the keys. A change affects this
// node only. The nodes announce their keys to each other by gossip, so this node knows whether the
// change is safe. The error is of kind Cannot if no server in a cluster is running, or if the
// change would split the cluster, and of kind NonExistent for an unknown key.
type Keyring interface {
	// Keys returns the keys, the one in use first.
	Keys(ctx context.Context) ([]ClusterKey, error)
	// AddKey makes the node accept a further key, written as in the key file. It is no error if the
	// node already has the key.
	AddKey(ctx context.Context, key string) error
	// UseKey makes the node use another of its keys for sending. It fails while another member
	// lacks the key, or does not announce its keys.
	UseKey(ctx context.Context, fingerprint string, how KeyChange) error
	// RemoveKey makes the node refuse a key. It fails while this node or another member uses the
	// key, or while a member does not announce its keys.
	RemoveKey(ctx context.Context, fingerprint string, how KeyChange) error
}

// A KeyChange says how to treat members that are not ready for the change.
type KeyChange struct {
	Wait  time.Duration `json:"wait"`  // how long to wait for these members: their metadata arrives with a delay
	Force bool          `json:"force"` // change immediately, and cut off these members
}

// A ClusterKey is a key of the cluster.
type ClusterKey struct {
	Fingerprint string   `json:"fingerprint"`
	Here        bool     `json:"here"`              // this node has the key
	UsedBy      []string `json:"used_by,omitempty"` // nodes
	HadBy       []string `json:"had_by,omitempty"`  // nodes that accept the key but use another one
	MissingOn   []string `json:"missing_on,omitempty"`
}

// ListKeys, AddKey, UseKey and RemoveKey call the methods of the running server's Keyring.
type ListKeys struct{}

func (ListKeys) do(ctx context.Context, s *Service) ([]ClusterKey, error) {
	r, err := s.running("list keys")
	if err != nil {
		return nil, err
	}
	return r.Keys(ctx)
}

// AddKey makes the node accept a further key.
type AddKey struct {
	Key string `json:"key"`
}

func (o AddKey) do(ctx context.Context, s *Service) (None, error) {
	r, err := s.runningForKeys("add key")
	if err != nil {
		return None{}, err
	}
	return None{}, r.AddKey(ctx, o.Key)
}

// UseKey makes the node use another of its keys for sending.
type UseKey struct {
	Fingerprint string `json:"-"`
	KeyChange
}

func (o UseKey) do(ctx context.Context, s *Service) (None, error) {
	r, err := s.runningForKeys("use key")
	if err != nil {
		return None{}, err
	}
	return None{}, r.UseKey(ctx, o.Fingerprint, o.KeyChange)
}

// RemoveKey makes the node refuse a key.
type RemoveKey struct {
	Fingerprint string `json:"-"`
	KeyChange
}

func (o RemoveKey) do(ctx context.Context, s *Service) (None, error) {
	r, err := s.runningForKeys("remove key")
	if err != nil {
		return None{}, err
	}
	return None{}, r.RemoveKey(ctx, o.Fingerprint, o.KeyChange)
}

// A Cluster describes a cluster as one node sees it. The node's counters begin at 0 when it starts.
// In JSON, durations are in nanoseconds.
type Cluster struct {
	// The node's settings in [cluster].
	Mode  string   `json:"mode"`
	Lanes []string `json:"lanes"`
	Codec string   `json:"codec"`

	Joined   bool          `json:"joined"`   // the node has tried to join all configured nodes
	Alone    bool          `json:"alone"`    // no configured node can be reached
	Losses   uint64        `json:"losses"`   // times that events of other nodes were missing, or might have been
	Repairs  uint64        `json:"repairs"`  // reads of the store's feed
	Repaired uint64        `json:"repaired"` // events that came only from the feed
	Reloads  uint64        `json:"reloads"`  // times that the feed no longer had the missing events, and all state was reloaded
	FeedAge  time.Duration `json:"feed_age"` // time since the feed was last read to its end

	Refused   uint64     `json:"refused"`    // streams refused: wrong key, cluster or instance
	Conflicts uint64     `json:"conflicts"`  // times that another node used the name of a member
	Unsent    uint64     `json:"unsent"`     // events too large to send, counted for each receiver
	BusQueued int64      `json:"bus_queued"` // events queued for listeners on this node
	Gossip    Broadcasts `json:"gossip"`

	Members []Member `json:"members"` // sorted by name

	DeadLetters []DeadLetter `json:"dead_letters"` // the latest ones, oldest first
}

// Broadcasts has the counters of gossip, which sends events as broadcasts.
type Broadcasts struct {
	Received uint64 `json:"received"`
	First    uint64 `json:"first"`   // events that had not arrived by a stream when gossip brought them
	Dropped  uint64 `json:"dropped"` // lost on the way here, unreadable, or dropped because a queue was full
	Queued   int    `json:"queued"`  // waiting to be sent
	// Refused counts packets and connections that are not encrypted with a key of the cluster, come
	// from another cluster, or are not gossip.
	Refused uint64 `json:"refused"`
}

// A DeadLetter is a frame from another node that this node could not read. It is kept for
// troubleshooting. The dead letters of durable groups are something else, see DeadEvent.
type DeadLetter struct {
	At    time.Time `json:"at"`
	From  string    `json:"from"` // the node; "gossip" for a broadcast, which any node may have passed on
	Error string    `json:"error"`
	Size  int       `json:"size"`  // of the frame, in bytes
	Bytes []byte    `json:"bytes"` // the beginning of the frame; base64 in JSON
}

// A Member is one node of a cluster, with counts of its traffic with this node.
type Member struct {
	Name     string   `json:"name"`
	Self     bool     `json:"self,omitempty"` // the reporting node itself; the fields after Keys are empty
	Instance string   `json:"instance"`       // identifies the process: 16 hexadecimal digits
	Gossip   string   `json:"gossip"`         // host:port
	Stream   string   `json:"stream"`         // host:port
	Version  string   `json:"version"`
	Draining bool     `json:"draining"` // it refuses new clients
	Keys     []string `json:"keys"`     // fingerprints of its keys, the one in use first

	// Events sent to this member.
	Sending   bool          `json:"sending"`    // the stream is open
	Connects  uint64        `json:"connects"`   // times that the stream was opened
	Codec     string        `json:"codec"`      // codec of sent events
	RoundTrip time.Duration `json:"round_trip"` // of the last heartbeat; 0: none yet
	Queued    int           `json:"queued"`     // events waiting to be sent
	Sent      uint64        `json:"sent"`       // events
	NextSent  uint64        `json:"next_sent"`  // number of the next event to be sent
	Dropped   uint64        `json:"dropped"`    // events dropped because the queue was full
	Withheld  uint64        `json:"withheld"`   // events not sent, because the member has no listener for them

	// Requests in both directions.
	Asked      uint64 `json:"asked"`      // requests sent to the member
	Unanswered uint64 `json:"unanswered"` // requests sent to the member that failed or got no reply
	Answered   uint64 `json:"answered"`   // requests from the member that were answered
	Refused    uint64 `json:"refused"`    // requests from the member that failed
	Stray      uint64 `json:"stray"`      // frames that belong to no request

	// Events received from this member.
	Receiving    bool   `json:"receiving"`     // the stream is open
	Selective    bool   `json:"selective"`     // the member has announced which events it needs, and receives only these
	Received     uint64 `json:"received"`      // events
	NextReceived uint64 `json:"next_received"` // number of the next event expected
	Losses       uint64 `json:"losses"`        // times that events were missing, or might have been
	Repeated     uint64 `json:"repeated"`      // repeated frames
	Unknown      uint64 `json:"unknown"`       // events of kinds unknown to this version
	Trailing     uint64 `json:"trailing"`      // events with fields unknown to this version
	Undecodable  uint64 `json:"undecodable"`   // unreadable frames
}

const notInCluster = "this node is not running, or not in a cluster (cluster.enabled)"

// GetCluster describes the cluster. The error is of kind Cannot if no server is running, or if it
// belongs to no cluster.
type GetCluster struct{}

func (GetCluster) do(_ context.Context, s *Service) (Cluster, error) {
	if s.Members == nil {
		return Cluster{}, &mailbox.Error{Kind: mailbox.Cannot, Text: notInCluster}
	}
	return s.Members(), nil
}
