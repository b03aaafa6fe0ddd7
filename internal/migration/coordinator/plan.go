package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/admin/migrationplan"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/mailbox"
)

// ownerOf returns the user whose mail a login with this name opens.
func (c *Coordinator) ownerOf(ctx context.Context, name string) (string, error) {
	name, err := c.o.Names.Normalize(name)
	if err != nil {
		return "", err
	}
	owner, err := c.o.Proxy.Owner(ctx, name)
	if err != nil || c.o.Proxy.Serves(owner) || c.o.Director.PlacementOf(owner).Switch != "" {
		return owner, err
	}
	u, err := c.o.Store.User(ctx, owner)
	if err != nil {
		return owner, nil // the plan reports it
	}
	return u.Name, nil
}

// plan finds both sides of a migration, and checks that all nodes can take part.
func (c *Coordinator) plan(ctx context.Context, run *migrationRun, r migrationplan.Request) (p migrationplan.Plan, err error) {
	run.mu.Lock()
	defer run.mu.Unlock()
	if err := c.findSource(ctx, run); err != nil {
		return p, err
	}
	p = migrationplan.Plan{ID: run.id, User: run.user, HasRecord: hasRecord(run.record)}
	run.target, err = c.o.Proxy.StorageNamed(ctx, run.user, r.To)
	if upstream, _, _ := strings.Cut(r.To, "/"); err != nil && c.isUpstream(upstream) {
		run.target = &proxy.Storage{Name: r.To} // such as a lookup without the user
		return refuse(run, r, p, errors.Join(err, c.findSourceNames(ctx, run)))
	}
	if err != nil {
		return p, err
	}
	p.Target = run.target.Side
	last := run.record.Migration
	if c.hasLeftSource(run.record) || last.HasClaim() && run.source.Name == last.To && last.From != last.To {
		return p, fmt.Errorf("the migration from %s to %s is unfinished, but the route has changed, so the user misses mail: "+
			`see "A migrated user misses mail" in docs/troubleshooting.md`, last.From, last.To)
	}
	toServerOfPool := run.target.Name == run.target.Upstream && r.To != run.target.Name
	wasSwitched := last.State == placement.Done || last.State == placement.Abandoned && run.record.Switch != ""
	p.Arrived = run.source.Name == run.target.Name && (!toServerOfPool || wasSwitched)
	if p.Arrived && c.o.Notes.Lacks(run.user) {
		return p, errors.New(`the built-in store is older than the migration: see "A migrated user misses mail" in docs/troubleshooting.md`)
	}
	if p.Arrived {
		p.Target = run.source.Side // with the user's present server
		c.findFormerSource(ctx, run, &p)
		return p, nil
	}
	if err := c.findNames(ctx, run); err != nil {
		return refuse(run, r, p, err)
	}
	if err := c.o.Proxy.HoldServer(ctx, run.target); err != nil {
		return refuse(run, r, p, err)
	}
	run.use(run.target)
	p.Target = run.target.Side
	if err := c.checkSides(ctx, run, r.DryRun); err != nil {
		return refuse(run, r, p, err)
	}
	p.Source = run.source.Side
	p.Claimed = last.HasClaim() && last.From == run.source.Name && last.To == run.target.Name
	p.Inherited = p.Claimed && len(run.record.Names) == 0 // later releases record the account's name
	p.Warnings = append(c.warnings(run), c.aliasesTakenOver(ctx, run)...)
	if run.source.IsLocal() {
		p.Shared, err = c.sharedInStore(ctx, run.user)
	}
	if err != nil {
		return refuse(run, r, p, err)
	}
	run.open = true
	return p, nil
}

// refuse returns the result of plan for a user who cannot be migrated. Only the command can find out
// whether the account exists at the source, so the reservation stays.
func refuse(run *migrationRun, r migrationplan.Request, p migrationplan.Plan, reason error) (migrationplan.Plan, error) {
	if !r.ReportRefusal || run.source.Name == run.target.Name {
		return p, reason
	}
	p.Source = run.source.Side
	p.Refusal = reason.Error()
	run.open = true
	run.refused = true
	return p, nil
}

