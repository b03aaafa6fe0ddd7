package director

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/mailbox"
)

// Release 0.7.0 records a migration in the Decision on its user. Such records stay there, so that nodes
// of that release work beside later ones, and after a rollback.

// releasedLimit is the number of decisions that 0.7.0 keeps.
const releasedLimit = 50_000

// asPlacement returns the record in a decision. Its Place is empty if an unfinished migration is the user's first.
func (d Decision) asPlacement() placement.Record {
	return placement.Record{
		User:      strings.TrimPrefix(d.Key, Moved),
		Place:     placement.Place(d.Value),
		Migration: d.Migration,
		At:        d.At,
		By:        d.By,
	}
}

// losesMigration reports whether d moves a user within a pool, and lacks the record of the earlier decision.
func (d Decision) losesMigration(earlier Decision) bool {
	if d.Value == "" || d.Migration.State != "" {
		return false
	}
	place := placement.Place(d.Value)
	switch earlier.Migration.State {
	case placement.Copying:
		return place.Upstream() == earlier.Migration.From
	case placement.Done:
		return place.SameStorage(placement.Place(earlier.Value))
	}
	return false
}

// withReleased returns the records that were not dropped, and those in decisions for which wanted is true.
func (d *Director) withReleased(records []placement.Record, wanted func(placement.Migration) bool) []placement.Record {
	records = slices.DeleteFunc(records, func(r placement.Record) bool { return r.Place == "" })
	for _, decision := range d.o.Decisions.unsorted() {
		if decision.Migration.State == "" || !wanted(decision.Migration) {
			continue
		}
		r := decision.asPlacement()
		later := d.o.Placements.Of(r.User)
		if later.Place == "" && r.At.After(later.At) {
			records = append(records, r)
		}
	}
	return records
}

// abortSwitches is placement.Table.AbortSwitches for the records in decisions.
func (ds *Decisions) abortSwitches(node string) {
	var aborts []Decision
	for _, decision := range ds.unsorted() {
		if decision.Migration.State == placement.Switching && decision.By == node {
			decision.Migration.State = placement.Copying
			decision.At = decision.At.Add(1)
			aborts = append(aborts, decision)
		}
	}
	ds.merge(aborts)
}

// missedSwitches returns the records in a list that give their users another place.
func (d *Director) missedSwitches(list []Decision) (missed []placement.Record) {
	for _, decision := range list {
		if decision.Migration.State == "" || decision.Value == "" {
			continue
		}
		r := decision.asPlacement()
		if decision.replaces(d.o.Decisions.decision(decision.Key)) && !r.Place.SameStorage(d.PlacementOf(r.User).Place) {
			missed = append(missed, r)
		}
	}
	return missed
}

// answerDigest answers a node of 0.7.0 or earlier. It returns all decisions, with the placements in their
// form, or nothing if they have this digest. Such a node may have joined with an empty data directory.
func (d *Director) answerDigest(digest []byte) ([]byte, error) {
	if len(digest) != sha256.Size {
		return nil, answerError(mailbox.Cannot, errFormat)
	}
	decisions := map[string]Decision{}
	for _, decision := range d.o.Decisions.unsorted() {
		decisions[decision.Key] = decision
	}
	for _, r := range d.o.Placements.All() {
		known, replaces := decisions[Moved+r.User]
		fits := replaces || len(decisions) < releasedLimit
		if r.Place != "" && fits && r.At.After(known.At) {
			decision := Decision{Key: Moved + r.User, Value: string(r.Place), At: r.At, By: r.By, Migration: r.Migration}
			if r.Migration.State == placement.Refused || r.Migration.State == placement.Abandoned {
				decision.Migration.To = "" // 0.7.0 takes each state but Done for a claim on this target
			}
			decisions[decision.Key] = decision
		}
	}
	list := slices.SortedFunc(maps.Values(decisions), byKey)
	if [sha256.Size]byte(digest) == digestOf(list) {
		return nil, nil
	}
	return json.Marshal(list)
}

// learnFromReleased is LearnFrom for a node of 0.7.0 or earlier.
func (d *Director) learnFromReleased(ctx context.Context, node string) error {
	digest := d.o.Decisions.digest()
	b, err := d.o.Peers.Ask(ctx, node, append([]byte{nodemsg.Decisions}, digest[:]...))
	if err != nil {
		return err
	}
	d.outdated.Store(node, true)
	if len(b) == 0 {
		return nil
	}
	var c changes
	if err := json.Unmarshal(b, &c.Decisions); err != nil {
		return fmt.Errorf("%w: %w", errFormat, err)
	}
	return d.learn(c)
}

// Uninformed returns the members that run 0.7.0 or an earlier release, although there are placements.
// They know neither all of them nor their other names.
func (d *Director) Uninformed() (nodes []string) {
	if d.o.Peers == nil || d.o.Placements.Placed() == 0 {
		return nil
	}
	for _, node := range d.o.Peers.Others() {
		if _, outdated := d.outdated.Load(node); outdated {
			nodes = append(nodes, node)
		}
	}
	return nodes
}
