package tracing

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/mailbox"
)

const (
	pollInterval = 100 * time.Millisecond
	pollTimeout  = 5 * time.Second
	// retryInterval is the pause after a poll has failed.
	retryInterval = time.Second
)

// Nodes are the nodes on which a trace runs.
type Nodes interface {
	// Names returns the names of all nodes, including this one.
	Names() []string
	// Ask passes a request to Hub.Answer on a node. An error of kind Cannot means that the node
	// does not know such requests.
	Ask(ctx context.Context, node string, request []byte) ([]byte, error)
}

// Collect runs a trace on all nodes, also on those that join later, until its duration is over or
// ctx ends. It calls report for each line, one call at a time. While report blocks, lines are
// dropped and counted.
func Collect(ctx context.Context, nodes Nodes, spec Spec, report func(Line)) {
	ctx, cancel := context.WithTimeout(ctx, spec.Duration)
	defer cancel()
	c := &collector{nodes: nodes, spec: spec, id: strings.ToLower(rand.Text()[:8])}
	var polling sync.WaitGroup
	var followers []*follower
	var held []Line
	for ctx.Err() == nil {
		for _, name := range nodes.Names() {
			if !slices.ContainsFunc(followers, func(f *follower) bool { return f.node == name }) {
				f := &follower{collector: c, node: name}
				followers = append(followers, f)
				polling.Go(func() { f.run(ctx) })
			}
		}
		_ = pause.Sleep(ctx, pollInterval) // the loop checks ctx
		held = merge(held, followers, report)
	}
	polling.Wait()
	latest := merge(held, followers, report)
	for _, l := range latest {
		report(l)
	}
}

// merge reports the held lines, and the new ones that are not later, sorted by time. It returns the
// other new lines. They wait for one round, because earlier lines of other nodes may still come.
func merge(held []Line, followers []*follower, report func(Line)) []Line {
	var until time.Time
	if len(held) > 0 {
		until = held[len(held)-1].Time
	}
	lines := slices.Clone(held)
	for _, f := range followers {
		lines = append(lines, f.take()...)
	}
	slices.SortStableFunc(lines, func(a, b Line) int { return a.Time.Compare(b.Time) })
	for len(lines) > 0 && !lines[0].Time.After(until) {
		report(lines[0])
		lines = lines[1:]
	}
	return lines
}

// A collector has the facts about a trace that all its followers share.
type collector struct {
	nodes Nodes
	spec  Spec
	id    string
}

// A follower polls one node.
type follower struct {
	*collector
	node string

	// These belong to the goroutine of run.
	total   uint64 // of the last reply
	failing bool

	mu      sync.Mutex
	queue   queue
	missing uint64 // lines that the node has dropped, or that were in lost replies
	changes []Line // of the kinds Started and Unanswered; they are never dropped
}

// maxChanges limits follower.changes, in case a node comes and goes while nobody reads the trace.
const maxChanges = 100

func (f *follower) run(ctx context.Context) {
	ends, _ := ctx.Deadline()
	// The end of ctx must not interrupt a poll, whose lines would be lost.
	uninterrupted := context.WithoutCancel(ctx)
	request := poll{ID: f.id, Spec: f.spec}
	for ctx.Err() == nil {
		request.Spec.Duration = time.Until(ends)
		f.poll(uninterrupted, request)
		wait := pollInterval
		if f.failing {
			wait = retryInterval
		}
		_ = pause.Sleep(ctx, wait) // the loop checks ctx
	}
	if !f.failing { // otherwise the lease ends the trace
		request.Last = true
		f.poll(uninterrupted, request)
	}
}

func (f *follower) poll(ctx context.Context, request poll) {
	asked := time.Now()
	reply, err := f.ask(ctx, request)
	f.mu.Lock()
	defer f.mu.Unlock()
	if err != nil {
		if !f.failing {
			f.noteChange(time.Now(), Unanswered, explain(err))
		}
		f.failing = true
		return
	}
	if reply.Started {
		f.total = 0
	}
	if reply.Started || f.failing {
		f.noteChange(asked, Started, "tracing")
	}
	f.failing = false
	for _, l := range reply.Lines {
		l.Node = f.node
		f.queue.add(l)
	}
	received := f.total + uint64(len(reply.Lines))
	if reply.Total > received {
		f.missing += reply.Total - received
	}
	f.total = reply.Total
}

func (f *follower) ask(ctx context.Context, request poll) (reply pollReply, err error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	encoded, err := json.Marshal(request)
	if err != nil {
		return reply, err
	}
	answer, err := f.nodes.Ask(ctx, f.node, encoded)
	if err != nil {
		return reply, err
	}
	err = json.Unmarshal(answer, &reply)
	return reply, err
}

// explain says why a node does not trace.
func explain(err error) string {
	if mailbox.KindOf(err) == mailbox.Unavailable {
		return Printable("not tracing: the node does not answer: " + err.Error())
	}
	return Printable("not tracing: " + err.Error())
}

// noteChange needs f.mu.
func (f *follower) noteChange(at time.Time, kind Kind, text string) {
	if len(f.changes) == maxChanges {
		f.changes = slices.Delete(f.changes, 0, 1)
	}
	f.changes = append(f.changes, Line{Time: at, Node: f.node, Kind: kind, Text: text})
}

// take returns the lines that were not reported yet.
func (f *follower) take() []Line {
	f.mu.Lock()
	defer f.mu.Unlock()
	lines, dropped := f.queue.take()
	dropped += f.missing
	if dropped > 0 {
		at := time.Now()
		if len(lines) > 0 {
			at = lines[len(lines)-1].Time
		}
		text := fmt.Sprintf("dropped %d lines", dropped)
		lines = append(lines, Line{Time: at, Node: f.node, Kind: Dropped, Dropped: dropped, Text: text})
	}
	lines = append(f.changes, lines...)
	f.changes, f.missing = nil, 0
	return lines
}
