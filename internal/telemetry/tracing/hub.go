package tracing

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/mailbox"
)

const (
	// MaxDuration limits a trace, so that a forgotten one does not record a user for days.
	MaxDuration = 24 * time.Hour
	// maxTraces limits the traces on a node, and with queueSize their memory.
	maxTraces = 8
	// lease is how long a trace runs without a poll. It is longer than pollTimeout, so that one
	// lost poll does not end it.
	lease = 15 * time.Second
)

// A Spec describes a trace: its connections, its duration and its operator. A client must match
// both Names and Network, if both are set.
type Spec struct {
	// Names has the user's normalised name, then the aliases.
	Names    []string      `json:"names,omitempty"`
	Account  Account       `json:"account,omitzero"`
	Network  netip.Prefix  `json:"network,omitzero"`  // of clients
	Content  bool          `json:"content,omitempty"` // show literals and messages
	Duration time.Duration `json:"duration"`
	Operator string        `json:"operator"` // for the log, such as "uid 1000"
}

// An Account is a user's account on a backend, whose connections a trace shows.
type Account struct {
	Upstream string `json:"upstream"`
	Name     string `json:"name"` // in any letter case
	// MasterSeparator may follow Name in a login, with the name of a master user. Empty: none.
	MasterSeparator string `json:"master_separator,omitempty"`
}

// A Hub has the traces that run on one node. Any goroutine may use it. A nil Hub never traces.
type Hub struct {
	log       zerolog.Logger
	normalize func(string) (string, error)
	taps      atomic.Uint64 // number of the last Tap

	mu      sync.Mutex               // orders changes of running
	running atomic.Pointer[[]*trace] // nil if there is none; the slice never changes
}

// NewHub returns a Hub. normalize turns a name that a client has written into a user's name.
func NewHub(log zerolog.Logger, normalize func(string) (string, error)) *Hub {
	return &Hub{log: log, normalize: normalize}
}

// Active reports whether any trace runs.
func (h *Hub) Active() bool { return h != nil && h.running.Load() != nil }

func (h *Hub) traces() []*trace {
	list := h.running.Load()
	if list == nil {
		return nil
	}
	return *list
}

// A trace is the part of a trace that runs on one node.
type trace struct {
	Spec
	id     string
	origin string // the node that polls
	ends   time.Time
	expiry *time.Timer // guarded by Hub.mu

	mu    sync.Mutex
	queue queue
	total uint64 // lines so far, including dropped ones
}

func (t *trace) add(l Line) {
	if l.Content && !t.Content {
		return
	}
	if l.brief != "" && !t.Content {
		l.Text = l.brief
	}
	l.brief = ""
	t.mu.Lock()
	defer t.mu.Unlock()
	t.total++
	t.queue.add(l)
}

// A poll asks a node for the new lines of a trace. It starts the trace if the node does not run it.
type poll struct {
	ID   string `json:"id"`
	Spec Spec   `json:"spec"`           // Duration is the time that remains
	Last bool   `json:"last,omitempty"` // end the trace
}

type pollReply struct {
	Started bool   `json:"started,omitempty"` // by this poll
	Lines   []Line `json:"lines,omitempty"`
	// Total counts the lines since the start. It reveals dropped lines, and those of lost replies.
	Total uint64 `json:"total"`
}

// Answer answers a request that Collect has sent from a node, which may be this one.
func (h *Hub) Answer(from string, request []byte) ([]byte, error) {
	var p poll
	if err := json.Unmarshal(request, &p); err != nil {
		return nil, fmt.Errorf("read the request for a trace: %w", err)
	}
	t, started, err := h.renew(from, p)
	if err != nil {
		return nil, err
	}
	reply := pollReply{Started: started}
	if t == nil {
		return json.Marshal(reply)
	}
	if p.Last {
		h.end(t, "finished")
	}
	t.mu.Lock()
	reply.Lines, _ = t.queue.take()
	reply.Total = t.total
	t.mu.Unlock()
	for i := range reply.Lines { // here, where no client waits
		reply.Lines[i].Text = Printable(reply.Lines[i].Text)
	}
	return json.Marshal(reply)
}

// renew returns the trace of a poll with a new lease. The last poll starts no trace.
func (h *Hub) renew(from string, p poll) (t *trace, started bool, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	list := h.traces()
	for _, t := range list {
		if t.id == p.ID {
			t.expiry.Reset(min(lease, time.Until(t.ends)))
			return t, false, nil
		}
	}
	if p.Last {
		return nil, false, nil
	}
	if len(p.Spec.Names) == 0 && !p.Spec.Network.IsValid() {
		return nil, false, &mailbox.Error{Kind: mailbox.NoPerm, Op: "trace", Text: "a trace needs a user or an address"}
	}
	if len(list) >= maxTraces {
		text := fmt.Sprintf("%d traces are running already", maxTraces)
		return nil, false, &mailbox.Error{Kind: mailbox.Limit, Op: "trace", Text: text}
	}
	t = &trace{Spec: p.Spec, id: p.ID, origin: from}
	// The last poll comes after the end of the duration, and must still find the last lines.
	t.ends = time.Now().Add(min(t.Duration, MaxDuration) + lease)
	t.expiry = time.AfterFunc(lease, func() { h.end(t, "lease expired") })
	list = append(slices.Clone(list), t)
	h.running.Store(&list)
	seconds := int64(t.Duration.Round(time.Second) / time.Second)
	t.describe(h.log.Warn()).Bool("content", t.Content).Int64("seconds", seconds).Msg("trace started")
	return t, true, nil
}

// end ends a trace, unless it has ended already.
func (h *Hub) end(t *trace, reason string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	list := h.traces()
	i := slices.Index(list, t)
	if i < 0 {
		return
	}
	t.expiry.Stop()
	list = slices.Delete(slices.Clone(list), i, i+1)
	if len(list) == 0 {
		h.running.Store(nil)
	} else {
		h.running.Store(&list)
	}
	t.describe(h.log.Info()).Str("reason", reason).Msg("trace ended")
}

// Close ends all traces.
func (h *Hub) Close() {
	for _, t := range h.traces() {
		h.end(t, "the node stops")
	}
}

// describe adds the fields that name a trace to a log line.
func (t *trace) describe(e *zerolog.Event) *zerolog.Event {
	e = e.Str("trace", t.id).Str("operator", t.Operator)
	if t.origin != "" {
		e = e.Str("origin", t.origin)
	}
	if len(t.Names) > 0 {
		e = e.Str("user", t.Names[0])
	}
	if t.Network.IsValid() {
		e = e.Stringer("address", t.Network)
	}
	return e
}
