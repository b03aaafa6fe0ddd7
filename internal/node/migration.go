package node

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/starling-mail/starling/auth"
	"github.com/starling-mail/starling/auth/source"
	"github.com/starling-mail/starling/config"
	"github.com/starling-mail/starling/internal/migration/plan"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/mailbox"
)

// migrations coordinates the migrations that commands on this node run (ADR 0094). It implements
// plan.Coordinator.
type migrations struct {
	*Server

	mu   sync.Mutex
	runs map[string]*migrationRun // by user
}

// A migrationRun is the reservation of a user by one command.
type migrationRun struct {
	id, user string

	mu             sync.Mutex // held during each step; guards the next fields
	source, target *proxy.Storage
	decision       director.Decision // the user's, after the last step
	open           bool              // steps are allowed
	paused         bool              // some node may have paused the user
}

// Begin implements plan.Coordinator.
func (m *migrations) Begin(ctx context.Context, r plan.Request, report func(plan.Plan)) error {
	user, err := m.names.Normalize(r.User)
	if err != nil {
		return err
	}
	run := &migrationRun{id: rand.Text(), user: user}
	if !m.reserve(run) {
		return errMigrating
	}
	defer m.end(context.WithoutCancel(ctx), run)
	p, err := m.plan(ctx, run, r)
	if err != nil {
		return err
	}
	report(p)
	leave, lost := run.source.Leave()
	select {
	case <-ctx.Done():
		return nil
	case <-leave:
	case <-lost:
	}
	return errors.New("the user has had to leave the server of the pool")
}

var errMigrating = errors.New("another command is migrating this user")

func (m *migrations) reserve(run *migrationRun) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.runs[run.user] != nil {
		return false
	}
	m.runs[run.user] = run
	return true
}

func (m *migrations) runOf(user string) *migrationRun {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.runs[user]
}

// end waits for a step in progress, resumes the user, and ends the reservation.
func (m *migrations) end(ctx context.Context, run *migrationRun) {
	run.mu.Lock()
	defer run.mu.Unlock()
	m.resume(ctx, run)
	if run.source != nil {
		run.source.Release()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.runs, run.user)
}

// plan finds both sides of a migration, and checks that all nodes can take part.
func (m *migrations) plan(ctx context.Context, run *migrationRun, r plan.Request) (p plan.Plan, err error) {
	run.mu.Lock()
	defer run.mu.Unlock()
	if err := m.askAll(ctx, migrationRequest{Action: checkUser, User: run.user, ID: run.id}); err != nil {
		return p, err
	}
	for _, node := range m.otherNodes() { // one of them may know that the user was switched
		if err := m.director.LearnFrom(ctx, node); err != nil {
			return p, fmt.Errorf("node %s: %w", node, err)
		}
	}
	run.decision = m.director.DecisionOn(run.user)
	run.target, err = m.proxy.StorageNamed(ctx, run.user, r.To)
	if err != nil {
		return p, err
	}
	run.source, err = m.proxy.StorageOf(ctx, run.user)
	if err != nil {
		return p, err
	}

	p = plan.Plan{ID: run.id, User: run.user, Target: run.target.Side}
	last := run.decision.Migration
	toServerOfPool := run.target.Name == run.target.Upstream && r.To != run.target.Name
	p.Arrived = run.source.Name == run.target.Name && (!toServerOfPool || last.State == director.Done)
	if p.Arrived {
		return p, nil
	}
	if err := m.checkSides(ctx, run, r.DryRun); err != nil {
		return p, err
	}
	p.Source = run.source.Side
	p.Claimed = last.State != director.Done && last.From == run.source.Name && last.To == run.target.Name
	if !run.source.GetsDeliveries() {
		p.Warnings = append(p.Warnings, "the source has no key lmtp, so its deliveries are not paused: stop them in the MTA")
	}
	if !run.target.GetsDeliveries() {
		p.Warnings = append(p.Warnings, "the target has no key lmtp: let the MTA deliver there after the switch")
	}
	for _, protocol := range m.proxy.MissingServices(run.source, run.target) {
		p.Warnings = append(p.Warnings, "the target has no key "+protocol+": the user will lose this service")
	}
	p.Warnings = append(p.Warnings, m.otherWaysIn(ctx, run)...)
	run.open = true
	return p, nil
}

// otherWaysIn warns of further ways to the account at the source. Only the user's own name is switched.
func (m *migrations) otherWaysIn(ctx context.Context, run *migrationRun) (warnings []string) {
	if !run.source.IsLocal() {
		if run.source.HasOtherDomains() {
			warnings = append(warnings, "with strip_domain, the same name in other domains stays at the source: "+
				"let the MTA rewrite such addresses, and let clients use this name")
		}
		return warnings
	}
	u, err := m.localUser(ctx, run.user)
	if err != nil {
		return nil // checkSides has read the user
	}
	acl, err := m.local.ACLOf(ctx, []mailbox.AccountID{u.Account})
	if err == nil && len(acl.Grants) > 0 {
		warnings = append(warnings, `other users keep their rights on the old copy of shared mailboxes: remove them ("imapd acl list")`)
	}
	if len(u.Aliases) > 0 {
		warnings = append(warnings, "the aliases "+strings.Join(u.Aliases, ", ")+" will get no mail and no logins: "+
			"let the MTA rewrite these addresses")
	}
	return warnings
}

