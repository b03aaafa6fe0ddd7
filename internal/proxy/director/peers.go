package director

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/mailbox"
)

// Answer answers a request of another node (package ask).
func (d *Director) Answer(_ context.Context, from string, b []byte) ([]byte, error) {
	if len(b) == 0 {
		return nil, answerError(mailbox.Cannot, errFormat)
	}
	switch b[0] {
	case nodemsg.Votes:
		return d.answerVotes(b)
	case nodemsg.Compare:
		return d.answerComparison(b[1:])
	case nodemsg.Changes:
		var c changes
		if err := json.Unmarshal(b[1:], &c); err != nil {
			return nil, answerError(mailbox.Cannot, err)
		}
		_, err := d.merge(c)
		return nil, err
	case nodemsg.Decision:
		var decision Decision
		if err := json.Unmarshal(b[1:], &decision); err != nil {
			return nil, answerError(mailbox.Cannot, err)
		}
		_, err := d.merge(changes{Decisions: []Decision{decision}})
		return nil, err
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

// answerVotes lets the voter answer a request. All errors are of kind Unavailable.
func (d *Director) answerVotes(b []byte) ([]byte, error) {
	q, err := parseRequest(b)
	if err != nil {
		return nil, answerError(mailbox.Unavailable, err)
	}
	r, err := d.vote(&q)
	if err != nil {
		return nil, answerError(mailbox.Unavailable, err)
	}
	return r.bytes(), nil
}

// tellAll sends a value to all other nodes at the same time, and returns the nodes that have
// answered within the timeout.
func (d *Director) tellAll(ctx context.Context, timeout time.Duration, kind byte, value any) (reached []string) {
	b, _ := json.Marshal(value) // numbers, strings and present times cannot fail
	b = append([]byte{kind}, b...)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	names := d.o.Peers.Others()
	errs := nodemsg.AskAll(names, func(name string) error {
		_, err := d.o.Peers.Ask(ctx, name, b)
		return err
	})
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
	decided, err := d.o.Decisions.decide(Decision{Key: key, Value: value, By: d.self})
	if err != nil {
		return nil, err
	}
	return d.announce(ctx, nodemsg.Decision, decided[0]), nil
}

// Withdraw withdraws the decisions with these keys, with one write for all. missing is as for Decide.
//
// A withdrawal takes the room of a decision for keepWithdrawn. So a key without a decision gets none, unless a
// node is missing, which may have a decision that this node lacks.
func (d *Director) Withdraw(ctx context.Context, keys []string) (missing []string, err error) {
	var known, unknown []Decision
	for _, key := range slices.Compact(slices.Sorted(slices.Values(keys))) {
		withdrawal := Decision{Key: key, By: d.self}
		if d.o.Decisions.Get(key) != "" {
			known = append(known, withdrawal)
		} else {
			unknown = append(unknown, withdrawal)
		}
	}
	missing, err = d.decideAll(ctx, known)
	if err != nil || len(missing) == 0 || len(unknown) == 0 {
		return missing, err
	}
	missingLater, err := d.decideAll(ctx, unknown)
	return slices.Compact(slices.Sorted(slices.Values(append(missing, missingLater...)))), err
}

// decideAll is Decide for any number of decisions. Without any, it only finds the missing nodes.
func (d *Director) decideAll(ctx context.Context, list []Decision) (missing []string, err error) {
	if len(list) > 0 {
		list, err = d.o.Decisions.decide(list...)
		if err != nil {
			return nil, err
		}
	}
	return d.announce(ctx, nodemsg.Changes, changes{Decisions: list}), nil
}

// announce sends a value to all nodes, and returns the voters and the recent members that it has not reached.
func (d *Director) announce(ctx context.Context, kind byte, value any) (missing []string) {
	if d.o.Peers == nil {
		return nil
	}
	d.mu.Lock()
	nodes := slices.Concat(d.o.Peers.Others(), d.configured.names, slices.Collect(maps.Keys(d.view.seen)))
	lease := d.lease
	d.mu.Unlock()
	slices.Sort(nodes)
	nodes = slices.Compact(nodes)

	reached := d.tellAll(ctx, lease, kind, value)
	informed := func(name string) bool { return name == d.self || slices.Contains(reached, name) }
	return slices.DeleteFunc(nodes, informed)
}