// findSource fills in the record and the source of a run.
func (c *Coordinator) findSource(ctx context.Context, run *migrationRun) (err error) {
	if err := c.askAll(ctx, migrationRequest{Action: checkUser, User: run.user, ID: run.id}); err != nil {
		return err
	}
	for _, node := range c.o.Cluster.Others() { // one of them may know that the user was switched
		if err := c.o.Director.LearnFrom(ctx, node, nodeWait); err != nil {
			return fmt.Errorf("node %s: %w", node, err)
		}
	}
	if err := c.o.Gate.Known(ctx); err != nil { // the store may know it
		return err
	}
	owner, err := c.ownerOf(ctx, run.user)
	if err != nil {
		return err
	}
	if owner != run.user {
		return fmt.Errorf("this is another name of %s: migrate that user", owner)
	}
	run.record = c.o.Director.PlacementOf(run.user)
	run.movedTo = c.o.Director.MovedTo(run.user)
	run.source, err = c.o.Proxy.StorageOf(ctx, run.user)
	if err != nil {
		return err
	}
	run.use(run.source)
	return nil
}

// findFormerSource completes the plan for a user who is at the target already.
func (c *Coordinator) findFormerSource(ctx context.Context, run *migrationRun, p *migrationplan.Plan) {
	last := run.record.Migration
	name := last.From
	p.WasMigrated = last.State == placement.Done || run.record.Switch != ""
	if last.State != placement.Done { // the record may have been dropped
		name = c.o.Audit.sourceInSwitchFile(run.user, run.target.Name)
	}
	former, err := c.o.Proxy.StorageNamed(ctx, run.user, name)
	if err != nil || former.Name == run.target.Name { // the source may be retired
		return
	}
	if former.Address == "" {
		err = c.o.Proxy.HoldServer(ctx, former)
	}
	if errors.Is(err, director.ErrNoServer) { // nobody can log in to a retired pool, so the command may ask the earlier server
		return
	}
	if err != nil {
		p.Refusal = "the user is migrated, but the source cannot be checked for late mail: " + err.Error()
		return
	}
	run.use(former)
	p.Source = former.Side
	if last.State == placement.Done {
		p.Switched = run.record.At
	}
}

// findNames finds the other names that must follow the user.
func (c *Coordinator) findNames(ctx context.Context, run *migrationRun) error {
	if err := c.findSourceNames(ctx, run); err != nil {
		return err
	}
	names := slices.Clone(run.sourceNames)
	if !run.target.IsLocal() { // a new route must lead no name to the unfinished copy
		names = append(names, c.o.Proxy.AccountName(run.target))
	}
	run.names = slices.Compact(slices.Sorted(slices.Values(names)))
	return nil
}

// findSourceNames finds the other names that lead to the user's mail now.
func (c *Coordinator) findSourceNames(ctx context.Context, run *migrationRun) error {
	names, err := c.o.Proxy.AccountNames(run.source)
	if err != nil {
		return err
	}
	if run.source.IsLocal() {
		u, err := c.localUser(ctx, run.user)
		if err != nil {
			return err
		}
		if i := slices.IndexFunc(u.Aliases, isCatchAll); i >= 0 {
			return fmt.Errorf("the alias %s cannot follow the user to a backend: let the MTA rewrite such addresses, and remove it",
				u.Aliases[i])
		}
		names = u.Aliases
	}
	if hasRecord(run.record) { // after a mere refusal, an alias may have gone to another user
		names = slices.Concat(run.record.Names, names)
	}
	run.sourceNames = names
	return nil
}

func isCatchAll(alias string) bool { return strings.HasPrefix(alias, "*@") }

