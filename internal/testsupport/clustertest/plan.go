package clustertest

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/eventbus/codec"
)

// A plan holds the parameters that follow from a seed.
type plan struct {
	seed             uint64
	calm             bool // no faults; then notifications must be immediate
	nodes            int
	workers, idlers  int
	lanes            cluster.Lanes
	interest         bool
	linger           time.Duration // Options.InterestLinger
	codecs           []codec.Codec // assigned to the nodes in turn
	quality          Quality
	gossipEvery      time.Duration
	givenUp          time.Duration
	rejoin           time.Duration
	repairInterval   time.Duration
	queue, busQueue  int
	budget           int64
	latency          time.Duration // usual upper limit for calls of the store
	think            time.Duration // upper limit for a worker's pause between commands
	chaos            time.Duration // duration of the phase with changes and faults
	faults           int
	users, mailboxes int
	lease, record    time.Duration // of the durable group
	hurried          bool          // the bus notifies the group of new events immediately
}

const bothLanes = cluster.Streams | cluster.Broadcasts

var laneNames = map[cluster.Lanes]string{cluster.Streams: "streams", cluster.Broadcasts: "broadcasts", bothLanes: "both lanes"}

// codecMixes are the possible values of plan.codecs.
var codecMixes = [][]codec.Codec{{codec.MessagePack}, {codec.JSON}, {codec.MessagePack, codec.JSON}}

// newPlan draws the values in a fixed order. Another order would change the meaning of all seeds.
func newPlan(seed uint64) *plan {
	r := newRandom(seed, "plan")
	p := &plan{
		seed:           seed,
		calm:           r.IntN(6) == 0,
		nodes:          pick(r, 3, 3, 3, 5, 5, 9),
		lanes:          pick(r, cluster.Streams, cluster.Broadcasts, bothLanes, bothLanes),
		codecs:         pick(r, codecMixes...),
		gossipEvery:    between(r, 20*time.Millisecond, 80*time.Millisecond),
		givenUp:        between(r, time.Second, 3*time.Second),
		rejoin:         between(r, 500*time.Millisecond, 2*time.Second),
		repairInterval: 2 * time.Second,
		queue:          pick(r, 4, 64, 1024),
		busQueue:       pick(r, 16, 1024),
		budget:         pick(r, int64(1), 64<<20),
		latency:        pick(r, 0, 0, 2*time.Millisecond, 20*time.Millisecond, 60*time.Millisecond),
		think:          pick(r, 20*time.Millisecond, 100*time.Millisecond, 300*time.Millisecond),
		chaos:          between(r, 2*time.Second, pick[time.Duration](r, 5, 5, 5, 5, 5, 5, 5, 25)*time.Second),
		users:          pick(r, 1, 2),
		mailboxes:      pick(r, 1, 2, 2, 8),
	}
	p.quality = Quality{
		MinDelay:  50 * time.Microsecond,
		MaxDelay:  pick(r, time.Millisecond, 20*time.Millisecond),
		LateDelay: 500 * time.Millisecond,
	}
	p.interest = p.lanes != cluster.Broadcasts && r.IntN(2) == 0
	p.linger = between(r, 50*time.Millisecond, 2*time.Second)
	p.workers = 2 + r.IntN(3)
	p.idlers = 2 + r.IntN(4)
	if !p.calm {
		p.faults = r.IntN(8)
		p.quality.Drop = pick(r, 0, 0.1, 0.5)
		p.quality.Repeat = pick(r, 0, 0.3)
		p.quality.Late = pick(r, 0, 0.3)
	}
	p.lease = between(r, time.Second, 3*time.Second)
	p.record = between(r, 10*time.Millisecond, 500*time.Millisecond)
	p.hurried = r.IntN(2) == 0
	return p
}

func pick[T any](r *rand.Rand, list ...T) T { return list[r.IntN(len(list))] }

// String describes the plan.
func (p *plan) String() string {
	return fmt.Sprintf("seed %d: without faults: %v, %d nodes, ", p.seed, p.calm, p.nodes) +
		fmt.Sprintf("%d workers and %d other clients ", p.workers, p.idlers) +
		fmt.Sprintf("on %d mailboxes of %d users, ", p.mailboxes, p.users) +
		fmt.Sprintf("%s, interest mode: %v, codecs %v, ", laneNames[p.lanes], p.interest, p.codecs) +
		fmt.Sprintf("%d faults in %v; links %+v; ", p.faults, p.chaos, p.quality) +
		fmt.Sprintf("store calls take up to %v, workers pause up to %v, ", p.latency, p.think) +
		fmt.Sprintf("gossip every %v, silent nodes removed after %v, ", p.gossipEvery, p.givenUp) +
		fmt.Sprintf("queue limits: %d events of a stream, %d of the bus", p.queue, p.busQueue)
}

// settling returns the time within which all clients must learn of a change if the network works.
func (p *plan) settling() time.Duration {
	// Gossip selects its receivers at random and may miss a node, which then learns of the change
	// from the feed.
	if !p.calm || p.lanes == cluster.Broadcasts {
		return p.repairInterval
	}
	return 10*p.quality.MaxDelay + 30*p.latency + 250*time.Millisecond
}
