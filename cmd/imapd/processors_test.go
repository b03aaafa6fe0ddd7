package main

import (
	"context"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/starling-mail/starling/config"
)

func withStore(kind string) *config.Config {
	c := new(config.Config)
	c.Store.Kind = kind
	return c
}

func TestAddProcessor(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
	defer runtime.GOMAXPROCS(before)
	for _, test := range []struct {
		variable, store string
		added           int
	}{
		{"", config.StorePostgres, 1},
		{"7", config.StorePostgres, 0},
		{"", config.StoreNone, 0},
	} {
		t.Setenv("GOMAXPROCS", test.variable)
		runtime.GOMAXPROCS(before)
		addProcessor(withStore(test.store))
		if got := runtime.GOMAXPROCS(0) - before; got != test.added {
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
