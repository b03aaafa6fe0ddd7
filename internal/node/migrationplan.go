package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/starling-mail/starling/auth"
	"github.com/starling-mail/starling/auth/source"
	"github.com/starling-mail/starling/config"
	"github.com/starling-mail/starling/internal/migration/plan"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
)

// ownerOf returns the user whose mail a login with this name opens.
func (m *migrations) ownerOf(ctx context.Context, name string) (string, error) {
	name, err := m.names.Normalize(name)
	if err != nil {
		return "", err
	}
	owner, err := m.proxy.Owner(ctx, name)
	if err != nil || m.proxy.Serves(owner) || m.director.PlacementOf(owner).Switch != "" {
		return owner, err
	}
	u, err := m.local.User(ctx, owner)
	if err != nil {
		return owner, nil // the plan reports it
	}
	return u.Name, nil
}

// plan finds both sides of a migration, and checks that all nodes can take part.
func (m *migrations) plan(ctx context.Context, run *migrationRun, r plan.Request) (p plan.Plan, err error) {
	run.mu.Lock()
	defer run.mu.Unlock()
	if err := m.findSides(ctx, run, r.To); err != nil {
		return p, err
	}
	p = plan.Plan{ID: run.id, User: run.user, Target: run.target.Side}
	last := run.record.Migration
	if m.hasLeftSource(run.record) || last.Unfinished() && run.source.Name == last.To && last.From != last.To {
		return p, fmt.Errorf("the migration from %s to %s is unfinished, but the route has changed, so the user misses mail: "+
			`see "A migrated user misses mail" in docs/troubleshooting.md`, last.From, last.To)
	}
	toServerOfPool := run.target.Name == run.target.Upstream && r.To != run.target.Name
	p.Arrived = run.source.Name == run.target.Name && (!toServerOfPool || last.State == placement.Done)
	if p.Arrived && m.notes.lacks(run.user) {
		return p, errors.New(`the own store is older than the migration: see "A migrated user misses mail" in docs/troubleshooting.md`)
	}
	if p.Arrived {
		return p, nil
	}
	if err := m.findNames(ctx, run); err != nil {
		return p, err
	}
	if err := m.checkSides(ctx, run, r.DryRun); err != nil {
		return p, err
	}
	p.Source = run.source.Side
	p.Claimed = last.Unfinished() && last.From == run.source.Name && last.To == run.target.Name
	p.Warnings = append(m.warnings(run), m.aliasesTakenOver(ctx, run)...)
	if run.source.IsLocal() {
		p.Shared, err = m.sharedInStore(ctx, run.user)
	}
	run.open = err == nil
	return p, err
}

// findSides fills in the record, the source and the target of a run.
func (m *migrations) findSides(ctx context.Context, run *migrationRun, to string) (err error) {
	if err := m.askAll(ctx, migrationRequest{Action: checkUser, User: run.user, ID: run.id}); err != nil {
		return err
	}
	for _, node := range m.otherNodes() { // one of them may know that the user was switched
		if err := m.director.LearnFrom(ctx, node, learnWait); err != nil {
			return fmt.Errorf("node %s: %w", node, err)
		}
	}
	if err := m.gate.Known(ctx); err != nil { // the store may know it
		return err
	}
	owner, err := m.ownerOf(ctx, run.user)
	if err != nil {
		return err
	}
	if owner != run.user {
		return fmt.Errorf("this is another name of %s: migrate that user", owner)
	}
	run.record = m.director.PlacementOf(run.user)
	run.target, err = m.proxy.StorageNamed(ctx, run.user, to)
	if err != nil {
		return err
	}
	run.source, err = m.proxy.StorageOf(ctx, run.user)
	return err
}

// findNames finds the other names that must follow the user.
func (m *migrations) findNames(ctx context.Context, run *migrationRun) error {
	names, err := m.proxy.AccountNames(run.source)
	if err != nil {
		return err
	}
	if run.source.IsLocal() {
		u, err := m.localUser(ctx, run.user)
		if err != nil {
			return err
		}
		if i := slices.IndexFunc(u.Aliases, isCatchAll); i >= 0 {
			return fmt.Errorf("the alias %s cannot follow the user to a backend: let the MTA rewrite such addresses, and remove it",
				u.Aliases[i])
		}
		names = u.Aliases
	}
	if !run.target.IsLocal() { // a new route must lead no name to the unfinished copy
		names = append(slices.Clip(names), m.proxy.AccountName(run.target))
	}
	run.names = slices.Compact(slices.Sorted(slices.Values(slices.Concat(run.record.Names, names))))
	return nil
}

func isCatchAll(alias string) bool { return strings.HasPrefix(alias, "*@") }

func (m *migrations) warnings(run *migrationRun) (list []string) {
	if !run.source.GetsDeliveries() {
		list = append(list, "the source has no key lmtp, so its deliveries are not paused: stop them in the MTA")
	}
	if !run.target.GetsDeliveries() {
		list = append(list, "the target has no key lmtp: let the MTA deliver there after the switch")
	}
	for _, protocol := range m.proxy.MissingServices(run.source, run.target) {
		list = append(list, "the target has no key "+protocol+": the user will lose this service")
	}
	return list
}

// aliasesTakenOver warns of the aliases of a user in the own store that may be accounts of their own so far.
func (m *migrations) aliasesTakenOver(ctx context.Context, run *migrationRun) (list []string) {
	if !run.target.IsLocal() {
		return nil
	}
	u, _ := m.localUser(ctx, run.user) // a dry run creates no user
	for _, alias := range u.Aliases {
		owner, err := m.proxy.Owner(ctx, alias)
		if err == nil && owner != run.user && m.proxy.Serves(owner) {
			list = append(list, "mail for the alias "+alias+" will go to this user: remove the alias if the backend has an account of this name")
		}
	}
	return list
}

// sharedInStore returns plan.Plan.Shared.
func (m *migrations) sharedInStore(ctx context.Context, user string) (list []string, err error) {
	u, err := m.localUser(ctx, user)
	if err != nil {
		return nil, err
	}
	acl, err := m.local.ACL(ctx)
	if err != nil {
		return nil, err
	}
	groups := append([]string{mailbox.Anyone, director.DomainOf(user)}, u.Aliases...)
	for _, member := range acl.Members {
		if member.User == u.Account {
			groups = append(groups, member.Group)
		}
	}
	for _, g := range acl.Grants {
		given := g.Owner == u.Account
		received := g.To.User == u.Account || slices.Contains(groups, g.To.Group)
		if !given && !received {
			continue
		}
		boxes, err := m.local.List(ctx, g.Owner)
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(boxes, func(b mailstore.Info) bool { return b.ID == g.Mailbox })
		switch {
		case i < 0:
		case given:
			list = append(list, plan.Split(boxes[i].Name, g.ToName))
		default:
			list = append(list, plan.Lost(boxes[i].Name+" of "+g.OwnerName))
		}
	}
	return list, nil
}

func (m *migrations) checkSides(ctx context.Context, run *migrationRun, dryRun bool) error {
	if err := run.source.CheckTarget(run.target); err != nil {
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
