package watch

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/mailbox"
)

// Peers connects a node with the other nodes of the cluster.
type Peers interface {
	// Self returns this node's name.
	Self() string
	// Others returns the names of the other nodes that answer requests.
	Others() []string
	// Changed returns a channel that is closed at the next change of Others. After that, call
	// Changed again for a new channel.
	Changed() <-chan struct{}
	// Ask sends a request to another node and returns the reply of its Table.Answer. If ctx ends
	// first, Ask returns an error. Even after an error, the other node may have handled the request
	// or may handle it later.
	Ask(ctx context.Context, to string, request []byte) ([]byte, error)
}

// Options configure a Table. Durations and limits of 0 have the default value.
//
// Deprecated: The store for backends holds its own election, and needs only [Peers].
type Options struct {
	Peers Peers
	// Takeover is how long a node may be silent before others take over its mailboxes. Default 1 s.
	Takeover time.Duration
	// Gather is how long a change waits for further changes, to be sent in one request. Default 2
	// ms.
	Gather time.Duration
	// MaxBoxes limits the mailboxes that another node may watch. A node that announces more is
	// excluded from elections. Default 1,048,576, which take some 40 MB.
	MaxBoxes int
	// MaxEntries limits the mailboxes in one request. Default 4,096, which take some 70 kB.
	MaxEntries int
	// MaxLog limits the changes remembered for other nodes. A node that lacks more changes gets the
	// whole list. Default 16,384.
	MaxLog int
	// Retry is the time after which a node may try again to watch a mailbox that it could not
	// watch, if no node is able to watch it. Default 10 s.
	Retry time.Duration
	// Changed is called when this node becomes the leader of a mailbox (true), or loses it (false).
	// For one mailbox the values alternate, beginning with true. One goroutine makes all calls,
	// without a lock. If Changed is slow, later calls are late, and changes that were undone
	// meanwhile are left out. The function may call methods of the Table, but not Close.
	Changed func(box mailbox.ID, leader bool)
	Log     zerolog.Logger
}

// A Table records which nodes watch which mailboxes, and elects the leaders. Any number of
// goroutines may use it.
//
// Deprecated: The store for backends holds its own election, and needs only [Peers].
type Table struct {
	o        Options
	instance uint64 // distinguishes this process from earlier ones with the same name
	self     string
	hash     uint64
	running  context.Context
	stop     context.CancelFunc
	work     sync.WaitGroup
	rearm    chan struct{} // wakes run
	deliver  chan struct{} // queue is not empty

	mu        sync.Mutex
	local     map[mailbox.ID]localBox
	number    uint64                   // number of changes in local that other nodes must know
	log       []mailbox.ID             // mailboxes of the latest changes, the newest last
	sent      uint64                   // number of the last request
	peers     []*peer                  // sorted by name
	seen      []*peer                  // the nodes of peers that take part in elections
	view      uint64                   // number of changes of seen
	diverging []*peer                  // the nodes of seen whose view differs from this node's
	stale     bool                     // run must elect the leaders of all mailboxes
	failed    map[mailbox.ID]time.Time // time of this node's last failure, while the state is unable
	queue     []mailbox.ID             // for Changed, each mailbox at most once
}

// A localBox is a mailbox that this node watches, or for which a call of Changed is due.
type localBox struct {
	watches  int32 // calls of Watch minus calls of Unwatch
	state    state
	isLeader bool // this node is the leader
	reported bool // last value passed to Changed
	queued   bool
}

// A state says whether a node watches a mailbox, and whether it is able to watch the mailbox
// on the backend.
type state byte

// In elections a state wins over the states above it in this list.
const (
	absent   state = iota // the node does not watch the mailbox
	unable                // the node failed to watch it on the backend less than Options.Retry ago
	doubtful              // the node's last attempt failed, but longer ago
	able
)

// New returns a Table that follows o.Peers until Close.
//
// Deprecated: The store for backends holds its own election, and needs only [Peers].
func New(o Options) *Table {
	o.Takeover = cmp.Or(o.Takeover, defaults.ProxyTakeover)
	o.Retry = cmp.Or(o.Retry, 10*time.Second)
	o.Gather = cmp.Or(o.Gather, 2*time.Millisecond)
	o.MaxBoxes = cmp.Or(o.MaxBoxes, 1<<20)
	o.MaxEntries = cmp.Or(o.MaxEntries, 4096)
	o.MaxLog = cmp.Or(o.MaxLog, 16<<10)
	t := &Table{
		o:        o,
		instance: rand.Uint64(),
		self:     o.Peers.Self(),
		local:    map[mailbox.ID]localBox{},
		failed:   map[mailbox.ID]time.Time{},
		rearm:    make(chan struct{}, 1),
		deliver:  make(chan struct{}, 1),
	}
	t.hash = hash(t.self)
	t.running, t.stop = context.WithCancel(context.Background())
	t.work.Go(t.run)
	t.work.Go(t.callChanged)
	return t
}

// Close ends the table. Changed is not called after Close has returned, so the caller must stop
// watching the mailboxes that this node leads. Other nodes are not notified. They take over when
// this node is no longer among their Others, or after Takeover.
func (t *Table) Close() {
	t.stop()
	t.work.Wait()
}

// Watch announces that this node watches box. Each call needs one Unwatch. The node counts as able
// to be the leader until Able says otherwise.
func (t *Table) Watch(box mailbox.ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	o := t.local[box]
	o.watches++
	if o.watches == 1 {
		o.state = able
		t.change(box, o)
		return
	}
	t.local[box] = o
}

