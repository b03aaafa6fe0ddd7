package coordinator

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/internal/status"
)

// longestSwitch is the time after which a switch counts as stuck. Its coordinator gives up earlier.
const longestSwitch = 30 * time.Second

// hasLeftSource reports whether the route of a user has changed during an unfinished migration. Only the
// records of 0.7.0 allow that.
func (c *Coordinator) hasLeftSource(r placement.Record) bool {
	if !r.Migration.Unfinished() || r.Place != "" {
		return false
	}
	route := placement.LocalName
	if u := c.o.Proxy.UpstreamOf(r.User); u != nil {
		route = u.Name
	}
	return route != placement.Place(r.Migration.From).Upstream()
}

// Problems returns the problems of migrations.
func (c *Coordinator) Problems() (list []status.ReportedProblem) {
	var unfinished, stuck, rerouted []string
	nodes := c.o.Cluster.Others()
	for _, r := range c.o.Director.Unfinished() {
		mayBeRunning := c.runOf(r.User) != nil || slices.Contains(nodes, r.By) // that node reports it
		switch {
		case r.Migration.State == placement.Switching && time.Since(r.At) > longestSwitch:
			stuck = append(stuck, r.User)
		case c.hasLeftSource(r):
			rerouted = append(rerouted, r.User)
		case !mayBeRunning:
			unfinished = append(unfinished, r.User)
		}
	}
	add := func(kind status.Kind, subject, text, remedy string, users []string) {
		if len(users) > 0 {
			list = append(list, status.ReportedProblem{Kind: kind, Subject: subject, Text: text, Remedy: remedy, Users: users})
		}
	}
	add(status.MigrationUnfinished, "", "Migrations were refused, have failed or were interrupted.", "", unfinished)
	list = append(list, c.longPauses()...)
	add(status.MigrationConflict, "switch", "Logins and deliveries wait for a switch that does not end.",
		`Start the node that has run "imapd migrate". If it is lost, run "imapd upstream move USER SOURCE".`, stuck)
	add(status.MigrationConflict, "route", "Users have another route, although their migration is unfinished.",
		"Change the route back and finish the migration, or fetch the missing mail from the source.", rerouted)
	add(status.MigrationConflict, "restore", "Users were migrated to the built-in store, but the built-in store is older than their migration.",
		`Restore a later backup. Or import the old mail from the source, and run "imapd upstream move USER local --yes".`,
		c.o.Notes.usersWith(storeIsOlder))
	add(status.MigrationConflict, "store", "Migrated users have mail in the built-in store, but are served elsewhere.",
		`Choose the place with "imapd upstream move USER PLACE --yes". PLACE is local, or the name of the [[upstream]].`,
		c.o.Notes.usersWith(routedAway))
	return slices.Concat(list, c.missingUpstreams(), c.o.Audit.problems())
}

// usualPause is the time after which the status shows a pause. Most take less than a second.
const usualPause = 3 * time.Second

// longPauses reports the users whom a migration has paused on this node.
func (c *Coordinator) longPauses() []status.ReportedProblem {
	var users []string
	for _, name := range c.o.Gate.PausedFor(usualPause) {
		if user := c.o.Director.PlacementOf(name).User; user != "" {
			users = append(users, user)
		}
	}
	if len(users) == 0 {
		return nil
	}
	users = slices.Compact(slices.Sorted(slices.Values(users)))
	return []status.ReportedProblem{{
		Kind:    status.MigrationUnfinished,
		Subject: "pause",
		Text:    "A migration has paused " + strings.Join(users, ", ") + " for its last copy.", // notes show no list of users
		Impact:  "Their logins wait, and their mail is deferred.",
		Remedy:  `The pause ends with "imapd migrate", or at its --max-pause. To give up, run "imapd upstream move USER --back".`,
		Users:   users,
		Passing: true,
	}}
}

func (c *Coordinator) missingUpstreams() (list []status.ReportedProblem) {
	for upstream, users := range c.o.Director.MovedToMissing() {
		users = slices.DeleteFunc(users, func(user string) bool {
			hasRecord := c.o.Director.PlacementOf(user).Place != "" // which overrides the move
			return hasRecord || c.o.Proxy.CheckMove(c.o.Proxy.UpstreamOf(user), user) == nil
		})
		if len(users) == 0 {
			continue
		}
		list = append(list, status.ReportedProblem{
			Kind:    status.MigrationConflict,
			Subject: "moves to " + upstream,
			Text:    fmt.Sprintf("Moves keep %s at %s, which is not in the configuration.", display.Count(len(users), "user"), upstream),
			Impact:  "These users cannot log in, and their mail is deferred.",
			Remedy: `Restore the [[upstream]]. If it was renamed, run "imapd upstream move USER NEW-NAME". ` +
				`If the configuration leads to the mail, run "imapd upstream move USER --back".`,
			Users: slices.Sorted(slices.Values(users)),
		})
	}
	hasStore := c.o.Config().Store.Kind != config.StoreNone
	for upstream := range c.o.Director.PlacedUpstreams() {
		if c.isUpstream(upstream) || upstream == string(placement.Local) && hasStore {
			continue
		}
		list = append(list, MissingUpstream(upstream, c.o.Director.Placements()))
	}
	return list
}

// MissingUpstream reports the records that lead to a backend, or to placement.Local, which is not configured.
func MissingUpstream(upstream string, records []placement.Record) status.ReportedProblem {
	var users []string
	for _, r := range records {
		if r.Place.Upstream() == upstream || string(r.Place) == upstream {
			users = append(users, r.User)
		}
	}
	return status.ReportedProblem{
		Kind:    status.MigrationConflict,
		Subject: upstream,
		Text:    fmt.Sprintf("The records of migrations keep %s at %s, which is not in the configuration.", display.Count(len(users), "user"), upstream),
		Remedy: `Restore the [[upstream]] or the [store]. If a table was renamed, or all mail has been imported, ` +
			`then run "imapd upstream move USER PLACE --yes". PLACE is the new name, or local.`,
		Users: users,
	}
}
