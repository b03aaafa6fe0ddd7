package director

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/base/lru"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/proxy/health"
	"github.com/starling-mail/starling/internal/proxy/placement"
)

// Peers are the other nodes of the cluster, which answer requests with their Director.Answer.
type Peers interface {
	Self() string
	Others() []string
	// Changed returns a channel that is closed at the next change of Others.
	Changed() <-chan struct{}
	// Ask sends a request and returns the reply. After an error the other node may have handled the
	// request, or may handle it later. If the reply was lost, the error is of kind mailbox.Unavailable.
	Ask(ctx context.Context, to string, request []byte) ([]byte, error)
}

// MaxVoters is the highest number of voters.
const MaxVoters = 15

// Options configure a Director.
type Options struct {
	Settings
	Peers     Peers // nil: this node has no cluster, and is the only voter
	Decisions *Decisions
	// Placements has the records of migrations. Nil: they are only in memory. Close closes it.
	Placements *placement.Table
	// Health gets the results of the traffic to the servers. Nil: only probes count.
	Health *health.Monitor
	// LeaseFile keeps the longest lease that this node's voter has promised. Empty: no file.
	LeaseFile string
	// Clock returns the time since any fixed moment. Nil: the system's clock that counts suspensions.
	Clock func() time.Duration
	// MissedSwitch, if set, is called when this node learns that it has missed the migration of a user.
	MissedSwitch func(placement.Record)
	Log          zerolog.Logger
}

// Settings are the options that can change while a Director runs. They may differ between nodes.
type Settings struct {
	// Voters are the names of the nodes that decide.
	Voters []string
	// Lease is how long a consent counts if the node does not renew it.
	Lease time.Duration
	// Pause is the time between the end of a user's last connection to one server and the first one to
	// another server, so that the old server can finish its work.
	Pause time.Duration
	// Grace is ending.Options.Grace for users who leave a server.
	Grace time.Duration
	// Rate is how many users each node moves in a second if a server is drained.
	Rate  int
	Pools []Pool
	// Shared has further settings that should be equal on all nodes, by their keys; see Health.
	Shared map[string]string
}

// A Director decides with the directors of the other nodes which server of a pool a user gets. It gives
// its core and its voter the time, the locks and the network. Any number of goroutines may use it.
type Director struct {
	o     Options // without Settings
	self  string
	ctx   context.Context // ends at Close
	stop  context.CancelFunc
	loops sync.WaitGroup

	migrating map[uint64]int // the calls and results of HoldForMigration, by user.key; guarded by mu

	moveDue   chan struct{} // wakes moveUsers
	statusDue chan struct{} // wakes shareStatus
	// expiry is the result of core.expire. Until then, Hold.Held needs no lock.
	expiry atomic.Int64

	mu sync.Mutex
	core
	rate  int
	grace time.Duration
	pools map[string]*pool
	view  clusterView

	unfinishedRelocations map[string]int // by pool; see CountRelocation

	exclusions  lru.Map[uint64, exclusion] // by user.key
	vacancyEnds map[string]time.Time       // by server.id, according to this node; see vacate

	placing sync.Mutex // held while placements change

	voting sync.Mutex // guards the next fields; taken after mu
	voter  *voter
	saved  time.Duration // the content of Options.LeaseFile
}

// New returns a Director. The caller must Close it.
func New(o Options) (*Director, error) {
	settings := o.Settings
	o.Settings = Settings{}
	if o.Clock == nil {
		o.Clock = systemClock
	}
	if o.Health == nil {
		o.Health = new(health.Monitor)
	}
	if o.Placements == nil {
		o.Placements = placement.New()
	}
	d := &Director{o: o, moveDue: make(chan struct{}, 1), statusDue: make(chan struct{}, 1)}
	// The connections of this node ended with its last process. Only other nodes may still count on the
	// consents of that process.
	var silence time.Duration
	if o.Peers == nil {
		d.o.LeaseFile = ""
	} else {
		saved, err := readLease(o.LeaseFile)
		if err != nil {
			return nil, err
		}
		d.saved = saved
		d.self = o.Peers.Self()
		silence = max(saved, settings.Lease+settings.Pause)
	}
	// The decisions are in a directory while records have a place. So that directory also reveals a lost file of records.
	if err := o.Placements.CheckExists(); err != nil && o.Decisions.file.inFolder {
		return nil, err
	}
	_ = o.Decisions.ConvertMigrations(o.Placements) // the next start would make the same records
	o.Placements.AbortSwitches(d.self)
	if err := d.blockRollback(o.Placements.Placed() > 0); err != nil {
		return nil, err
	}
	d.voter = newVoter(d.now(), silence)
	d.ctx, d.stop = context.WithCancel(context.Background())
	d.core = core{members: []string{d.self}, links: map[string]*link{}, users: map[uint64]*user{}}
	d.unfinishedRelocations = map[string]int{}
	d.vacancyEnds = map[string]time.Time{}
	d.onLink = func(l *link) { d.start(func(ctx context.Context) { d.runLink(ctx, l) }) }
	d.view = clusterView{
		seen:       map[string]instant{},
		reports:    map[string]report{},
		staying:    map[*user]bool{},
		waiting:    map[uint64]bool{},
		lastQuorum: d.now(),
	}
	d.Configure(settings)
	d.start(d.moveUsers)
	if o.Peers != nil {
		d.start(d.syncDecisions)
		d.start(d.shareStatus)
		d.start(d.watchMembers)
	}
	return d, nil
}

func (d *Director) now() instant { return instant(d.o.Clock()) }

// start runs a loop until Close. After New, d.mu is held.
func (d *Director) start(loop func(context.Context)) {
	if d.ctx.Err() == nil {
		d.loops.Go(func() { loop(d.ctx) })
	}
}

// Close ends the work of the Director. The caller must have closed the users' connections. Voters on other
// nodes forget this node's holds after the lease.
func (d *Director) Close() {
	d.mu.Lock()
	d.stop()
	d.mu.Unlock()
	d.loops.Wait()
	_ = d.o.Placements.Close() // each write was synced
}

// Configure replaces the settings. Users whose server is no longer in its pool must leave it.
func (d *Director) Configure(s Settings) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.rate = max(s.Rate, 1)
	d.grace = cmp.Or(s.Grace, defaults.ServerGracePeriod)
	d.view.settings = nil
	d.setPools(s.Pools)
	switch {
	case !slices.ContainsFunc(s.Pools, func(p Pool) bool { return len(p.Servers) > 0 }):
		s.Voters = nil
		d.view.settings = maps.Clone(s.Shared)
	case d.o.Peers == nil:
		s.Voters = []string{d.self}
	default:
		d.view.settings = sharedSettings(s)
	}
	d.configure(s.Voters, s.Lease, s.Pause)
	d.updateVoters()
	pause.Wake(d.moveDue)
	pause.Wake(d.statusDue)
}

// updateVoters adopts the configured voters if that is possible now. d.mu is held.
func (d *Director) updateVoters() {
	before, used := d.voters.names, d.announced
	d.adoptVoters()
	if used && !slices.Equal(before, d.voters.names) {
		d.o.Log.Info().Strs("voters", d.voters.names).Msg("the new list of voters is in use")
		d.view.others = append(d.view.others, quorum{names: before})
	}
	d.voting.Lock()
	defer d.voting.Unlock()
	d.voter.own = d.terms()
}