// Unwatch undoes one Watch.
func (t *Table) Unwatch(box mailbox.ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	o := t.local[box]
	if o.watches == 0 {
		return
	}
	o.watches--
	if o.watches == 0 {
		o.state = absent
		delete(t.failed, box)
		t.change(box, o)
		return
	}
	t.local[box] = o
}

// Able sets whether this node is able to watch box on the backend. The setting is valid until the last
// Unwatch. A node that is not able becomes the leader only if no other node that watches box is
// able either. A leader must call Able(box, false) after each failure. Then it is the turn of
// another node, if that node's last attempt was longer than Options.Retry ago.
func (t *Table) Able(box mailbox.ID, yes bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	o := t.local[box]
	if o.watches == 0 {
		return
	}
	was := o.state
	if yes {
		o.state = able
		delete(t.failed, box)
	} else {
		o.state = unable
		t.failed[box] = time.Now()
	}
	if o.state != was {
		t.change(box, o)
	}
}

// allowRetries changes the state of a mailbox from unable to doubtful after Options.Retry. mu is
// held.
func (t *Table) allowRetries(now time.Time) {
	n := 0
	for box, at := range t.failed {
		if now.Sub(at) < t.o.Retry {
			continue
		}
		n++
		if n > maxHeld {
			pause.Wake(t.rearm) // continue soon
			return
		}
		delete(t.failed, box)
		o := t.local[box]
		o.state = doubtful
		t.change(box, o)
	}
}

// Leader returns the leader of box in this node's view. It returns false if neither this node nor a
// node that it sees watches box. The result may be this node before Changed is called.
func (t *Table) Leader(box mailbox.ID) (node string, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.elect(box, nil)
}

// Owner is the old name of Leader.
//
// Deprecated: Use Leader.
func (t *Table) Owner(box mailbox.ID) (node string, ok bool) { return t.Leader(box) }

// Elsewhere returns the mailboxes that this node watches and another node leads, in this node's
// view. The keys are the names of the leaders.
func (t *Table) Elsewhere() map[string][]mailbox.ID {
	boxes := map[string][]mailbox.ID{}
	t.each(func(box mailbox.ID) {
		if t.local[box].state == absent {
			return
		}
		if node, ok := t.elect(box, nil); ok && node != t.self {
			boxes[node] = append(boxes[node], box)
		}
	})
	return boxes
}

// change sets the state of box on this node and wakes the senders. mu is held.
func (t *Table) change(box mailbox.ID, o localBox) {
	t.local[box] = o
	if len(t.log) >= t.o.MaxLog {
		t.log = slices.Delete(t.log, 0, len(t.log)-t.o.MaxLog/2)
	}
	t.log = append(t.log, box)
	t.number++
	t.wakeAll()
	t.updateLeader(box)
}

// updateLeader elects the leader of box, and queues a call of Changed if this node has become the
// leader or lost it. mu is held.
func (t *Table) updateLeader(box mailbox.ID) {
	o, ok := t.local[box]
	if !ok {
		return
	}
	o.isLeader = o.watches > 0 && t.wins(box)
	if o.isLeader != o.reported && !o.queued {
		o.queued = true
		t.queue = append(t.queue, box)
		pause.Wake(t.deliver)
	}
	t.put(box, o)
}

// put stores o, or deletes it if it is no longer needed. mu is held.
func (t *Table) put(box mailbox.ID, o localBox) {
	if o.watches == 0 && !o.reported && !o.queued {
		delete(t.local, box)
		return
	}
	t.local[box] = o
}

// updateAllSoon makes run call updateLeader for each mailbox. Leader needs no update: its result is
// always current. mu is held.
func (t *Table) updateAllSoon() {
	t.stale = true
	pause.Wake(t.rearm)
}

// maxHeld is how many mailboxes are handled before the lock is released: this takes a fraction of a
// millisecond.
const maxHeld = 1000

// each calls f for each mailbox in local. mu is held during f, and released after every maxHeld
// mailboxes.
func (t *Table) each(f func(box mailbox.ID)) {
	t.mu.Lock()
	boxes := slices.AppendSeq(make([]mailbox.ID, 0, len(t.local)), maps.Keys(t.local))
	t.mu.Unlock()
	for some := range slices.Chunk(boxes, maxHeld) {
		t.mu.Lock()
		for _, box := range some {
			f(box)
		}
		t.mu.Unlock()
	}
}

// callChanged calls Options.Changed for the mailboxes in queue.
func (t *Table) callChanged() {
	for {
		select {
		case <-t.deliver:
		case <-t.running.Done():
			return
		}
		for t.running.Err() == nil {
			box, leader, ok := t.nextChange()
			if !ok {
				break
			}
			t.o.Changed(box, leader)
		}
	}
}

// nextChange takes the next mailbox from queue whose change was not undone meanwhile.
func (t *Table) nextChange() (mailbox.ID, bool, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i, box := range t.queue {
		o := t.local[box]
		news := o.isLeader != o.reported
		o.queued, o.reported = false, o.isLeader
		t.put(box, o)
		if news {
			t.queue = t.queue[i+1:]
			return box, o.isLeader, true
		}
	}
	t.queue = nil
	return mailbox.ID{}, false, false
}

// Alone is the Peers of a single node.
type Alone struct{}

// Self returns "".
func (Alone) Self() string { return "" }

// Others returns none.
func (Alone) Others() []string { return nil }

// Changed returns a channel that is never closed.
func (Alone) Changed() <-chan struct{} { return nil }

// Ask always fails.
func (Alone) Ask(context.Context, string, []byte) ([]byte, error) { return nil, errAlone }

var errAlone = errors.New("there is no other node")
