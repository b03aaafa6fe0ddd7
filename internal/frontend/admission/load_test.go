package admission

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

const visibleCores = 32

// A host divides its cores among the steps that compute. Queue.mu guards it.
type host struct {
	cores     float64
	used      time.Duration
	remaining map[*Turn]time.Duration // CPU time, of each step that computes
}

func (h *host) newQueue() *Queue {
	q := New()
	q.cores = coreEstimate{limit: visibleCores, cpuTime: func() (time.Duration, bool) { return h.used, true }}
	q.measure = func() load {
		running := min(len(h.remaining), visibleCores)
		return load{processors: visibleCores, running: running, runnable: len(h.remaining) - running}
	}
	return q
}

// compute gives the steps the CPU time of one tick. It returns the finished ones, and the number of all.
func (h *host) compute(q *Queue) (finished []*Turn, computing int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	computing = len(h.remaining)
	for turn := range h.remaining {
		share := time.Duration(float64(tick) * min(h.cores/float64(computing), 1))
		h.used += share
		h.remaining[turn] -= share
		if h.remaining[turn] <= 0 {
			delete(h.remaining, turn)
			finished = append(finished, turn)
		}
	}
	return finished, computing
}

func TestAdmissionFollowsTheCPUTime(t *testing.T) {
	const (
		cheap     = 2 * time.Millisecond
		expensive = 8 * time.Millisecond // a handshake with RSA-4096
		duration  = time.Second
	)
	for name, c := range map[string]struct {
		cores       float64
		cost        time.Duration
		slowBackend bool // steps never end
		most        int  // that compute at once
	}{
		"a ninth of a core":         {cores: 1.0 / 9, cost: expensive, most: 20},
		"one core":                  {cores: 1, cost: expensive, most: 20},
		"all cores":                 {cores: visibleCores, cost: cheap, most: 8 * visibleCores},
		"one core, a slow backend":  {cores: 1, cost: expensive, slowBackend: true, most: 20},
		"all cores, a slow backend": {cores: visibleCores, cost: cheap, slowBackend: true, most: 8 * visibleCores},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := &host{cores: c.cores, remaining: make(map[*Turn]time.Duration)}
			q := h.newQueue()
			for range visibleCores * duration / c.cost {
				q.Enqueue(t.Context(), FirstStep, 0, func(turn *Turn) { h.remaining[turn] = c.cost })
			}
			var concurrency []int
			for range duration / tick {
				synctest.Sleep(tick)
				finished, computing := h.compute(q)
				concurrency = append(concurrency, computing)
				for _, turn := range finished {
					if !c.slowBackend {
						q.release(turn)
					}
				}
			}
			if most := slices.Max(concurrency); most > c.most {
				t.Errorf("%s: %d steps have computed at once", name, most)
			}
			if usage := float64(h.used) / float64(duration); usage < 0.8*c.cores { // the estimate needs time to grow
				t.Errorf("%s: only %.2f cores were used", name, usage)
			}
		})
	}
}
