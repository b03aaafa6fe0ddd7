package coordinator

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/admin/migrationplan"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/mailbox"
)

// Move is admin.Director.Move. It refuses to hide the mail of a migrated user.
func (c *Coordinator) Move(ctx context.Context, user, target string) (admin.Decided, error) {
	if err := c.checkNoCommand(ctx, user, target); err != nil {
		return admin.Decided{}, err
	}
	record := c.recordForMove(user, target)
	if record.User != "" {
		return c.move(ctx, record, target, false)
	}
	return c.o.Servers.MoveUnprotected(ctx, user, target)
}

// Override implements migrationplan.Coordinator.
func (c *Coordinator) Override(ctx context.Context, user, to string) (unanswered []string, err error) {
	if err := c.checkNoCommand(ctx, user, to); err != nil {
		return nil, err
	}
	record := c.recordForMove(user, to)
	var out admin.Decided
	if record.User == "" {
		out, err = c.o.Servers.MoveUnprotected(ctx, user, to)
	} else {
		out, err = c.move(ctx, record, to, true)
	}
	return out.Unanswered, err
}

// checkNoCommand refuses a move to other storage while a command migrates the user: its copier would remove new
// mail there. A command on a silent node ends when that node learns of the move.
func (c *Coordinator) checkNoCommand(ctx context.Context, user, target string) error {
	if target == "" {
		return nil
	}
	place, err := c.placeNamed(target)
	if err != nil {
		return err
	}
	record := c.o.Director.PlacementOf(user)
	present := cmp.Or(record.Place, placement.Place(c.upstreamOf(user)), placement.Local)
	if place.SameStorage(present) {
		return nil
	}
	command, _ := c.findCommand(ctx, cmp.Or(record.User, user))
	if command != "" {
		return refuseMove("%s; wait for it, or interrupt it", command)
	}
	return nil
}

// placeNamed is Servers.PlaceNamed, but also knows the built-in store.
func (c *Coordinator) placeNamed(target string) (placement.Place, error) {
	if target == placement.LocalName && !c.isUpstream(target) {
		return placement.Local, nil
	}
	return c.o.Servers.PlaceNamed(target)
}

// recordForMove returns the record of a user. Without one, it makes one up if a move to this target has
// to choose between the built-in store and a backend. Otherwise the result is zero.
func (c *Coordinator) recordForMove(user, target string) placement.Record {
	record := c.o.Director.PlacementOf(user)
	u := c.o.Proxy.UpstreamOf(user)
	toStore := target == placement.LocalName && !c.isUpstream(target)
	if record.User != "" || u == nil || !toStore && !c.o.Notes.hasConflict(user) || target == "" {
		return record
	}
	return placement.Record{User: user, Place: placement.Place(u.Name)}
}

// move is Move for a user with the record of a migration. Unless confirmed is set, it refuses to
// hide mail.
func (c *Coordinator) move(ctx context.Context, record placement.Record, target string, confirmed bool) (out admin.Decided, err error) {
	if target == "" {
		dropped, err := c.Drop(ctx, []string{record.User}, confirmed)
		reason := dropped.Refused[record.User]
		switch {
		case reason == "":
			return admin.Decided{Unanswered: dropped.Unanswered}, err
		case record.Switch != "" && c.o.Director.MovedSince(record): // the move in the pool can be undone alone
			return c.o.Servers.MoveUnprotected(ctx, record.User, "")
		}
		return out, refuseMove("%s", reason)
	}
	place, err := c.placeNamed(target)
	if err != nil {
		return out, err
	}

	present := record.Place
	if present == "" { // 0.7.0 has begun the migration
		present = placement.Place(record.Migration.From)
	}
	stays := place.SameStorage(present) || place.String() == present.String()
	switch {
	case record.Migration.State == placement.Switching && (stays || place.Upstream() == present.Upstream()):
		return c.abortSwitch(ctx, record)
	case stays && place != placement.Local && !c.o.Notes.hasConflict(record.User):
		return c.o.Servers.MoveUnprotected(ctx, record.User, target)
	case !stays && c.copierMayReach(record.Migration, place):
		const format = `the migration of %s to %s is unfinished, and its copier may still remove or double mail there: ` +
			`make sure that the copier has ended, then repeat "imapd migrate", or give the migration up with "imapd upstream move %s --back"`
		return out, refuseMove(format, record.User, record.Migration.To, display.ShellWord(record.User))
	case !confirmed:
		return out, &mailbox.Error{Kind: mailbox.InUse, Op: "change servers", Text: describeLoss(record, present, place)}
	}
	return c.replace(ctx, record, present, place)
}

