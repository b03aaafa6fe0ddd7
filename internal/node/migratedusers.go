package node

import (
	"context"
	"fmt"

	"github.com/starling-mail/starling/internal/admin/migrationplan"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/migration/coordinator"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/mailbox"
)

// explainMissing returns the reason for deferring the mail of a user whom a record places in the built-in
// store, where a delivery has not found the name. It returns "" if the name counts as unknown.
func (n *storeStage) explainMissing(ctx context.Context, name string, record placement.Record) (string, error) {
	if s := n.server.Load(); s != nil && s.notes != nil && s.notes.Lacks(name) {
		return "the user was migrated to the built-in store, which was restored from an earlier backup", nil
	}
	missing := fmt.Sprintf("a migration has placed %s in the built-in store, where the user does not exist", name)
	remedy := fmt.Sprintf(`restore the user, or drop the record with "imapd upstream move %s --back --yes"`, display.ShellWord(name))

	forms, _ := n.names.Recipients(name) // an invalid name has none
	if n.proxy.MayReachBackend(forms) {
		return missing + ", and a route leads to a backend: change the route, " + remedy, nil
	}
	removed, err := n.local.RemovedNamed(ctx, record.User)
	if err != nil {
		return "", err
	}
	if len(removed) > 0 {
		return missing + ` but can be restored: delete the account with "imapd user remove --now", ` + remedy, nil
	}
	deleted, err := n.wasDeleted(ctx, record)
	if err != nil || deleted {
		return "", err
	}
	return missing + ": " + remedy, nil
}

// wasDeleted reports whether the store has had a migrated user, and has the name no longer. The note about
// the migration proves the former: it outlives the account, and an earlier backup or another store lacks it.
func (n *storeStage) wasDeleted(ctx context.Context, record placement.Record) (bool, error) {
	if !n.hasDatabase() || record.Migration.HasClaim() {
		return false, nil
	}
	_, err := n.local.User(ctx, record.User)
	if mailbox.KindOf(err) != mailbox.NonExistent { // perhaps only a login source lacks the user
		return false, err
	}
	note, err := placement.ReadNote(ctx, n.local, record.User)
	if err != nil {
		return false, err
	}
	return note.Place == placement.Local && note.Switch == record.Switch, nil
}

// recordEffect returns admin.Service.RecordEffect.
func (n *storeStage) recordEffect(placementOf placementFinder) func(context.Context, string) (migrationplan.Effect, error) {
	return func(ctx context.Context, name string) (effect migrationplan.Effect, _ error) {
		user, err := n.local.User(ctx, name)
		missing := mailbox.KindOf(err) == mailbox.NonExistent
		if err != nil && !missing {
			return effect, err
		}
		if !missing {
			name = user.Name
		}
		record, err := placementOf(name)
		if err != nil {
			return effect, err
		}
		effect.User = record.User
		effect.Unfinished = record.Migration.Unfinished()
		effect.Backend = record.Place.Upstream()
		if missing && record.Place == placement.Local {
			effect.Deferral, err = n.explainMissing(ctx, name, record)
		}
		return effect, err
	}
}

// findStrandedUsers reports the records that lead to a backend, for a node without any. Such a node does not
// follow or change the records.
func findStrandedUsers(c *config.Config) []status.ReportedProblem {
	table, err := placement.Read(placementsFile(c))
	if err != nil {
		return []status.ReportedProblem{{
			Kind:   status.MigrationUnfinished,
			Text:   "The records of migrations cannot be read.",
			Cause:  err.Error(),
			Remedy: "If all users have their mail in the built-in store, delete " + placementsFile(c) + ", and restart the node.",
		}}
	}
	var list []status.ReportedProblem
	for upstream := range table.Upstreams() {
		if upstream != string(placement.Local) {
			list = append(list, coordinator.MissingUpstream(upstream, table.All()))
		}
	}
	return list
}
