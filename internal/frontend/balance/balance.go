// Package balance evens out the clients of a cluster's nodes. Nodes cannot send a client to another
// node. They can only let it go, and the load balancer chooses its next node. So the package watches
// whether the emptier nodes gain clients, and gives up if they do not.
package balance

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/mailbox"
)

const (
	// Round is the time between two groups of released clients.
	Round = time.Second
	// maxStalledRounds is the number of rounds without progress after which Run gives up.
	maxStalledRounds = 60
	// returnRounds is the number of rounds within which a released client is expected to return.
	returnRounds = 60
	// A fair load balancer sends one in n clients to each of n nodes. So Run may release
	// initialBudget*n clients before it needs to see progress, and budgetPerGain*n more for each
	// client that the emptier nodes have gained.
	initialBudget = 20
	budgetPerGain = 4
	// A load balancer uses a new node only after some health checks. So half of the initial budget is
	// spread over this many rounds.
	slowStartRounds = 50
)

// ErrGaveUp is the error of Run if the clients do not spread.
var ErrGaveUp = &mailbox.Error{Kind: mailbox.Cannot, Op: "rebalance", Text: "gave up after a minute without progress: " +
	"the load balancer sends no clients to the emptier nodes, or the fuller nodes have no idle clients"}

// A Cluster has the nodes that accept clients.
type Cluster interface {
	Loads(ctx context.Context) Loads
	// Release disconnects up to n idle clients of a node, and returns their number.
	Release(ctx context.Context, node string, n int) int
}

// Loads describe a Cluster at one moment.
type Loads struct {
	Clients map[string]int // by node
	Busy    bool           // a drain sends clients away, or some were released within the last Round
	Leads   bool           // this node is the one that rebalances continuously, see Keep
}

// A tolerance says how far a node may be from the mean number of clients.
type tolerance struct {
	divisor float64 // a node may differ by mean/divisor
	clients float64 // or by this many clients, if that is more
}

// Rebalancing begins beyond startTolerance, and goes on to stopTolerance. The latter is a little
// narrower, so that the next logout does not start it again.
var (
	startTolerance = tolerance{divisor: 5, clients: 2}
	stopTolerance  = tolerance{divisor: 6, clients: 1}
)

// covers reports whether all nodes are within the tolerance.
func (t tolerance) covers(clients map[string]int) bool {
	mean := float64(sum(clients)) / float64(len(clients))
	allowed := max(mean/t.divisor, t.clients)
	for _, n := range clients {
		if math.Abs(float64(n)-mean) > allowed {
			return false
		}
	}
	return true
}

// Run releases up to rate clients in each Round, until all nodes are within stopTolerance. It
// releases none if they are within startTolerance at the beginning. It waits for the end of a drain,
// however long that takes. In each Round it reports the loads, and the number of clients released
// so far.
func Run(ctx context.Context, c Cluster, rate int, report func(l Loads, released int)) error {
	var current attempt
	released := 0
	goal := startTolerance
	for {
		loads := c.Loads(ctx)
		report(loads, released)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case loads.Busy: // clients are on their way, so the numbers are not final
		case goal.covers(loads.Clients):
			return nil
		case current.stalledRounds >= maxStalledRounds:
			return ErrGaveUp
		default:
			released += current.round(ctx, c, loads.Clients, rate)
			goal = stopTolerance
		}
		pause.Sleep(ctx, Round) // the next round checks ctx
	}
}

// An attempt is the progress with one set of nodes.
type attempt struct {
	nodes         []string // sorted
	total         int      // clients at the beginning
	lackingShare  float64  // the share of all clients that the emptier nodes lacked at the beginning
	gained        int      // the most clients that they have gained since then
	released      int
	rounds        int
	stalledRounds int // since gained has grown
}

// round notes the progress, releases the next clients, and returns their number.
func (a *attempt) round(ctx context.Context, c Cluster, clients map[string]int, rate int) (released int) {
	total := a.expectedTotal(clients, rate)
	mean := float64(total) / float64(len(clients))
	lackingShare := lackingClients(clients, mean) / float64(total)
	nodes := names(clients)
	if !slices.Equal(nodes, a.nodes) { // the first round, or a node has joined or left
		*a = attempt{nodes: nodes, total: total, lackingShare: lackingShare}
	}
	a.noteProgress(lackingShare)

	for node, n := range takeFromFullest(clients, mean, min(rate, a.budget())) {
		released += c.Release(ctx, node, n)
	}
	a.released += released
	a.rounds++
	return released
}

// budget returns the number of clients that may still be released without further progress.
func (a *attempt) budget() int {
	const half = initialBudget / 2
	initial := half + half*min(a.rounds, slowStartRounds)/slowStartRounds
	return len(a.nodes)*(initial+budgetPerGain*a.gained) - a.released
}

// expectedTotal returns the number of clients, including released ones that have not returned yet.
// Without these the mean would sink, and the fuller nodes would follow it until they are empty.
func (a *attempt) expectedTotal(clients map[string]int, rate int) int {
	connected := sum(clients)
	missing := max(a.total-connected, 0)
	releasedLately := min(a.released, rate*returnRounds)
	return connected + min(missing, releasedLately)
}

// noteProgress counts a round in which the emptier nodes lack this share of all clients.
func (a *attempt) noteProgress(lackingShare float64) {
	gained := int(math.Round((a.lackingShare - lackingShare) * float64(a.total)))
	if gained > a.gained {
		a.gained = gained
		a.stalledRounds = 0
	} else {
		a.stalledRounds++
	}
}

// lackingClients returns the number of clients that the nodes below the mean lack.
func lackingClients(clients map[string]int, mean float64) (lacking float64) {
	for _, n := range clients {
		lacking += max(mean-float64(n), 0)
	}
	return lacking
}

// takeFromFullest chooses up to limit clients of the nodes above the mean, and returns their numbers
// by node.
func takeFromFullest(clients map[string]int, mean float64, limit int) map[string]int {
	nodes := names(clients)
	left := maps.Clone(clients)
	taken := map[string]int{}
	for range limit {
		fullest := slices.MaxFunc(nodes, func(x, y string) int { return left[x] - left[y] })
		if float64(left[fullest]) <= mean {
			break
		}
		left[fullest]--
		taken[fullest]++
	}
	return taken
}

func names(clients map[string]int) []string { return slices.Sorted(maps.Keys(clients)) }

func sum(clients map[string]int) (total int) {
	for _, n := range clients {
		total += n
	}
	return total
}
