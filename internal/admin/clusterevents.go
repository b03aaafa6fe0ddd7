package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// Each proxy keeps the events of its backends in a database of its own, whereas all nodes share the
// databases of a store. This file joins the results of ListEventGroups and ListDead on all nodes.

// Events has the durable groups and the first dead letters, of one node or of all.
type Events struct {
	Receivers  []Receiver   `json:"receivers,omitempty"`
	Dead       []HomedEvent `json:"dead,omitempty"`
	Errors     []string     `json:"errors,omitempty"` // of databases whose rows are missing
	Unanswered []string     `json:"-"`                // nodes
}

// A Receiver is a durable group in one database.
type Receiver struct {
	EventGroup
	// Home is the only node that has the database. It is empty for a shared store, and without a cluster.
	Home     string `json:"home,omitempty"`
	Failures uint64 `json:"failures,omitempty"` // attempts that have failed since the nodes started
	Error    string `json:"error,omitempty"`    // of the last attempt, if that has failed
}

// A HomedEvent is a dead letter with the Home of its Receiver. Each database numbers its own letters.
type HomedEvent struct {
	DeadEvent
	Home string `json:"home,omitempty"`
}

// Shard returns the EventGroup.Shard of the letter's group.
func (d DeadEvent) Shard() string {
	shard, _, found := strings.Cut(d.ID, ":")
	if !found {
		return ""
	}
	return shard
}

// LocalEvents returns the groups in this node's databases, and at most maxDead dead letters. It leaves
// the fields Home, Failures and Error empty.
func (s *Service) LocalEvents(ctx context.Context, maxDead int) (out Events) {
	if len(s.whole().GroupSources()) == 0 {
		return out
	}
	err := ListEventGroups{}.each(ctx, s, func(g EventGroup) { out.Receivers = append(out.Receivers, Receiver{EventGroup: g}) })
	if slices.ContainsFunc(out.Receivers, func(r Receiver) bool { return r.Dead > 0 }) {
		add := func(d DeadEvent) { out.Dead = append(out.Dead, HomedEvent{DeadEvent: d}) }
		err = cmp.Or(err, ListDead{Limit: maxDead}.each(ctx, s, add))
	}
	if err != nil {
		out.Errors = []string{err.Error()}
	}
	return out
}

// AllEvents returns the groups of all nodes, and at most maxDead dead letters of each node.
func (s *Service) AllEvents(ctx context.Context, maxDead int) (Events, error) {
	if s.Clients == nil {
		return s.LocalEvents(ctx, maxDead), nil
	}
	nodes, unanswered, err := s.Clients.EventsOfNodes(ctx, maxDead)
	all := joinEvents(nodes)
	all.Unanswered = unanswered
	return all, err
}

// joinEvents lists the rows of a shared database once. The order does not depend on that of nodes.
func joinEvents(nodes []Events) (all Events) {
	type letter struct{ home, id string }
	listed := make(map[letter]bool)
	for _, node := range nodes {
		all.Errors = append(all.Errors, node.Errors...)
		for _, r := range node.Receivers {
			i := slices.IndexFunc(all.Receivers, func(other Receiver) bool { return compareReceivers(r, other) == 0 })
			if i < 0 {
				all.Receivers = append(all.Receivers, r)
				continue
			}
			all.Receivers[i].Failures += r.Failures
			all.Receivers[i].Error = cmp.Or(all.Receivers[i].Error, r.Error)
		}
		for _, d := range node.Dead {
			if !listed[letter{d.Home, d.ID}] {
				listed[letter{d.Home, d.ID}] = true
				all.Dead = append(all.Dead, d)
			}
		}
	}
	slices.Sort(all.Errors)
	slices.SortFunc(all.Receivers, compareReceivers)
	slices.SortFunc(all.Dead, func(a, b HomedEvent) int {
		byNumber := cmp.Or(cmp.Compare(len(a.ID), len(b.ID)), cmp.Compare(a.ID, b.ID))
		return cmp.Or(cmp.Compare(a.Home, b.Home), cmp.Compare(a.Shard(), b.Shard()), byNumber)
	})
	return all
}

func compareReceivers(a, b Receiver) int {
	return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Home, b.Home), cmp.Compare(a.Shard, b.Shard))
}

// The values of EventChange.Do.
const (
	EventsRedeliver = "redeliver"
	EventsDelete    = "delete"
	EventsResume    = "resume"
)

// An EventChange changes a group or its dead letters, in one database only.
type EventChange struct {
	Do    string `json:"do"`
	Home  string `json:"home,omitempty"` // see Receiver
	Shard string `json:"shard,omitempty"`
	DeadChoice
}

// ChangeEvents makes a change on the node that has the database. It returns the number of dead letters
// that it has changed, which is 0 if the chosen letter does not exist any more.
func (s *Service) ChangeEvents(ctx context.Context, c EventChange) (int, error) {
	if s.Clients != nil && c.Home != "" {
		return s.Clients.ChangeEventsOn(ctx, c)
	}
	return s.ChangeLocalEvents(ctx, c)
}

// ChangeLocalEvents is ChangeEvents for the databases of this node.
func (s *Service) ChangeLocalEvents(ctx context.Context, c EventChange) (changed int, err error) {
	narrowed := *s
	narrowed.Whole = oneShard{s.whole(), c.Shard}
	switch c.Do {
	case EventsRedeliver:
		changed, err = RedeliverDead{c.DeadChoice}.do(ctx, &narrowed)
	case EventsDelete:
		changed, err = RemoveDead{c.DeadChoice}.do(ctx, &narrowed)
	case EventsResume:
		_, err = ChangeEventGroup{Group: c.Group, Paused: new(false)}.do(ctx, &narrowed)
	default:
		err = badRequest(errors.New("unknown change of events: " + c.Do))
	}
	if c.ID != "" && mailbox.KindOf(err) == mailbox.NonExistent {
		return 0, nil
	}
	return changed, err
}

// oneShard is a store with only the durable groups of one database.
type oneShard struct {
	mailstore.Served
	name string
}

func (s oneShard) GroupSources() []mailstore.GroupSource {
	isOther := func(source mailstore.GroupSource) bool { return source.Name != s.name }
	return slices.DeleteFunc(slices.Clone(s.Served.GroupSources()), isOther)
}
