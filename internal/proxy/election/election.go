package election

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/mailbox"
)

// Peers are the other nodes, see cluster.Peers. An error of Ask that is a *mailbox.Error, of another
// kind than Unavailable, means that the node takes no part in elections.
type Peers interface {
	// Self returns this node's name.
	Self() string
	// Others returns the names of the other nodes that answer requests.
	Others() []string
	// Changed returns a channel that is closed at the next change of Others. After that, call
	// Changed again for a new channel.
	Changed() <-chan struct{}
	// Ask sends a request to another node and returns its reply. If ctx ends first, Ask returns an
	// error. Even after an error, the other node may have handled the request or may handle it later.
	Ask(ctx context.Context, to string, request []byte) ([]byte, error)
}

// Options configure an Election. One goroutine calls both functions, without a lock. They may call
// methods of the Election, except Close.
type Options struct {
	Peers Peers
	// Takeover is the longest wait for an answer of another node, and for an event that it owes.
	Takeover time.Duration
	// Separate makes this node compete only with others that have set it. A node whose events nobody
	// stores must not lead those whose events matter.
	Separate bool
	// Changed is called after the result of Leads has changed for a mailbox.
	Changed func(box mailbox.ID)
	// Publish gets the events that Submit has kept, if no other node publishes them.
	Publish func(events []mailbox.Event)
	Log     zerolog.Logger
}

// An Election is one node's part in the elections of all mailboxes. Any number of goroutines may
// use it. Only Close waits.
type Election struct {
	o        Options
	self     string
	instance uint64 // distinguishes this process from earlier ones with the same name
	running  context.Context
	stop     context.CancelFunc
	work     sync.WaitGroup
	wake     chan struct{} // there is something for notify

	mu          sync.Mutex
	members     map[string]*member // the other nodes
	homes       []home             // the nodes that take claims, including this one
	candidacies map[mailbox.ID]*candidacy
	leaders     map[mailbox.ID]string // of the mailboxes whose home is this node
	links       map[string]*link
	serial      uint64 // numbers the requests and the questions

	changed    []mailbox.ID    // for Options.Changed
	outbox     []mailbox.Event // for Options.Publish
	publishing bool            // events of outbox are being published
}

// New returns an Election that follows o.Peers until Close.
func New(o Options) *Election {
	e := &Election{
		o:           o,
		self:        o.Peers.Self(),
		instance:    rand.Uint64(),
		wake:        make(chan struct{}, 1),
		candidacies: map[mailbox.ID]*candidacy{},
		leaders:     map[mailbox.ID]string{},
		links:       map[string]*link{},
	}
	e.running, e.stop = context.WithCancel(context.Background())
	changed := e.updateMembers()
	e.work.Go(func() { e.followMembers(changed) })
	e.work.Go(e.notify)
	return e
}

// Close publishes the events that no other node has confirmed, and ends the Election.
func (e *Election) Close() {
	e.mu.Lock()
	e.stop()
	e.mu.Unlock()
	e.work.Wait()

	e.mu.Lock()
	for _, c := range e.candidacies {
		e.publishHeld(c)
	}
	e.mu.Unlock()
	e.publishOutbox()
}

// Watch says that this node watches a mailbox. Each call needs one Unwatch. line is the Line of the
// mailbox's Changes if that is the same on all nodes, and otherwise 0.
func (e *Election) Watch(box mailbox.ID, line uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	c := e.candidacies[box]
	if c != nil {
		if c.watches == 0 {
			c.since = time.Now()
		}
		c.watches++
		return
	}
	c = &candidacy{box: box, watches: 1, since: time.Now(), able: true}
	c.line = line
	e.candidacies[box] = c
	e.claim(c, "")
}

// Unwatch undoes one Watch.
func (e *Election) Unwatch(box mailbox.ID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	c := e.candidacies[box]
	if c == nil || c.watches == 0 {
		return
	}
	c.watches--
	e.settle(c)
}

// SetAble says whether this node finds the changes of a watched mailbox at present. A leader that
// is not able yields to any node that is.
func (e *Election) SetAble(box mailbox.ID, able bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	c := e.candidacies[box]
	if c == nil || c.able == able {
		return
	}
	c.able = able
	if able && c.role == leader {
		e.doubtLead(c)
	}
	e.settle(c)
}

// Leads reports whether this node watches a mailbox, and knows of no other leader.
func (e *Election) Leads(box mailbox.ID) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	c := e.candidacies[box]
	return c != nil && c.watches > 0 && c.role != standby
}

// HasStandby reports whether another node has relied on this one as the leader of a mailbox.
func (e *Election) HasStandby(box mailbox.ID) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	c := e.candidacies[box]
	return c != nil && len(c.standbys) > 0
}

// Submit takes a change that this node has found in a watched mailbox. If the result is true, the
// caller must publish it. Otherwise either Options.Publish gets it later, or has got it, or the
// leader is another node.
func (e *Election) Submit(event mailbox.Event) (publish bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	c := e.candidacies[event.Mailbox]
	if c == nil || c.repeats(event) {
		return false
	}
	if c.role == leader && !c.able { // its watcher has just recovered
		e.doubtLead(c)
	}
	overtakes := e.publishing || len(e.outbox) > 0
	if c.role == leader && !overtakes {
		return true
	}
	c.held = append(c.held, heldChange{event: event, found: time.Now()})
	if c.role == leader || len(c.held) > maxHeld {
		e.publishHeld(c)
	}
	e.settle(c)
	return false
}

// Keep takes a change that another watcher on this node has found than the one whose changes go to
// Submit. It is published if that watcher, or the leader, ends before it finds the change.
func (e *Election) Keep(event mailbox.Event) {
	e.mu.Lock()
	defer e.mu.Unlock()
	c := e.candidacies[event.Mailbox]
	if c != nil {
		c.keep(event)
		e.awaitLeader(c)
	}
}

// EndSubmitter says that the watcher whose changes went to Submit has ended, or is being replaced.
func (e *Election) EndSubmitter(box mailbox.ID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	c := e.candidacies[box]
	if c != nil && c.role == leader {
		e.publishKept(c)
	}
}

// Observe takes an event that any node has published.
func (e *Election) Observe(event mailbox.Event) {
	e.mu.Lock()
	defer e.mu.Unlock()
	c := e.candidacies[event.Mailbox]
	if c != nil {
		c.observe(event)
	}
}

// notify calls the functions of the Options until Close.
func (e *Election) notify() {
	for {
		select {
		case <-e.wake:
		case <-e.running.Done():
			return
		}
		e.publishOutbox()
		e.mu.Lock()
		changed := e.changed
		e.changed = nil
		e.mu.Unlock()
		for _, box := range changed {
			e.o.Changed(box)
		}
	}
}

func (e *Election) publishOutbox() {
	e.mu.Lock()
	events := e.outbox
	e.outbox = nil
	e.publishing = len(events) > 0
	e.mu.Unlock()

	for i := range events {
		e.o.Publish(events[i : i+1]) // they may belong to different accounts
	}

	e.mu.Lock()
	e.publishing = false
	e.mu.Unlock()
}
