package node

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/config"
)

// trimEvery is the interval between two checks in trimMemory.
const trimEvery = 10 * time.Second

// trimMemory returns memory to the operating system whenever the server becomes quiet, until ctx ends.
// Many logins in a short time leave garbage. Thousands of idle clients allocate nothing, so the
// next garbage collection may be minutes away. A busy server collects often enough by itself.
func trimMemory(ctx context.Context) {
	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}}
	var heap heapHistory
	for pause.Sleep(ctx, trimEvery) == nil {
		metrics.Read(samples)
		allocated := samples[0].Value.Uint64()
		live := samples[1].Value.Uint64()
		due := heap.observe(allocated, live)
		if due {
			debug.FreeOSMemory()
		}
	}
}

// backgroundAllocation is more than a node without active clients allocates in one interval, for
// its status and for scrapes of its metrics.
const backgroundAllocation = 4 << 20

// A heapHistory has the totals of bytes that the process had allocated at two earlier moments.
type heapHistory struct {
	atLastCheck uint64
	atLastTrim  uint64
}

// observe records a check, and reports whether the caller should trim now.
func (h *heapHistory) observe(allocated, live uint64) (due bool) {
	// A collection reads the whole live heap, so the measure of "little" grows with it.
	little := max(live/16, backgroundAllocation)
	quiet := allocated-h.atLastCheck < little
	worthwhile := allocated-h.atLastTrim > 2*little
	h.atLastCheck = allocated
	if !quiet || !worthwhile {
		return false
	}
	h.atLastTrim = allocated
	return true
}

const (
	defaultGCPercent = 100 // Go's default of GOGC
	leastGCPercent   = 40
	// leastHeadroom is the garbage that a heap may always gather. Collecting a small heap more often
	// would save little.
	leastHeadroom = 16 << 20
)

// limitGarbage lowers GOGC as the heap of a proxy grows, until ctx ends. The objects of idle clients
// lie between the garbage of their logins, and Go moves no objects, so trimMemory cannot return
// these gaps. A node with the built-in store keeps the default: its commands allocate much more.
func (s *Server) limitGarbage(ctx context.Context) {
	samples := []metrics.Sample{{Name: "/gc/gogc:percent"}, {Name: "/gc/heap/live:bytes"}}
	metrics.Read(samples)
	chosenByOperator := os.Getenv("GOGC") != "" || samples[0].Value.Uint64() != defaultGCPercent
	if chosenByOperator || s.config.Load().Store.Kind != config.StoreNone {
		return
	}
	percent := defaultGCPercent
	for pause.Sleep(ctx, trimEvery) == nil {
		metrics.Read(samples)
		wanted := gcPercent(samples[1].Value.Uint64())
		if wanted != percent {
			percent = wanted
			debug.SetGCPercent(percent)
		}
	}
	if percent != defaultGCPercent {
		debug.SetGCPercent(defaultGCPercent)
	}
}

// gcPercent returns the value of GOGC for a live heap of this size in bytes.
func gcPercent(live uint64) int {
	if live <= leastHeadroom {
		return defaultGCPercent
	}
	return max(int(100*leastHeadroom/live), leastGCPercent)
}
