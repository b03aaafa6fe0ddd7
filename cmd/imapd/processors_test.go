package main

import (
	"context"
	"runtime"
	"slices"
	"testing"
	"testing/fstest"
	"time"

	"github.com/starling-mail/starling/internal/config"
)

func withStore(kind string) *config.Config {
	c := new(config.Config)
	c.Store.Kind = kind
	return c
}

func TestAddProcessor(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
	defer runtime.GOMAXPROCS(before)
	file := func(name, content string) fstest.MapFS { return fstest.MapFS{name: {Data: []byte(content)}} }
	for _, test := range []struct {
		variable, store string
		cgroups         fstest.MapFS
		added           int
	}{
		{"", config.StorePostgres, nil, 1},
		{"7", config.StorePostgres, nil, 0},
		{"", config.StoreNone, nil, 0},
		{"", config.StorePostgres, file("cpu.max", "max 100000\n"), 1},
		{"", config.StorePostgres, file("cpu.max", "100000 100000\n"), 0},
		{"", config.StorePostgres, file("cpu/cpu.cfs_quota_us", "-1\n"), 1},
		{"", config.StorePostgres, file("cpu/cpu.cfs_quota_us", "50000\n"), 0},
	} {
		t.Setenv("GOMAXPROCS", test.variable)
		runtime.GOMAXPROCS(runtime.NumCPU())
		addProcessor(withStore(test.store), test.cgroups)
		if got := runtime.GOMAXPROCS(0) - runtime.NumCPU(); got != test.added {
			t.Errorf("%+v: %d processors were added", test, got)
		}
	}
}

// The operator's choice has priority, and a store needs its processors for searches.
func TestProcessorsAreNotScaled(t *testing.T) {
	for variable, store := range map[string]string{"7": config.StoreNone, "": config.StorePostgres} {
		t.Setenv("GOMAXPROCS", variable)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		scaleProcessors(ctx, withStore(store))
		if ctx.Err() != nil {
			t.Errorf("GOMAXPROCS=%q and the store %s: the processors were scaled", variable, store)
		}
		cancel()
	}
}

func TestProcessorScaler(t *testing.T) {
	little := processLoad{cpuTime: lowCPUTime, longWaits: toleratedWaits}
	moderate := processLoad{cpuTime: highCPUTime}
	high := processLoad{cpuTime: highCPUTime + 1}
	crowded := processLoad{longWaits: toleratedWaits + 1}
	downloads := processLoad{cpuTime: lowCPUTime + 1, longWaits: 1}
	quiet := slices.Repeat([]processLoad{little}, quietIntervals)
	almostQuiet := quiet[1:]
	for _, test := range []struct {
		name    string
		history []processLoad
		single  bool
	}{
		{"shortly after the start", almostQuiet, false},
		{"little work", quiet, true},
		{"moderate load keeps one processor", slices.Concat(quiet, []processLoad{moderate}), true},
		{"moderate load keeps all processors", slices.Concat(almostQuiet, []processLoad{moderate}, almostQuiet), false},
		{"high load", slices.Concat(quiet, []processLoad{high}), false},
		{"a crowded machine", slices.Concat(quiet, []processLoad{crowded}), false},
		{"downloads on a crowded machine", slices.Concat(quiet, []processLoad{downloads}), false},
		{"a large heap", slices.Concat(quiet, slices.Repeat([]processLoad{{liveHeap: largeHeap + 1}}, 2*quietIntervals)), false},
		{"a pause in high load", slices.Concat(quiet, []processLoad{high}, almostQuiet), false},
		{"after high load", slices.Concat(quiet, []processLoad{high}, quiet), true},
	} {
		var scaler processorScaler
		for _, l := range test.history {
			scaler.observe(l)
		}
		if scaler.single != test.single {
			t.Errorf("%s: one processor: %t", test.name, scaler.single)
		}
	}
}