// copierMayReach reports whether the copier of an unfinished migration may still change the mail at a place. It
// can outlive its command, for example on another machine. The built-in store is filled without a copier.
func (c *Coordinator) copierMayReach(m placement.Migration, place placement.Place) bool {
	if !m.HasClaim() || place == placement.Local {
		return false
	}
	target := placement.Place(m.To).Upstream()
	if c.isUpstream(target) {
		return place.Upstream() == target // any of its servers or hosts may have that mail
	}
	return m.To != placement.LocalName // the target may have been renamed
}

func describeLoss(record placement.Record, present, place placement.Place) string {
	switch {
	case place.SameStorage(present):
		return fmt.Sprintf("%s is at %s already; this declares that the account there has all mail", record.User, present)
	case record.Migration.State == "":
		return fmt.Sprintf("%s is at %s: the move would hide all mail there that %s lacks", record.User, present, place)
	case record.Migration.Unfinished():
		return fmt.Sprintf("the migration of %s is unfinished: the move would hide all mail at %s that %s lacks; "+
			"make sure that no copier still runs", record.User, present, place)
	}
	return fmt.Sprintf("%s was migrated to %s: the move would hide all mail there that %s lacks, such as the mail since the migration",
		record.User, present, place)
}

// abortSwitch resumes a user at the source, whose coordinator is lost.
func (c *Coordinator) abortSwitch(ctx context.Context, record placement.Record) (out admin.Decided, err error) {
	record.Migration.State = placement.Copying
	out.Unanswered, err = c.o.Director.Place(ctx, record)
	return out, err
}

// replace gives a user another place, without a copy.
func (c *Coordinator) replace(ctx context.Context, record placement.Record, from, to placement.Place) (out admin.Decided, err error) {
	if to == placement.Local {
		if _, err := c.localUser(ctx, record.User); err != nil {
			return out, err
		}
	}
	record.Place = to
	record.Switch = rand.Text()
	record.SetMigration(placement.Migration{State: placement.Done, From: from.String(), To: to.String()})
	concernsStore := from == placement.Local || to == placement.Local || c.o.Notes.hasConflict(record.User)
	if concernsStore {
		if err := c.o.Notes.prepare(ctx, record.User, record.Switch); err != nil {
			return out, err
		}
	}
	out.Unanswered, err = c.o.Director.Place(ctx, record)
	if err != nil {
		return out, err
	}
	if concernsStore {
		err = c.o.Notes.write(ctx, c.o.Director.PlacementOf(record.User))
	}
	return out, errors.Join(err, c.disconnect(ctx, record))
}

// disconnect ends the sessions of a user on all nodes.
func (c *Coordinator) disconnect(ctx context.Context, record placement.Record) error {
	request := migrationRequest{Action: endSessions, User: record.User, Names: record.Names}
	_ = c.askAll(ctx, request) // an absent node does so when it learns of the record
	return c.o.Clients.Disconnect(ctx, record.User)
}