func (c *Coordinator) warnings(run *migrationRun) (list []string) {
	if c.o.Proxy.BareName(run.source) != "" {
		list = append(list, "logins without the domain stay at the source: if they open the same account there, set auth.default_domain first")
	}
	if !run.source.GetsDeliveries() {
		list = append(list, "the source has no key lmtp, so its deliveries are not paused: stop them in the MTA")
	}
	if !run.target.GetsDeliveries() {
		list = append(list, "the target has no key lmtp: let the MTA deliver there after the switch")
	}
	for _, protocol := range c.o.Proxy.MissingServices(run.source, run.target) {
		list = append(list, "the target has no key "+protocol+": the user will lose this service")
	}
	return list
}

// aliasesTakenOver warns of the aliases of a user in the built-in store that may be accounts of their own so far.
func (c *Coordinator) aliasesTakenOver(ctx context.Context, run *migrationRun) (list []string) {
	if !run.target.IsLocal() {
		return nil
	}
	u, _ := c.localUser(ctx, run.user) // a dry run creates no user
	for _, alias := range u.Aliases {
		owner, err := c.o.Proxy.Owner(ctx, alias)
		if err == nil && owner != run.user && c.o.Proxy.Serves(owner) {
			list = append(list, "mail for the alias "+alias+" will go to this user: remove the alias if the backend has an account of this name")
		}
	}
	return list
}

// sharedInStore returns migrationplan.Plan.Shared.
func (c *Coordinator) sharedInStore(ctx context.Context, user string) (list []string, err error) {
	u, err := c.localUser(ctx, user)
	if err != nil {
		return nil, err
	}
	acl, err := c.o.Store.ACL(ctx)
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
		boxes, err := c.o.Store.List(ctx, g.Owner)
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(boxes, func(b mailstore.Info) bool { return b.ID == g.Mailbox })
		switch {
		case i < 0:
		case given:
			list = append(list, migrationplan.Split(boxes[i].Name, g.ToName))
		default:
			list = append(list, migrationplan.Lost(boxes[i].Name+" of "+g.OwnerName))
		}
	}
	return list, nil
}

func (c *Coordinator) checkSides(ctx context.Context, run *migrationRun, dryRun bool) error {
	if err := run.source.CheckTarget(run.target); err != nil {
		return err
	}
	if run.target.IsLocal() {
		return c.prepareLocalUser(ctx, run.user, dryRun)
	}
	return nil
}

// localUser returns the user of the built-in store who has this name, and not only this alias.
func (c *Coordinator) localUser(ctx context.Context, name string) (mailbox.User, error) {
	u, err := c.o.Store.User(ctx, name)
	if err == nil && u.Name != name {
		return u, fmt.Errorf("in the built-in store, this is an alias of %s", u.Name)
	}
	return u, err
}

// prepareLocalUser checks that a user will be able to log in to the built-in store. If a source of users
// has the password, it creates the account.
func (c *Coordinator) prepareLocalUser(ctx context.Context, name string, dryRun bool) error {
	if c.o.Config().Store.Kind == config.StoreNone {
		return errors.New(`this node has no store (store.kind = "none")`)
	}
	u, err := c.localUser(ctx, name)
	missing := mailbox.KindOf(err) == mailbox.NonExistent
	switch {
	case err != nil && !missing:
		return err
	case !u.MayLogIn():
		return errors.New("the user is disabled or locked in the built-in store")
	case u.HasPassword():
		return nil
	case !c.sourceHasPassword(ctx, name):
		return errors.New(`the user could not log in to the built-in store: import the password's hash with "imapd user import", ` +
			"or add an [[auth.source]]")
	case missing && !dryRun:
		_, err = c.o.Accounts.Add(ctx, auth.NewUser{Name: name})
		return err
	}
	return nil
}

// sourceHasPassword reports whether a source of users will verify the logins of a user who is not local yet.
func (c *Coordinator) sourceHasPassword(ctx context.Context, name string) bool {
	return c.o.Sources != nil && slices.ContainsFunc(c.o.Config().Auth.Sources, func(settings config.AuthSource) bool {
		s := c.o.Sources.Source(settings.Name)
		if s == nil || !settings.Wants(name) {
			return false
		}
		found, err := s.Locate(ctx, source.Login{User: name, Delivery: true}, true)
		return err == nil && found.HasPassword
	})
}
