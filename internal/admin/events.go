package admin

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/events/webhook"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// An EventGroup is the state of a durable group in one database.
type EventGroup struct {
	Name    string `json:"name"`
	Shard   string `json:"shard,omitempty"` // the database, if there are several
	Paused  bool   `json:"paused"`
	Rebuild bool   `json:"rebuild"` // the group is new or has missed events, so its listener must read the store
	Node    string `json:"node"`    // name of the node that handles the events; empty: none
	Behind  int64  `json:"behind"`  // events not handled yet
	// Lag is the age of the oldest event that is not handled yet, in seconds.
	Lag  float64 `json:"lag_seconds"`
	Dead int64   `json:"dead"`
}

// A DeadEvent is an event that a group could not handle: a dead letter.
type DeadEvent struct {
	ID       string        `json:"id"` // a number; if there are several shards, the shard's name and a colon precede it
	Group    string        `json:"group"`
	Attempts int           `json:"attempts"`
	Last     time.Time     `json:"last"`  // time of the last attempt
	Error    string        `json:"error"` // of the last attempt
	Due      bool          `json:"due"`   // the event will be handled again
	Event    webhook.Event `json:"event"`
}

// A DeadChoice selects dead letters: one by its ID, all of one group, or, if both fields are empty,
// all.
type DeadChoice struct {
	ID    string `json:"id,omitempty"`
	Group string `json:"group,omitempty"`
}

// deadPage is the number of dead letters read at a time.
const deadPage = 100

func (s *Service) whole() mailstore.Served { return cmp.Or[mailstore.Served](s.Whole, s.Store) }

func (s *Service) eventNames() *webhook.Names {
	if s.EventNames != nil {
		return s.EventNames
	}
	return webhook.NewNames(s.whole())
}

// groupSources returns the databases that have durable groups, or an error if there are none.
func (s *Service) groupSources(op string) ([]mailstore.GroupSource, error) {
	list := s.whole().GroupSources()
	if len(list) == 0 && s.Running == nil { // a proxy has its groups only while it runs
		return nil, &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: "no server is running here: start it to see this proxy's events"}
	}
	if len(list) == 0 {
		return nil, &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: "this kind of store has no durable groups"}
	}
	return list, nil
}

// ListEventGroups reports the durable groups of each database. If one database fails, it still
// reports the groups of the others, and then returns an error. The errors of this operation and the
// next ones are of kind NonExistent for an unknown group or dead letter, and of kind Cannot if the
// store does not support durable groups.
type ListEventGroups struct{}

func (ListEventGroups) each(ctx context.Context, s *Service, report func(EventGroup)) error {
	sources, err := s.groupSources("list groups")
	if err != nil {
		return err
	}
	var failed []error
	for _, source := range sources {
		list, err := source.GroupList(ctx)
		if err != nil {
			failed = append(failed, inShard(source, err))
		}
		for _, g := range list {
			out := EventGroup{
				Name:    g.Name,
				Shard:   source.Name,
				Paused:  g.Paused,
				Rebuild: g.Rebuild,
				Node:    g.Holder,
				Behind:  g.Behind,
				Dead:    g.Dead,
			}
			if !g.Since.IsZero() {
				out.Lag = max(0, time.Since(g.Since).Seconds())
			}
			report(out)
		}
	}
	return errors.Join(failed...)
}

// inShard adds the name of the database to an error, if there are several databases.
func inShard(source mailstore.GroupSource, err error) error {
	if err == nil || source.Name == "" {
		return err
	}
	return &mailbox.Error{Kind: mailbox.KindOf(err), Op: "shard " + source.Name, Err: err}
}

// eachSource calls f for each database. An error of kind NonExistent means that a database does not
// have the group. eachSource returns such an error only if no database has the group.
func (s *Service) eachSource(op string, f func(mailstore.GroupSource) error) error {
	sources, err := s.groupSources(op)
	if err != nil {
		return err
	}
	found := false
	var missing error
	var failed []error
	for _, source := range sources {
		err := f(source)
		switch {
		case err == nil:
			found = true
		case mailbox.KindOf(err) == mailbox.NonExistent:
			missing = err
		default:
			failed = append(failed, inShard(source, err))
		}
	}
	if !found && failed == nil {
		return missing
	}
	return errors.Join(failed...)
}

// ChangeEventGroup changes a group in each database, see mailstore.GroupChange.
type ChangeEventGroup struct {
	Group   string `json:"-"`
	Paused  *bool  `json:"paused,omitempty"`
	Rebuild *bool  `json:"rebuild,omitempty"`
}

func (o ChangeEventGroup) command() string {
	switch {
	case o.Rebuild != nil:
		return "events rebuild"
	case o.Paused != nil && *o.Paused:
		return "events pause"
	}
	return "events resume"
}

func (o ChangeEventGroup) do(ctx context.Context, s *Service) (None, error) {
	return None{}, s.eachSource("change group", func(source mailstore.GroupSource) error {
		return source.ChangeGroup(ctx, o.Group, mailstore.GroupChange{Paused: o.Paused, Rebuild: o.Rebuild})
	})
}

// RemoveEventGroup removes a group with its dead letters. While a node serves the group, the error
// is of kind InUse.
type RemoveEventGroup struct {
	Group string `json:"-"`
}

