package status

import (
	"net/netip"
	"time"

	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/proxy/health"
	"github.com/starling-mail/starling/internal/telemetry/datagrams"
	"github.com/starling-mail/starling/internal/telemetry/latency"
)

// Facts describe one node at one moment. The zero value of each field means that all is well, or
// that the node lacks the feature.
type Facts struct {
	Time     time.Time
	Node     string
	Started  time.Time // when the Counters were zero
	NotReady string    // why the node takes no new clients
	Reload   Reload
	NoIMAP   bool  // the node has no listener for IMAP, and is no witness
	Clients  int64 // IMAP connections with a login

	AwaitingCPU int            // logins that the node has not begun, if some have waited for long
	RateLimited map[string]int // logins that wait for upstream.login_interval, by backend

	OpenFiles, MaxFiles int
	Disk                Disk
	Certificates        []Certificate
	Clock               ClockFacts

	Symptoms []clientstage.Symptom // their groups are backends, and "" for local users
	// SlowOutages are those of clientstage.Recorder.SlowOutages.
	SlowOutages []clientstage.Symptom
	Stages      []clientstage.Count
	Refused     []clientstage.RefusedRecipient
	Reported    []ReportedProblem
	Store       StoreFacts
	Cluster     ClusterFacts
	Backends    []BackendFacts
	// Submission is the submission server of the local users, or nil.
	Submission *BackendFacts
	Polled     []UserMailboxes // because of a connection limit
	Unwatched  []UserMailboxes
	SlowMoves  map[string][]string // the users whose writes hold up their move, by server
	Groups     []Group
	Watches    []Failure // of watched accounts
	Devices    []Failure // by push server, or by the reason of a suspension
	Grants     []GrantFailure
	Faults     []ClientFault
	Counters   Counters
	Latencies  Latencies
}

// Reload is the outcome of the last reload of the configuration.
type Reload struct {
	Error       string
	NeedRestart []string // keys whose new values are not in effect
}

// Disk describes the file system of the data directory. Size is 0 if it is unknown.
type Disk struct {
	Directory  string
	Free, Size int64 // bytes
}

// A Certificate is one of the node's TLS certificates.
type Certificate struct {
	File    string
	Until   time.Time
	Warning time.Duration // how long before Until it should have been renewed
	Matched bool          // a pattern has found it, and it is not the default certificate
}

// StoreFacts describe the store for local mail.
type StoreFacts struct {
	Errors        map[string]string // of databases that do not work, by shard; "" for the only one
	Identities    map[string]string // of the databases that all nodes must share, by shard; "" for the first
	Trouble       string            // see mailstore.Operation.Trouble
	NoStandby     []string          // shards that wait for their synchronous standby; "" for the only one
	LastBackup    time.Time
	BackupDamaged bool
}

// ClusterFacts describe the other nodes, as this node sees them.
type ClusterFacts struct {
	Alone       bool
	AllDraining bool       // of several members
	Missing     []string   // names or addresses of nodes that should be members
	Unlinked    []string   // members without a stream in one direction or both
	UDPFaults   []UDPFault // of members without a stream
	StreamOnly  []string   // members that gossip has lost, although their streams work
	ByBroadcast bool       // events of some member depend on broadcasts, for lack of a stream
	DownVoters  []string
	NoQuorum    []string   // a list of voters of which too few answer
	Differences []string   // sentences about settings
	Conflict    Conflict   // the latest one
	OtherKey    netip.Addr // see cluster.Stats
}

// A UDPFault describes the datagrams between this node and a member.
type UDPFault struct {
	Peer string
	// ProbesFail means that gossip's probes are answered only by TCP. A node that is overloaded does so too.
	ProbesFail bool
	datagrams.Loss
}

// A Conflict is the sighting of two nodes with one name.
type Conflict struct {
	Name, Addresses string
	At              time.Time
}

// BackendFacts describe a server of a backend.
type BackendFacts struct {
	Upstream, Address string
	Pool              bool
	Services          []health.Service
	Decided           string   // "draining" or "down" if an administrator has said so
	Users             []string // who are logged in there through this node
	TurnedAway        []string // whose logins have lately failed for a temporary reason
	Waiting           []string // whose logins or deliveries wait; only in a pool
	Statuses          []health.Status
	Symptoms          health.Symptoms
	DeadAddresses     []string // accept no connections, although another address of the server does
	Machines          []string // the addresses of its name, if several are of one family
	RefusesAll        bool     // see callout.Verdict
	ResolverFailure   error    // why its last known addresses are used
	PoolServer
}

func (b *BackendFacts) name() string { return b.Upstream + "/" + b.Address }

// UserMailboxes are some mailboxes of one user on a backend.
type UserMailboxes struct {
	Upstream, User string
	Count          int
}

// A Group is the state of a durable group in one database.
type Group struct {
	Name    string
	Webhook bool
	Index   bool // it updates the search index
	Local   bool // the other nodes of the cluster have their own events instead of these
	Paused  bool
	Rebuild bool          // it is being rebuilt, or waits for that
	Lag     time.Duration // age of the oldest event that waits
	Dead    int64
	Error   string // of this node's last attempt, if that has failed
}

// A Failure is something that does not work for a user.
type Failure struct {
	Subject string
	User    string // empty: all users of Subject
	Error   string
}

// A GrantFailure is the reason why some users of a backend get no OAuth tokens.
type GrantFailure struct {
	Upstream  string
	Users     []string // empty: the application as a whole
	State     string   // in words
	Detail    string   // the words of the provider
	Remedy    string
	Temporary bool
}

// A ClientFault is a recent fault of the clients of one user at one address.
type ClientFault struct {
	Kind    Kind   // one of the kinds of notes
	User    string // empty before the login
	Address string
	Count   int
	Detail  string
	Remedy  string // empty: that of the Kind
	Last    time.Time
}

// Counters only grow while the node runs.
type Counters struct {
	Work
	Commands, FailedCommands uint64 // the latter got NO or BAD
	Notifications            uint64
	StoreOutages             uint64 // requests that found the database or the blobs unavailable
	DeferredMail             uint64
	LostBroadcasts           uint64
	StoreFaults              uint64 // includes panics
	Commits                  latency.Snapshot
	Sources                  map[string]Attempts // by login source
}

// Attempts count the results of an operation.
type Attempts struct{ OK, Failed uint64 }

// Latencies are the parts of the time in which a change reaches a client.
type Latencies struct {
	Backend      latency.Snapshot `json:"backend,omitzero"`      // a server's response to a command
	Cluster      latency.Snapshot `json:"cluster,omitzero"`      // the way to another node
	Notification latency.Snapshot `json:"notification,omitzero"` // from the node to a waiting client
}

func (l Latencies) add(other Latencies) Latencies {
	return Latencies{
		Backend:      l.Backend.Add(other.Backend),
		Cluster:      l.Cluster.Add(other.Cluster),
		Notification: l.Notification.Add(other.Notification),
	}
}

func (l Latencies) sub(earlier Latencies) Latencies {
	return Latencies{
		Backend:      l.Backend.Sub(earlier.Backend),
		Cluster:      l.Cluster.Sub(earlier.Cluster),
		Notification: l.Notification.Sub(earlier.Notification),
	}
}