// Drop implements migrationplan.Coordinator.
func (c *Coordinator) Drop(ctx context.Context, users []string, confirmed bool) (out migrationplan.Dropped, err error) {
	if len(users) > migrationplan.MaxDrop {
		return out, refuseMove("%d users; allowed at once: %d", len(users), migrationplan.MaxDrop)
	}
	out.Refused = map[string]string{}
	out.GivenUp = map[string]string{}
	var droppable []string
	var unrecorded []string          // who may have been moved, but was not migrated
	var displaced []placement.Record // who gets other mail
	for _, written := range users {
		record, err := c.checkDrop(ctx, written)
		switch {
		case out.GivenUp[record.User] != "": // listed twice: dropping the record as well might lead to the target
		case err == nil && record.User != "":
			droppable = append(droppable, record.User)
		case record.Migration.Unfinished() && !c.hasLeftSource(record):
			if err := c.giveUp(ctx, record, &out); err != nil {
				out.Refused[written] = err.Error()
			}
		case record.User != "" && confirmed:
			droppable = append(droppable, record.User)
			displaced = append(displaced, record)
		case err == nil:
			unrecorded = append(unrecorded, written)
		default:
			out.Refused[written] = err.Error()
		}
	}
	c.undoMoves(ctx, unrecorded, &out)
	if len(droppable) == 0 {
		return out, nil
	}
	missing, err := c.o.Director.Drop(ctx, slices.Compact(slices.Sorted(slices.Values(droppable))))
	if err != nil {
		return out, refuseMove("%v", err)
	}
	out.Unanswered = slices.Compact(slices.Sorted(slices.Values(append(out.Unanswered, missing...))))
	for _, record := range displaced {
		err = errors.Join(err, c.disconnect(ctx, record))
	}
	if len(displaced) > 0 {
		c.o.Notes.Wake()
	}
	return out, err
}

// giveUp ends the unfinished migration of a user who needs the record to stay where the mail is.
func (c *Coordinator) giveUp(ctx context.Context, record placement.Record, out *migrationplan.Dropped) error {
	if record.Place == "" { // 0.7.0 has begun the migration
		present, err := c.o.Proxy.StorageOf(ctx, record.User)
		if err != nil {
			return err
		}
		present.Release()
		record.Place = present.Place
	}
	record.Migration.State = placement.Abandoned
	missing, err := c.o.Director.Place(ctx, record)
	if err != nil {
		return err
	}
	out.GivenUp[record.User] = record.Place.String()
	out.Unanswered = slices.Compact(slices.Sorted(slices.Values(append(out.Unanswered, missing...))))
	return nil
}

// checkDrop returns the record of a user, which may be zero, and an error if the user needs it.
func (c *Coordinator) checkDrop(ctx context.Context, name string) (placement.Record, error) {
	user, err := c.o.Names.Normalize(name)
	if err != nil {
		return placement.Record{}, err
	}
	record := c.o.Director.PlacementOf(user)
	switch {
	case record.User == "":
		return record, nil
	case c.hasLeftSource(record):
		return record, fmt.Errorf("the migration of %s is unfinished, and the user would go on missing mail at %s", user, record.Migration.From)
	}
	const remedy = "write the route into the configuration or the lookup, and reload all nodes"
	err = c.o.Proxy.CheckConfigured(ctx, record.User)
	switch {
	case err != nil && record.Switch == "" && record.Migration.State != placement.Done:
		return record, fmt.Errorf("%s was not migrated, and would miss mail: %w; change the route back, or migrate the user", user, err)
	case err != nil:
		return record, fmt.Errorf("%s was migrated, and would lose all mail since then: %w; %s", user, err, remedy)
	case record.Migration.State == placement.Switching: // its coordinator is lost, so not all nodes can be asked
		return record, nil
	}
	if err := c.askAll(ctx, migrationRequest{Action: checkRoute, User: record.User}); err != nil {
		return record, fmt.Errorf("%s might miss mail on other nodes: %w", user, err)
	}
	return record, nil
}

// undoMoves withdraws the moves of users whose names are valid.
func (c *Coordinator) undoMoves(ctx context.Context, names []string, out *migrationplan.Dropped) {
	if len(names) == 0 {
		return
	}
	users := make([]string, len(names))
	for i, name := range names {
		users[i], _ = c.o.Names.Normalize(name)
	}
	decided, failed := c.o.Servers.UndoMoves(ctx, users)
	out.Unanswered = slices.Compact(slices.Sorted(slices.Values(append(out.Unanswered, decided.Unanswered...))))
	for i, name := range names {
		if err := failed[users[i]]; err != nil {
			out.Refused[name] = err.Error()
		}
	}
}

func refuseMove(format string, values ...any) error {
	return &mailbox.Error{Kind: mailbox.Cannot, Op: "change servers", Text: fmt.Sprintf(format, values...)}
}
