package coordinator

import (
	"context"
	"errors"
	"fmt"

	"github.com/starling-mail/starling/internal/admin/migrationplan"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/mailbox"
)

// Continue implements migrationplan.Coordinator.
func (c *Coordinator) Continue(ctx context.Context, s migrationplan.Step) error {
	run := c.runOf(s.User)
	if run == nil || run.id != s.ID {
		return errRunEnded
	}
	run.mu.Lock()
	defer run.mu.Unlock()
	if !run.open {
		return errRunEnded
	}
	if err := c.check(run); err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx) // a step ends in order, even if the command is killed
	if s.Action == migrationplan.Refuse {
		return c.recordRefusal(ctx, run)
	}
	if run.refused {
		return errRunEnded
	}
	switch s.Action {
	case migrationplan.Claim:
		return c.claim(ctx, run)
	case migrationplan.Pause:
		return c.pause(ctx, run, s)
	case migrationplan.Switch:
		defer c.resume(ctx, run)
		return c.switchUser(ctx, run)
	}
	return refuseStep("this version has no step %q", s.Action)
}

var errRunEnded = errors.New("the server has ended this migration")

// recordRefusal keeps a user at the source. An earlier record does so already, and says more.
func (c *Coordinator) recordRefusal(ctx context.Context, run *migrationRun) error {
	run.open = false
	if hasRecord(run.record) {
		return nil
	}
	if c.o.Audit.hasUnrecordedSwitch(run.user) { // the mail may be at the target, and the status must go on saying so
		return nil
	}
	// The account at the target may be somebody else's, so its name must not lead to this user.
	run.names = run.sourceNames
	if err := c.takeNames(run); err != nil {
		return err
	}
	return c.decide(ctx, run, placement.Refused)
}

// hasRecord reports whether a record stands for more than a refusal.
func hasRecord(r placement.Record) bool {
	return r.User != "" && r.Migration.State != placement.Refused
}

// claim records the migration. From now on, all names of the account stay at the source.
func (c *Coordinator) claim(ctx context.Context, run *migrationRun) error {
	if err := c.takeNames(run); err != nil {
		return err
	}
	return c.decide(ctx, run, placement.Copying)
}

// takeNames keeps two commands on this node from migrating one account under two names.
func (c *Coordinator) takeNames(run *migrationRun) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range run.names {
		owner := c.o.Director.PlacementOf(name).User
		if other := c.runs[name]; other != nil {
			owner = other.user
		}
		if owner != "" && owner != run.user {
			return fmt.Errorf("the account is being migrated under the name %s", owner)
		}
	}
	for _, name := range run.names {
		c.runs[name] = run
	}
	return nil
}

// decide gives the migration another state. It fails only if this node cannot save the record.
func (c *Coordinator) decide(ctx context.Context, run *migrationRun, state string) error {
	r := run.record
	r.User = run.user
	r.Names = run.names
	r.SetMigration(placement.Migration{State: state, From: run.source.Name, To: run.target.Name})
	switch {
	case state == placement.Done:
		r.Place = run.target.Place
		r.Switch = run.id
	case r.Place == "":
		r.Place = run.source.Place
	}
	_, err := c.o.Director.Place(ctx, r)
	run.record = c.o.Director.PlacementOf(run.user)
	run.names = r.Names // with the mark of a former source
	return err
}

func (c *Coordinator) pause(ctx context.Context, run *migrationRun, s migrationplan.Step) error {
	if run.paused { // a second pause would hide the expiry of the first one
		return errors.New("the user is paused already")
	}
	request := run.request(pauseUser)
	request.Limit = s.Limit
	request.Agent, _ = c.o.Names.Normalize(s.Agent) // nobody can log in with an invalid name
	run.paused = true
	c.o.Log.Info().Str("user", run.user).Str("to", run.target.Name).Msg("pausing a user for a migration")
	err := c.askAll(ctx, request)
	if err != nil {
		c.resume(ctx, run)
	}
	return err
}

// switchUser is a two-phase commit. Once a node knows of the state Switching, it no longer resumes the
// user by itself. So if all nodes confirm that their pause has lasted until then, none of them can
// serve the source again.
func (c *Coordinator) switchUser(ctx context.Context, run *migrationRun) error {
	concernsStore := run.source.IsLocal() || run.target.IsLocal()
	if concernsStore {
		if err := c.o.Notes.prepare(ctx, run.user, run.id); err != nil {
			return err
		}
	}
	if err := c.decide(ctx, run, placement.Switching); err != nil {
		return err
	}
	err := c.askAll(ctx, run.request(confirmPause))
	if err == nil {
		err = c.decide(ctx, run, placement.Done)
	}
	if err != nil {
		return errors.Join(err, c.decide(ctx, run, placement.Copying))
	}
	c.o.Log.Info().Str("user", run.user).Str("from", run.source.Name).Str("to", run.target.Name).Msg("user migrated")
	if concernsStore && c.o.Notes.write(ctx, run.record) != nil {
		c.o.Notes.Wake() // it tries again, and logs the error
	}
	return nil
}

// resume ends the pause on all nodes, and allows no further steps.
func (c *Coordinator) resume(ctx context.Context, run *migrationRun) {
	run.open = false
	if !run.paused {
		return
	}
	run.paused = false
	_ = c.askAll(ctx, run.request(resumeUser)) // on a node that does not answer, the pause expires
}

func (run *migrationRun) request(action string) migrationRequest {
	return migrationRequest{
		Action:  action,
		Names:   run.names,
		User:    run.user,
		ID:      run.id,
		Source:  run.source.Upstream,
		Target:  run.target.Upstream,
		Account: run.source.Account,
	}
}

func refuseStep(format string, values ...any) error {
	return &mailbox.Error{Kind: mailbox.Cannot, Op: "migrate", Text: fmt.Sprintf(format, values...)}
}
