// Package durabletest is the test suite for durable groups. Every store with groups must pass it,
// with several nodes.
package durabletest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/mailstore"
)

// Nodes are at least three nodes that share their mail.
type Nodes struct {
	Stores []mailstore.Store // Stores[i] publishes on Buses[i]
	Buses  []*eventbus.Bus   // events published on one reach the others
	// Options for the runners. Short times make the suite fast in real time. The suite itself sets
	// Sources, Node and Bus.
	Options durable.Options
}

// Run runs the suite. The function open returns nodes, and closes them when t ends. It may use the
// same store for all tests.
func Run(t *testing.T, open func(t *testing.T) Nodes) {
	run(t, open, func(t *testing.T, f func(*testing.T)) { f(t) })
}

// RunFake runs the suite in fake time: each test, with its nodes, in a bubble of testing/synctest.
func RunFake(t *testing.T, open func(t *testing.T) Nodes) { run(t, open, synctest.Test) }

func run(t *testing.T, open func(t *testing.T) Nodes, in func(*testing.T, func(*testing.T))) {
	for _, b := range []struct {
		name string
		test func(f *fixture)
	}{
		{"OneNode", oneNode},
		{"Order", order},
		{"Parallel", parallel},
		{"GroupsIndependent", groupsIndependent},
		{"SameNameRefused", sameNameRefused},
		{"SomeNodesOnly", someNodesOnly},
		{"BacklogLeft", backlogLeft},
		{"Retried", retried},
		{"DeadLetter", deadLetter},
		{"OthersGoOn", othersGoOn},
		{"Neighbours", neighbours},
		{"SystemDown", systemDown},
		{"SomeAccepted", someAccepted},
		{"Panic", panics},
		{"Redelivery", redelivery},
		{"ListenerPauses", listenerPauses},
		{"Rebuild", rebuild},
		{"EventsMissed", eventsMissed},
		{"HolderKilled", holderKilled},
		{"LeaseLost", leaseLost},
		{"HandOver", handOver},
	} {
		t.Run(b.name, func(t *testing.T) {
			in(t, func(t *testing.T) { b.test(newFixture(t, open(t))) })
		})
	}
}

// timeout returns a channel that receives after the time limit for an event in a test.
func (f *fixture) timeout() <-chan time.Time { return time.After(100 * f.nodes.Options.Lease) }
