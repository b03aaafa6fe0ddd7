package balance

import (
	"context"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/backoff"
	"github.com/starling-mail/starling/internal/base/pause"
)

const (
	// pollInterval is the time between two polls of the loads while the nodes are even.
	pollInterval = 2 * Round
	// minUnevenPolls is the number of polls in a row that must find the nodes uneven. A single one may
	// catch a burst of short connections.
	minUnevenPolls = 2
	// After giving up, Keep pauses for firstPause, and twice as long each further time. Each attempt
	// disconnects clients in vain if the load balancer is the cause.
	firstPause = 5 * time.Minute
	maxPause   = 7 * 24 * time.Hour
)

// Keep calls Run whenever the nodes are uneven and this node leads, until ctx ends. It does nothing
// while rate returns 0.
func Keep(ctx context.Context, c Cluster, rate func() int, log zerolog.Logger) {
	k := keeper{cluster: c, rate: rate, log: log}
	for pause.Sleep(ctx, pause.Aligned(pollInterval)) == nil {
		k.poll(ctx)
	}
}

// A keeper is the state of Keep.
type keeper struct {
	cluster Cluster
	rate    func() int
	log     zerolog.Logger

	unevenPolls int       // in a row
	failures    int       // how often Run has given up with failedNodes
	failedNodes []string  // sorted
	retryAt     time.Time // the end of the pause after the last failure
}

// poll reads the loads, and rebalances if that is due.
func (k *keeper) poll(ctx context.Context) {
	rate := k.rate()
	if rate == 0 {
		return
	}
	loads := k.cluster.Loads(ctx)
	if loads.Leads && !startTolerance.covers(loads.Clients) {
		k.unevenPolls++
	} else {
		k.unevenPolls = 0
	}
	// Earlier failures say nothing about other nodes, nor about clients that have spread since.
	if !slices.Equal(names(loads.Clients), k.failedNodes) || stopTolerance.covers(loads.Clients) {
		k.failures = 0
		k.retryAt = time.Time{}
	}
	if k.unevenPolls >= minUnevenPolls && !time.Now().Before(k.retryAt) {
		k.rebalance(ctx, loads, rate)
	}
}

// rebalance calls Run. It stops early if another node leads, or a reload changes the rate.
func (k *keeper) rebalance(ctx context.Context, loads Loads, rate int) {
	k.log.Info().Interface("clients", loads.Clients).Msg("rebalancing")
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	err := Run(ctx, k.cluster, rate, func(latest Loads, _ int) {
		loads = latest
		if !loads.Leads || k.rate() != rate {
			stop()
		}
	})
	switch err {
	case nil:
		k.log.Info().Interface("clients", loads.Clients).Msg("rebalanced")
	case ErrGaveUp:
		k.failures++
		k.failedNodes = names(loads.Clients)
		delay := backoff.Delay(firstPause, maxPause, k.failures)
		k.retryAt = time.Now().Add(delay)
		k.log.Warn().Err(err).Interface("clients", loads.Clients).Dur("pause", delay).Msg("clients cannot be rebalanced")
	}
}
