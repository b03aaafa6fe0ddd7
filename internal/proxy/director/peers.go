package director

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/peers/nodemsg"
	"github.com/starling-mail/starling/mailbox"
)

// Answer answers a request of another node (package ask).
func (d *Director) Answer(_ context.Context, from string, b []byte) ([]byte, error) {
	if len(b) == 0 {
		return nil, answerError(mailbox.Cannot, errFormat)
	}
	switch b[0] {
	case nodemsg.VotesOnTerms, nodemsg.Votes:
		return d.answerVotes(b)
	case nodemsg.Decisions:
		return d.answerDigest(b[1:])
	case nodemsg.Decision:
		var decision Decision
		if err := json.Unmarshal(b[1:], &decision); err != nil {
			return nil, answerError(mailbox.Cannot, err)
		}
		d.o.Decisions.merge([]Decision{decision})
		return nil, d.o.Decisions.save()
	case nodemsg.Status:
		var r report
		if err := json.Unmarshal(b[1:], &r); err != nil {
			return nil, answerError(mailbox.Cannot, err)
		}
		d.receiveStatus(from, r)
		return nil, nil
	}
	return nil, answerError(mailbox.Cannot, errFormat)
}

func answerError(kind mailbox.Kind, err error) error {
	return &mailbox.Error{Kind: kind, Op: "answer", Err: err}
}

// answerVotes lets the voter answer a request. All errors are of kind Unavailable: any other kind
// would make the node ask again without its terms.
func (d *Director) answerVotes(b []byte) ([]byte, error) {
	q, err := parseRequest(b)
	if err != nil {
		return nil, answerError(mailbox.Unavailable, err)
	}
	r, err := d.vote(&q)
	if err != nil {
		return nil, answerError(mailbox.Unavailable, err)
	}
	return r.bytes(&q), nil
}

// answerDigest returns all decisions, or nothing if they have this digest.
func (d *Director) answerDigest(digest []byte) ([]byte, error) {
	if len(digest) != sha256.Size {
		return nil, answerError(mailbox.Cannot, errFormat)
	}
	if [sha256.Size]byte(digest) == d.o.Decisions.digest() {
		return nil, nil
	}
	return json.Marshal(d.o.Decisions.all())
}

// tellAll sends a value to all other nodes at the same time, and returns the nodes that have
// answered within the timeout.
func (d *Director) tellAll(ctx context.Context, timeout time.Duration, kind byte, value any) (reached []string) {
	b, _ := json.Marshal(value) // numbers, strings and present times cannot fail
	b = append([]byte{kind}, b...)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	names := d.o.Peers.Others()
	errs := make([]error, len(names))
	var asking sync.WaitGroup
	for i, name := range names {
		asking.Go(func() { _, errs[i] = d.o.Peers.Ask(ctx, name, b) })
	}
	asking.Wait()
	for i, name := range names {
		if errs[i] == nil {
			reached = append(reached, name)
		}
	}
	return reached
}

// Decided returns the value of a decision, or an empty string.
func (d *Director) Decided(key string) string { return d.o.Decisions.Get(key) }

// Decide makes a decision on all nodes. An empty value withdraws it. Decide returns the voters and
// the recent members that it has not reached: they learn of it as soon as they are connected again.
func (d *Director) Decide(ctx context.Context, key, value string) (missing []string, err error) {
	return d.decide(ctx, Decision{Key: key, Value: value})
}

func (d *Director) decide(ctx context.Context, decision Decision) (missing []string, err error) {
	decision.By = d.self
	decision, err = d.o.Decisions.decide(decision)
	if err != nil || d.o.Peers == nil {
		return nil, err
	}
	d.mu.Lock()
	nodes := slices.Concat(d.o.Peers.Others(), d.configured.names, slices.Collect(maps.Keys(d.view.seen)))
	lease := d.lease
	d.mu.Unlock()
	slices.Sort(nodes)
	nodes = slices.Compact(nodes)

	reached := d.tellAll(ctx, lease, nodemsg.Decision, decision)
	informed := func(name string) bool { return name == d.self || slices.Contains(reached, name) }
	return slices.DeleteFunc(nodes, informed), nil
}

// syncDecisions compares the decisions with those of the other nodes: whenever the members change,
// and every one or two leases.
func (d *Director) syncDecisions(ctx context.Context) {
	for ctx.Err() == nil {
		changed := d.o.Peers.Changed()
		d.mu.Lock()
		lease := d.lease
		d.mu.Unlock()
		for _, name := range d.o.Peers.Others() {
			err := d.compareDecisions(ctx, name, lease)
			if err != nil && ctx.Err() == nil {
				d.o.Log.Info().Err(err).Str("peer", name).
					Msg("cannot compare the decisions about servers and users with another node")
			}
		}
		sleep(ctx, lease+rand.N(lease), changed)
	}
}

// compareDecisions fetches and merges the decisions of another node, if they differ from this node's.
func (d *Director) compareDecisions(ctx context.Context, name string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	digest := d.o.Decisions.digest()
	b, err := d.o.Peers.Ask(ctx, name, append([]byte{nodemsg.Decisions}, digest[:]...))
	if err != nil || len(b) == 0 {
		return err
	}
	var list []Decision
	if err := json.Unmarshal(b, &list); err != nil {
		return fmt.Errorf("%w: %w", errFormat, err)
	}
	missed := d.o.Decisions.missedSwitches(list)
	d.o.Decisions.merge(list)
	if d.o.MissedSwitch != nil {
		for _, user := range missed {
			d.o.MissedSwitch(user)
		}
	}
	return d.o.Decisions.save()
}
