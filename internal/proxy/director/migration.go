package director

import (
	"context"
	"strings"
)

// Further values of Moved, which only a migration decides.
const (
	Local = "(local)" // the own store
	// OnHost stands between a backend and the address that replaces the host of its lookup.
	OnHost = "/host "
)

// A Migration is the state of a user's move to other storage (docs/adr/0094). Until it is Done, the
// Value of its Decision is still the one from before.
type Migration struct {
	State string `json:"state"`
	From  string `json:"from"`
	To    string `json:"to"`
}

// The states of a Migration.
const (
	// Copying means that the target may have a copy of the user's mail, and nothing else.
	Copying = "copying"
	// Switching means that no node serves the user, until the node in By decides on another state.
	Switching = "switching"
	Done      = "done"
)

// Migrated reports whether the mail may be somewhere else than the configuration says, because of this
// migration or an earlier one.
func (d Decision) Migrated() bool { return d.Migration.State != "" && d.Value != "" }

// On returns the decision with the key Moved for a user. It is zero if there is none.
func (ds *Decisions) On(user string) Decision {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	return ds.m[Moved+user]
}

// DecisionOn is Decisions.On.
func (d *Director) DecisionOn(user string) Decision { return d.o.Decisions.On(user) }

// DecideMigration is Decide for the key Moved of a user who is being migrated.
func (d *Director) DecideMigration(ctx context.Context, user, value string, m Migration) (missing []string, err error) {
	return d.decide(ctx, Decision{Key: Moved + user, Value: value, Migration: m})
}

// Switching returns nil unless a user's migration is in this state. The channel closes when a decision
// has changed.
func (d *Director) Switching(user string) <-chan struct{} {
	ds := d.o.Decisions
	ds.mu.Lock()
	defer ds.mu.Unlock()
	if ds.m[Moved+user].Migration.State != Switching {
		return nil
	}
	return ds.changed
}

// SaveDecisions returns nil if the file has all present decisions.
func (d *Director) SaveDecisions() error { return d.o.Decisions.save() }

// LearnFrom adds the decisions of another node to those of this one.
func (d *Director) LearnFrom(ctx context.Context, node string) error {
	d.mu.Lock()
	lease := d.lease
	d.mu.Unlock()
	return d.compareDecisions(ctx, node, lease)
}

// abortSwitches ends the switches that a node has begun before its restart. It has not completed them,
// or else its file would say so. Each abort has the earliest possible time, so that it replaces no
// decision that another node has made since.
func (ds *Decisions) abortSwitches(node string) {
	var aborts []Decision
	for _, decision := range ds.all() {
		if decision.Migration.State == Switching && decision.By == node {
			decision.Migration.State = Copying
			decision.At = decision.At.Add(1)
			aborts = append(aborts, decision)
		}
	}
	ds.merge(aborts) // the next start would make the same ones, so they need not be saved
}

// missedSwitches returns the users to whom migrations in the list give another route.
func (ds *Decisions) missedSwitches(list []Decision) (users []string) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	for _, decision := range list {
		present := ds.m[decision.Key]
		if decision.Migrated() && decision.Value != present.Value && decision.replaces(present) {
			users = append(users, strings.TrimPrefix(decision.Key, Moved))
		}
	}
	return users
}
