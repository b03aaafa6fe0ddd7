// Package sharedlogins lets the nodes of a cluster learn from each other's logins: which passwords are
// right, at which addresses users have logged in, and which passwords were wrong
// (docs/internals/design/logins.md#shared-logins). It also keeps nodes from checking guesses for
// the same user or address at the same time: a delayed login first gets a Lease from one node, the
// coordinator (docs/internals/design/logins.md#throttling). Memory.Share runs the exchange with the
// other nodes.
package sharedlogins

import (
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
)

// maxUnsent is the length of each queue of messages to other nodes.
const maxUnsent = 500

// A Memory has the logins that a node knows. It may be used from any number of goroutines.
type Memory struct {
	passwords *passwords
	addresses *set
	leases    leaseTable                 // used while this node is the coordinator
	cluster   atomic.Pointer[membership] // nil unless Share runs

	failures chan Failure  // to be sent
	ended    chan Lease    // to be sent
	wake     chan struct{} // gets a value when there is something for takeNews

	mu        sync.Mutex
	listeners []func(Failure)
}

// A Failure is a login with a wrong password.
type Failure struct {
	User string       `json:"user"`
	From netip.Prefix `json:"from"`
	// Guess is part of a keyed hash, by which a repeated password is recognised.
	Guess uint64 `json:"guess"`
}

// New returns a Memory that keeps passwords and addresses for the given times after their last
// login.
func New(passwordLife, addressLife time.Duration) *Memory {
	wake := make(chan struct{}, 1) // for passwords too
	return &Memory{
		passwords: &passwords{digests: set{life: passwordLife, wake: wake}},
		addresses: &set{life: addressLife, wake: make(chan struct{}, 1)},
		failures:  make(chan Failure, maxUnsent),
		ended:     make(chan Lease, maxUnsent),
		wake:      wake,
	}
}

// Known reports whether the user has logged in from a network.
func (m *Memory) Known(user string, from netip.Prefix) bool {
	return m.addresses.has(digestOf(from.String(), user))
}

// AddKnown notes a login of the user from a network.
func (m *Memory) AddKnown(user string, from netip.Prefix) {
	m.addresses.add(digestOf(from.String(), user))
}

// AddFailure passes a wrong password on to the other nodes. It never waits, and drops f if the
// queue is full, as it stays on a node without a cluster.
func (m *Memory) AddFailure(f Failure) {
	select {
	case m.failures <- f:
	default:
	}
	pause.Wake(m.wake)
}

// OnFailure adds a function that gets the wrong passwords of other nodes.
func (m *Memory) OnFailure(listener func(Failure)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.listeners = append(m.listeners, listener)
}

// notify passes the failures of another node to the listeners.
func (m *Memory) notify(failures []Failure) {
	m.mu.Lock()
	listeners := slices.Clone(m.listeners)
	m.mu.Unlock()
	for _, listener := range listeners {
		for _, f := range failures {
			listener(f)
		}
	}
}