func (m *migrations) checkSides(ctx context.Context, run *migrationRun, dryRun bool) error {
	if err := run.source.CheckTarget(run.target); err != nil {
		return err
	}
	if run.source.IsLocal() {
		_, err := m.localUser(ctx, run.user)
		return err
	}
	if run.target.IsLocal() {
		return m.prepareLocalUser(ctx, run.user, dryRun)
	}
	return nil
}

// localUser returns the user of the own store who has this name, and not only this alias.
func (m *migrations) localUser(ctx context.Context, name string) (mailbox.User, error) {
	u, err := m.local.User(ctx, name)
	if err == nil && u.Name != name {
		return u, fmt.Errorf("in the own store, this is an alias of %s", u.Name)
	}
	return u, err
}

// prepareLocalUser checks that a user will be able to log in to the own store. If a source of users
// has the password, it creates the account.
func (m *migrations) prepareLocalUser(ctx context.Context, name string, dryRun bool) error {
	if m.config.Load().Store.Kind == config.StoreNone {
		return errors.New(`this node has no store (store.kind = "none")`)
	}
	u, err := m.localUser(ctx, name)
	missing := mailbox.KindOf(err) == mailbox.NonExistent
	switch {
	case err != nil && !missing:
		return err
	case u.Disabled || u.Locked():
		return errors.New("the user is disabled or locked in the own store")
	case u.Password != "":
		return nil
	case !m.sourceHasPassword(ctx, name):
		return errors.New(`the user could not log in to the own store: import the password's hash with "imapd user import", ` +
			"or add an [[auth.source]]")
	case missing && !dryRun:
		_, err = m.accounts.Add(ctx, auth.NewUser{Name: name})
		return err
	}
	return nil
}

// sourceHasPassword reports whether a source of users will verify the logins of a user who is not local yet.
func (m *migrations) sourceHasPassword(ctx context.Context, name string) bool {
	return m.sources != nil && slices.ContainsFunc(m.config.Load().Auth.Sources, func(c config.AuthSource) bool {
		s := m.sources.Source(c.Name)
		if s == nil || !c.Wants(name) {
			return false
		}
		found, err := s.Locate(ctx, source.Login{User: name, Delivery: true}, true)
		return err == nil && found.HasPassword
	})
}

// Continue implements plan.Coordinator.
func (m *migrations) Continue(ctx context.Context, s plan.Step) error {
	run := m.runOf(s.User)
	if run == nil || run.id != s.ID {
		return errRunEnded
	}
	run.mu.Lock()
	defer run.mu.Unlock()
	switch {
	case !run.open:
		return errRunEnded
	case !m.director.DecisionOn(run.user).At.Equal(run.decision.At):
		return errors.New("an administrator has moved the user in the meantime")
	}
	ctx = context.WithoutCancel(ctx) // a step ends in order, even if the command is killed
	switch s.Action {
	case plan.Claim:
		return m.decide(ctx, run, director.Copying)
	case plan.Pause:
		return m.pause(ctx, run, s)
	case plan.Switch:
		defer m.resume(ctx, run)
		return m.switchUser(ctx, run)
	}
	return cannot("migrate", "this version has no step %q", s.Action)
}

var errRunEnded = errors.New("the server has ended this migration")

// decide gives the migration another state. It fails only if this node cannot save the decision.
func (m *migrations) decide(ctx context.Context, run *migrationRun, state string) error {
	value := run.decision.Value
	if state == director.Done {
		value = run.target.Decision
	}
	migration := director.Migration{State: state, From: run.source.Name, To: run.target.Name}
	_, err := m.director.DecideMigration(ctx, run.user, value, migration)
	run.decision = m.director.DecisionOn(run.user)
	return err
}

func (m *migrations) pause(ctx context.Context, run *migrationRun, s plan.Step) error {
	if run.paused { // a second pause would hide the expiry of the first one
		return errors.New("the user is paused already")
	}
	request := run.request(pauseUser)
	request.Limit = s.Limit
	request.Agent, _ = m.names.Normalize(s.Agent) // nobody can log in with an invalid name
	run.paused = true
	m.log.Info().Str("user", run.user).Str("to", run.target.Name).Msg("pausing a user for a migration")
	err := m.askAll(ctx, request)
	if err != nil {
		m.resume(ctx, run)
	}
	return err
}

// switchUser is a two-phase commit. Once a node knows of the state Switching, it no longer resumes the
// user by itself. So if all nodes confirm that their pause has lasted until then, none of them can
// serve the source again.
func (m *migrations) switchUser(ctx context.Context, run *migrationRun) error {
	if err := m.decide(ctx, run, director.Switching); err != nil {
		return err
	}
	err := m.askAll(ctx, run.request(confirmPause))
	if err == nil {
		err = m.decide(ctx, run, director.Done)
	}
	if err != nil {
		return errors.Join(err, m.decide(ctx, run, director.Copying))
	}
	m.log.Info().Str("user", run.user).Str("from", run.source.Name).Str("to", run.target.Name).Msg("user migrated")
	return nil
}

// resume ends the pause on all nodes, and allows no further steps.
func (m *migrations) resume(ctx context.Context, run *migrationRun) {
	run.open = false
	if !run.paused {
		return
	}
	run.paused = false
	_ = m.askAll(ctx, run.request(resumeUser)) // on a node that does not answer, the pause expires
}

func (run *migrationRun) request(action string) migrationRequest {
	return migrationRequest{
		Action:  action,
		User:    run.user,
		ID:      run.id,
		Source:  run.source.Upstream,
		Target:  run.target.Upstream,
		Account: run.source.Account,
	}
}
