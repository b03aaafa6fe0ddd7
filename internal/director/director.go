package director

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/ask"
	"github.com/starling-mail/starling/internal/health"
	"github.com/starling-mail/starling/internal/pause"
	"github.com/starling-mail/starling/mailbox"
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
	// Health gets the results of the traffic to the servers. Nil: only probes count.
	Health *health.Monitor
	// LeaseFile keeps the longest lease that this node's voter has promised. Empty: no file.
	LeaseFile string
	// Clock returns the time since any fixed moment. Nil: the system's clock that counts suspensions.
	Clock func() time.Duration
	Log   zerolog.Logger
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

	moveDue, statusDue chan struct{} // see signal
	// expiry is the result of core.expire. Until then, Hold.Held needs no lock.
	expiry atomic.Int64

	mu sync.Mutex
	core
	rate  int
	pools map[string]*pool
	view  clusterView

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
	d := &Director{o: o, moveDue: make(chan struct{}, 1), statusDue: make(chan struct{}, 1)}
	// The connections of this node ended with its last process. Only other nodes may still count on the
	// consents of that process.
	var silence time.Duration
	if o.Peers == nil {
		d.o.LeaseFile = ""
	} else {
		var err error
		if d.saved, err = readLease(o.LeaseFile); err != nil {
			return nil, err
		}
		d.self, silence = o.Peers.Self(), max(d.saved, settings.Lease+settings.Pause)
	}
	d.voter = newVoter(d.now(), silence)
	d.ctx, d.stop = context.WithCancel(context.Background())
	d.core = core{members: []string{d.self}, links: map[string]*link{}, users: map[uint64]*user{}}
	d.onLink = func(l *link) { d.start(func(ctx context.Context) { d.runLink(ctx, l) }) }
	d.view = clusterView{seen: map[string]instant{}, reports: map[string]report{}, waiting: map[uint64]bool{}, heard: d.now()}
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
}

// Configure replaces the settings. Users whose server is no longer in its pool must leave it.
func (d *Director) Configure(s Settings) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.rate, d.view.settings = max(s.Rate, 1), nil
	d.setPools(s.Pools)
	switch {
	case !slices.ContainsFunc(s.Pools, func(p Pool) bool { return len(p.Servers) > 0 }):
		s.Voters = nil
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

// Answer answers a request of another node (package ask).
func (d *Director) Answer(_ context.Context, from string, b []byte) ([]byte, error) {
	kind, err := mailbox.Cannot, errFormat
	switch {
	case len(b) == 0:
	case b[0] == ask.VotesOnTerms, b[0] == ask.Votes:
		kind = mailbox.Unavailable // any other kind would make the node ask again without its terms
		var q request
		var r reply
		if q, err = parseRequest(b); err != nil {
			break
		}
		if r, err = d.vote(&q); err == nil {
			return r.bytes(&q), nil
		}
	case b[0] == ask.Decisions && len(b) == 1+sha256.Size:
		if [sha256.Size]byte(b[1:]) == d.o.Decisions.digest() {
			return nil, nil
		}
		return json.Marshal(d.o.Decisions.all())
	case b[0] == ask.Decision:
		var decision Decision
		if err = json.Unmarshal(b[1:], &decision); err == nil {
			d.o.Decisions.merge([]Decision{decision})
			return nil, d.o.Decisions.save()
		}
	case b[0] == ask.Status:
		var r report
		if err = json.Unmarshal(b[1:], &r); err == nil {
			d.receiveStatus(from, r)
			return nil, nil
		}
	}
	return nil, &mailbox.Error{Kind: kind, Op: "answer", Err: err}
}

// tellAll sends a value to all other nodes at the same time, and returns the nodes that have answered.
func (d *Director) tellAll(ctx context.Context, limit time.Duration, kind byte, value any) (reached []string) {
	b, _ := json.Marshal(value) // numbers, strings and present times cannot fail
	b = append([]byte{kind}, b...)
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	names := d.o.Peers.Others()
	var asking sync.WaitGroup
	for i, name := range names {
		asking.Go(func() {
			if _, err := d.o.Peers.Ask(ctx, name, b); err != nil {
				names[i] = ""
			}
		})
	}
	asking.Wait()
	return slices.DeleteFunc(names, func(name string) bool { return name == "" })
}

// Decided returns the value of a decision, or an empty string.
func (d *Director) Decided(key string) string { return d.o.Decisions.Get(key) }

// Decide makes a decision on all nodes. An empty value withdraws it. Decide returns the voters and the
// recent members that it has not reached: they learn of it as soon as they are connected again.
func (d *Director) Decide(ctx context.Context, key, value string) (missing []string, err error) {
	decision, err := d.o.Decisions.decide(key, value, d.self)
	if err != nil || d.o.Peers == nil {
		return nil, err
	}
	d.mu.Lock()
	all := slices.Concat(d.o.Peers.Others(), d.configured.names, slices.Collect(maps.Keys(d.view.seen)))
	lease := d.lease
	d.mu.Unlock()
	reached := append(d.tellAll(ctx, lease, ask.Decision, decision), d.self)
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(name string) bool { return slices.Contains(reached, name) }), nil
}

// syncDecisions compares the decisions with those of the other nodes, whenever these nodes change, and
// now and then.
func (d *Director) syncDecisions(ctx context.Context) {
	for ctx.Err() == nil {
		changed := d.o.Peers.Changed()
		d.mu.Lock()
		lease := d.lease
		d.mu.Unlock()
		for _, name := range d.o.Peers.Others() {
			if err := d.compareDecisions(ctx, name, lease); err != nil && ctx.Err() == nil {
				d.o.Log.Info().Err(err).Str("peer", name).Msg("cannot compare the decisions about servers and users with another node")
			}
		}
		sleep(ctx, lease+rand.N(lease), changed)
	}
}

func (d *Director) compareDecisions(ctx context.Context, name string, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	digest := d.o.Decisions.digest()
	b, err := d.o.Peers.Ask(ctx, name, append([]byte{ask.Decisions}, digest[:]...))
	if err != nil || len(b) == 0 {
		return err
	}
	var list []Decision
	if err := json.Unmarshal(b, &list); err != nil {
		return fmt.Errorf("%w: %w", errFormat, err)
	}
	d.o.Decisions.merge(list)
	return d.o.Decisions.save()
}
