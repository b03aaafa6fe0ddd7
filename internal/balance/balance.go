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

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/pause"
	"github.com/starling-mail/starling/mailbox"
)

const (
	// Round is the time between two groups of released clients.
	Round = time.Second
	// patience is the number of rounds without progress after which Run gives up.
	patience = 60
	// A fair balancer sends one in n clients to each of n nodes. So Run releases trial*n clients
	// before it needs to see progress, and price*n more for each client that emptier nodes have gained.
	trial, price = 20, 4
	// firstPause is the time for which Keep rests after it has given up. It doubles each time.
	firstPause = 5 * time.Minute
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
	Leads   bool           // this node is the one that rebalances continuously
}

// Run releases up to rate clients in each Round, until all nodes are within a fifth of the mean. It
// reports the loads and the number of clients released so far in each Round.
func Run(ctx context.Context, c Cluster, rate int, report func(l Loads, released int)) error {
	var a attempt
	// Once begun, go a little further than a fifth, so that the next logout does not start it again.
	for released, part, slack := 0, 5.0, 2.0; ; part, slack = 6, 1 {
		l := c.Loads(ctx)
		report(l, released)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case l.Busy:
		case even(l.Clients, part, slack):
			return nil
		case a.stalled >= patience:
			return ErrGaveUp
		default:
			for node, n := range a.next(maps.Clone(l.Clients), rate) {
				n = c.Release(ctx, node, n)
				a.released, released = a.released+n, released+n
			}
		}
		pause.Sleep(ctx, Round)
	}
}

// Keep calls Run whenever the nodes are uneven and this node leads, until ctx ends. It does nothing
// while rate returns 0.
func Keep(ctx context.Context, c Cluster, rate func() int, log zerolog.Logger) {
	var failed []string // the nodes at the last failure; other nodes are worth a new attempt at once
	var retry time.Time
	rest, uneven := firstPause, 0
	for pause.Sleep(ctx, 2*Round) == nil {
		began := rate()
		if began == 0 {
			continue
		}
		l := c.Loads(ctx)
		if uneven++; !l.Leads || even(l.Clients, 5, 2) {
			uneven = 0
		}
		if !slices.Equal(names(l.Clients), failed) || even(l.Clients, 6, 1) {
			rest, retry = firstPause, time.Time{}
		}
		if uneven < 2 || time.Now().Before(retry) { // one look may catch a burst of short connections
			continue
		}
		log.Info().Interface("clients", l.Clients).Msg("rebalancing")
		running, stop := context.WithCancel(ctx)
		err := Run(running, c, began, func(now Loads, _ int) {
			if l = now; !l.Leads || rate() != began {
				stop()
			}
		})
		stop()
		if err == ErrGaveUp {
			log.Warn().Err(err).Interface("clients", l.Clients).Dur("pause", rest).Msg("clients cannot be rebalanced")
			failed, retry, rest = names(l.Clients), time.Now().Add(rest), 2*rest
		} else if err == nil {
			log.Info().Interface("clients", l.Clients).Msg("rebalanced")
		}
	}
}

// An attempt is the progress with one set of nodes.
type attempt struct {
	nodes    []string
	total    int     // clients at the beginning
	lack     float64 // the share of all clients that the emptier nodes lacked at the beginning
	gained   int     // the most clients that they have gained since then
	released int
	stalled  int // rounds since gained has grown
}

// next returns the number of clients that each node should release now. It changes clients.
func (a *attempt) next(clients map[string]int, rate int) map[string]int {
	// Released clients that have not returned yet still count. Otherwise the mean would sink, and the
	// fuller nodes would follow it until they are empty.
	total := sum(clients)
	total += min(max(a.total-total, 0), a.released, rate*patience)
	mean, lack := float64(total)/float64(len(clients)), 0.0
	for _, n := range clients {
		lack += max(mean-float64(n), 0) / float64(total)
	}
	if nodes := names(clients); !slices.Equal(nodes, a.nodes) {
		*a = attempt{nodes: nodes, total: total, lack: lack}
	}
	a.stalled++
	if gained := int(math.Round((a.lack - lack) * float64(a.total))); gained > a.gained {
		a.gained, a.stalled = gained, 0
	}
	release := map[string]int{}
	for range min(rate, len(clients)*(trial+price*a.gained)-a.released) {
		fullest := slices.MaxFunc(a.nodes, func(x, y string) int { return clients[x] - clients[y] })
		if float64(clients[fullest]) <= mean {
			break
		}
		clients[fullest]--
		release[fullest]++
	}
	return release
}

// even reports whether no node differs from the mean by more than a part of it, or by slack clients.
func even(clients map[string]int, part, slack float64) bool {
	mean := float64(sum(clients)) / float64(len(clients))
	for _, n := range clients {
		if math.Abs(float64(n)-mean) > max(mean/part, slack) {
			return false
		}
	}
	return true
}

func names(clients map[string]int) []string { return slices.Sorted(maps.Keys(clients)) }

func sum(clients map[string]int) (total int) {
	for _, n := range clients {
		total += n
	}
	return total
}