func (o RemoveEventGroup) do(ctx context.Context, s *Service) (None, error) {
	const op = "remove group"
	node := ""
	err := ListEventGroups{}.each(ctx, s, func(g EventGroup) {
		if g.Name == o.Group && g.Node != "" {
			node = g.Node
		}
	})
	if err != nil {
		return None{}, err
	}
	if node != "" {
		text := "node " + node + " serves the group: remove the group from the configuration first"
		return None{}, &mailbox.Error{Kind: mailbox.InUse, Op: op, Text: text}
	}
	return None{}, s.eachSource(op, func(source mailstore.GroupSource) error { return source.RemoveGroup(ctx, o.Group) })
}

// ListDead reports dead letters of a group, or of all groups if the name is empty, at most Limit.
type ListDead struct {
	Group string `json:"-"`
	Limit int    `json:"-"`
}

func (o ListDead) each(ctx context.Context, s *Service, report func(DeadEvent)) error {
	const op = "list dead letters"
	if err := s.checkGroup(ctx, op, o.Group); err != nil {
		return err
	}
	limit := o.Limit
	names := s.eventNames()
	return s.eachSource(op, func(source mailstore.GroupSource) error {
		for after := int64(0); limit > 0; {
			page, err := source.DeadLetters(ctx, o.Group, after, min(limit, deadPage))
			if err != nil || len(page) == 0 {
				return err
			}
			for _, l := range page {
				out, err := deadEvent(ctx, names, source, l)
				if err != nil {
					return err
				}
				report(out)
				after = l.ID
			}
			limit -= len(page)
		}
		return nil
	})
}

func deadEvent(ctx context.Context, names *webhook.Names, source mailstore.GroupSource, l mailstore.DeadLetter) (DeadEvent, error) {
	id := strconv.FormatInt(l.ID, 10)
	if source.Name != "" {
		id = source.Name + ":" + id
	}
	e, err := names.Event(ctx, l.Event)
	return DeadEvent{ID: id, Group: l.Group, Attempts: l.Attempts, Last: l.At, Error: l.Error, Due: l.Due, Event: e}, err
}

// findDead returns a dead letter and its database.
func (s *Service) findDead(ctx context.Context, op, id string) (mailstore.GroupSource, mailstore.DeadLetter, error) {
	sources, err := s.groupSources(op)
	if err != nil {
		return mailstore.GroupSource{}, mailstore.DeadLetter{}, err
	}
	missing := &mailbox.Error{Kind: mailbox.NonExistent, Op: op, Text: "there is no dead letter " + strconv.Quote(id)}
	shard, number, ok := strings.Cut(id, ":")
	if !ok {
		shard, number = "", id
	}
	n, err := strconv.ParseInt(number, 10, 64)
	if err != nil || n < 1 {
		return mailstore.GroupSource{}, mailstore.DeadLetter{}, missing
	}
	for _, source := range sources {
		if source.Name != shard {
			continue
		}
		page, err := source.DeadLetters(ctx, "", n-1, 1)
		if err != nil {
			return source, mailstore.DeadLetter{}, err
		}
		if len(page) == 1 && page[0].ID == n {
			return source, page[0], nil
		}
	}
	return mailstore.GroupSource{}, mailstore.DeadLetter{}, missing
}

// GetDead returns a dead letter.
type GetDead struct {
	ID string `json:"-"`
}

func (o GetDead) do(ctx context.Context, s *Service) (DeadEvent, error) {
	source, l, err := s.findDead(ctx, "show dead letter", o.ID)
	if err != nil {
		return DeadEvent{}, err
	}
	return deadEvent(ctx, s.eventNames(), source, l)
}

// RedeliverDead marks dead letters, so that the node that serves their group handles them again. It
// returns their number.
type RedeliverDead struct{ DeadChoice }

func (o RedeliverDead) do(ctx context.Context, s *Service) (int, error) {
	return s.eachDead(ctx, "redeliver dead letters", o.DeadChoice, mailstore.GroupSource.RedeliverDead)
}

// RemoveDead removes dead letters, and returns their number.
type RemoveDead struct{ DeadChoice }

func (o RemoveDead) do(ctx context.Context, s *Service) (int, error) {
	return s.eachDead(ctx, "delete dead letters", o.DeadChoice, mailstore.GroupSource.RemoveDead)
}

// A deadAction is a method of mailstore.GroupSource that changes dead letters and counts them.
type deadAction func(source mailstore.GroupSource, ctx context.Context, group string, id int64) (int, error)

// eachDead calls do for the chosen dead letters in each database, and returns their number.
func (s *Service) eachDead(ctx context.Context, op string, d DeadChoice, do deadAction) (sum int, err error) {
	if d.ID != "" {
		source, l, err := s.findDead(ctx, op, d.ID)
		if err != nil {
			return 0, err
		}
		return do(source, ctx, l.Group, l.ID)
	}
	if err := s.checkGroup(ctx, op, d.Group); err != nil {
		return 0, err
	}
	err = s.eachSource(op, func(source mailstore.GroupSource) error {
		n, err := do(source, ctx, d.Group, 0)
		sum += n
		return err
	})
	return sum, err
}

// checkGroup returns an error if there is no such group. The empty name stands for all groups.
func (s *Service) checkGroup(ctx context.Context, op, group string) error {
	if group == "" {
		return nil
	}
	return s.eachSource(op, func(source mailstore.GroupSource) error {
		err := source.ChangeGroup(ctx, group, mailstore.GroupChange{})
		if mailbox.KindOf(err) == mailbox.NonExistent {
			return &mailbox.Error{Kind: mailbox.NonExistent, Op: op, Text: "there is no group " + strconv.Quote(group)}
		}
		return err
	})
}
