package node

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/network/hostport"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/mailbox"
)

// Move implements admin.Director. The target is a backend, a server of a pool, or "" to undo an
// earlier move.
func (d adminDirector) Move(ctx context.Context, user, target string) (out admin.Decided, err error) {
	out, err = d.migrations.Move(ctx, user, target)
	if err == nil {
		out.Warning = cmp.Or(out.Warning, d.unusedTargetWarning(target), d.twoServersWarning(ctx, user, target))
	}
	return out, err
}

// twoServersWarning returns a warning if a move takes a user away from unanswered work, or "".
func (s servers) twoServersWarning(ctx context.Context, user, target string) string {
	name, err := s.fullName(target)
	if err != nil || !s.overridesUnanswered(name) {
		return ""
	}
	account, _, err := s.proxy.Find(ctx, user)
	if err != nil || account.PoolKey == "" {
		return ""
	}
	left := s.unansweredBeside(account, name)
	if len(left) == 0 {
		return ""
	}
	const text = `%s has not answered a mail or a command of the user, and may still do that work while the user is on %s: ` +
		`stop %[1]s with "kill -9", or reset its machine`
	return fmt.Sprintf(text, display.Enumerate(left), name)
}

// unusedTargetWarning returns a warning if a user is moved to a server that is drained or down, or "".
func (s servers) unusedTargetWarning(target string) string {
	if s.isUpstream(target) {
		return ""
	}
	name, err := s.fullName(target)
	if err != nil || s.director.InUse(name) {
		return ""
	}
	state := s.director.Decided(director.State + name)
	return fmt.Sprintf(`%s is %s, so the move takes effect only after "imapd upstream up %s"`, name, state, name)
}

// PlaceNamed returns the backend or the server of a pool that an administrator means.
func (s servers) PlaceNamed(target string) (placement.Place, error) {
	if s.isUpstream(target) {
		return placement.Place(target), nil
	}
	name, err := s.fullName(target)
	return placement.Place(name), err
}

func (s servers) isUpstream(name string) bool {
	return slices.ContainsFunc(s.config().Upstreams, func(u config.Upstream) bool { return u.Name == name })
}

// MoveUnprotected is Move, but does not protect migrated mail.
func (s servers) MoveUnprotected(ctx context.Context, user, target string) (out admin.Decided, err error) {
	if target == "" {
		out, failed := s.UndoMoves(ctx, []string{user})
		return out, failed[user]
	}
	toUpstream := s.isUpstream(target)
	if !toUpstream {
		target, err = s.fullName(target)
		if err != nil {
			return out, err
		}
	}
	before := s.proxy.UpstreamOf(user)
	hasNoBackend := before == nil && s.director.MovedTo(user) == "" // it may have been renamed
	if hasNoBackend && s.config().Store.Kind == config.StoreNone {
		return out, refuseServer("%s: %s", user, NoUpstream)
	}
	if hasNoBackend {
		return out, refuseServer(`%s is a local user: use "imapd migrate", or change the patterns of the [[upstream]] tables`, user)
	}
	err = s.decide(ctx, &out, director.Moved+user, target)
	if err != nil {
		return out, err
	}
	err = s.logOutIfRerouted(ctx, user, before)
	if err != nil || toUpstream {
		return out, err
	}
	key, err := s.sharedMoveKey(ctx, user)
	if err != nil || key == "" {
		return out, err
	}
	err = s.decide(ctx, &out, key, target)
	return out, err
}

// logOutIfRerouted ends the connections of a user who has got another backend. Within a pool, the director does so.
func (s servers) logOutIfRerouted(ctx context.Context, user string, before *config.Upstream) error {
	if upstreamName(s.proxy.UpstreamOf(user)) == upstreamName(before) {
		return nil
	}
	return s.connections.LogOut(ctx, user)
}

// sharedMoveKey returns the key of the decision by which the other names of a user's account, or the other users
// of the domain, move with the user. It returns "" if the user's own decision is enough.
func (s servers) sharedMoveKey(ctx context.Context, user string) (string, error) {
	u := s.proxy.UpstreamOf(user)
	if u == nil || len(u.Servers) == 0 {
		return "", nil
	}
	account, _, err := s.proxy.Find(ctx, user)
	if err != nil || account.PoolKey == "" {
		return "", err
	}
	key := s.movedKey(account)
	if key == director.Moved+user {
		return "", nil
	}
	return key, nil
}

// upstreamName returns the name of a backend, or "" for the built-in store.
func upstreamName(u *config.Upstream) string {
	if u == nil {
		return ""
	}
	return u.Name
}

// Change implements admin.Director.
func (s servers) Change(ctx context.Context, o admin.ChangeServer) (out admin.Decided, err error) {
	name, notInPool := s.fullName(o.Server)
	// After maintenance, "up" does not say that users were removed or INBOXes replaced on purpose. Nor does
	// its repetition on the other nodes.
	inUse := notInPool != nil || s.director.InUse(name) && !s.director.JustReturned(name)
	isUp := o.State != nil && *o.State == serverUp
	if isUp && inUse {
		backends := s.backendsNamed(cmp.Or(name, o.Server))
		hadReplacedInboxes := s.dismissReplacedInboxes(ctx, backends)
		hadRefusal, err := s.dismissRefusal(ctx, &out, backends)
		dismissed := hadReplacedInboxes || hadRefusal
		if err != nil || dismissed && notInPool != nil {
			return out, err
		}
	}
	if isUp && !inUse && s.director.ReplacesInboxes(name) {
		out.Warning = replacedInboxesWarning(name)
	}
	if notInPool != nil {
		return out, notInPool
	}
	err = s.checkChange(name, o)
	if err != nil {
		return out, err
	}
	if o.State != nil && *o.State == director.Draining {
		err = s.director.AwaitDrain(ctx, name)
		if ctx.Err() != nil { // as at a stop of this node, so that another attempt can succeed
			return out, &mailbox.Error{Kind: mailbox.Unavailable, Op: "change servers", Text: name + " is not drained: the wait was interrupted"}
		}
		if err != nil {
			return out, refuseServer("%s is not drained: %v", name, err)
		}
		err = s.checkChange(name, o) // it may have become the last server
		if err != nil {
			return out, err
		}
		out.Warning = s.unansweredWarning(name)
	}

	// An empty decision stands for the default.
	if o.State != nil {
		state := *o.State
		if state == serverUp {
			state = ""
		}
		err = s.decide(ctx, &out, director.State+name, state)
		if err != nil {
			return out, err
		}
	}
	if o.Weight != nil {
		weight := strconv.Itoa(*o.Weight)
		if *o.Weight == director.DefaultWeight {
			weight = ""
		}
		err = s.decide(ctx, &out, director.Weight+name, weight)
	}
	return out, err
}

// unansweredWarning returns a warning if a drain has to leave users on a server, or "".
func (s servers) unansweredWarning(name string) string {
	users, _ := s.director.Unanswered(name)
	if users == 0 {
		return ""
	}
	const text = "%s has not answered the mail or commands of %s, and may still do that work. They stay there until it answers."
	return fmt.Sprintf(text, name, display.Count(users, "user"))
}

// DrainWait implements admin.Director.
func (s servers) DrainWait(server string) (admin.DrainWait, error) {
	name, err := s.fullName(server)
	if err != nil {
		return admin.DrainWait{}, err
	}
	delay, vacated := s.director.DrainWait(name)
	return admin.DrainWait{Seconds: int(math.Ceil(delay.Seconds())), Vacated: vacated}, nil
}

// Withdrawal implements admin.Director.
func (s servers) Withdrawal(ctx context.Context, server string) (admin.Withdrawal, error) {
	const patience = 4 * time.Second // for the probes; "down" may be urgent
	name, err := s.fullName(server)
	if err != nil {
		return admin.Withdrawal{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var probing sync.WaitGroup
	probing.Go(func() { s.proxy.CheckBackends(true) }) // the nodes would skip a port that has lately worked
	list, _ := s.Servers(ctx)                          // it has the servers even if a node is late
	probing.Wait()
	own := s.knownStats()
	for i := range list.Servers {
		sum := &list.Servers[i]
		addReport(sum, "this node", own[serverID(sum.Upstream, sum.Address)])
	}
	return list.Withdrawal(name), nil
}

// checkChange returns the reason why a change of a server is refused, or nil.
func (s servers) checkChange(name string, o admin.ChangeServer) error {
	if o.Weight != nil && (*o.Weight < 0 || *o.Weight > director.MaxWeight) {
		return refuseServer("weight %d; allowed: 0 to %d", *o.Weight, director.MaxWeight)
	}
	if o.State == nil || *o.State == serverUp {
		return nil
	}
	if *o.State != director.Down && *o.State != director.Draining {
		return refuseServer("%q; allowed: up, draining, down", *o.State)
	}
	if o.UnlessLast && s.director.IsLast(name) {
		return &mailbox.Error{
			Kind: mailbox.InUse,
			Op:   "change servers",
			Text: name + " is the last server left: no other one can take its users, so without it no user of the pool can log in",
		}
	}
	return nil
}

// fullName returns the full name of the server of a pool that an administrator means.
func (s servers) fullName(name string) (string, error) {
	var found []string
	c := s.config()
	for i := range c.Upstreams {
		u := &c.Upstreams[i]
		for j, address := range u.ServerAddresses() {
			full := serverID(u.Name, address)
			asConfigured := u.Servers[j] // perhaps without the port
			host, _, _ := strings.CutLast(address, ":")
			switch name {
			case full, address, host, asConfigured, serverID(u.Name, asConfigured):
				found = append(found, full)
			}
		}
	}
	switch len(found) {
	case 0:
		return "", refuseServer("%q is not in a pool: run \"imapd upstream list\" to see the servers", name)
	case 1:
		return found[0], nil
	}
	return "", refuseServer("%q can be %s", name, strings.Join(found, " or "))
}

// backendsNamed returns the servers that an administrator may mean. They need not be in a pool.
func (s servers) backendsNamed(name string) []proxy.Backend {
	return slices.DeleteFunc(s.proxy.Backends(), func(b proxy.Backend) bool {
		names := []string{serverID(b.Upstream(), b.Address()), b.Address(), hostport.Host(b.Address())}
		return !slices.Contains(names, name)
	})
}

// movedKey returns the key of the decision that gives an account of a pool its server. It concerns all
// names of the mailbox, or its whole domain.
func (s servers) movedKey(a proxy.Account) string {
	u := s.proxy.UpstreamOf(a.PoolKey)
	switch {
	case a.Upstream.KeepTogether == config.KeepDomain:
		return director.Moved + a.Upstream.Name + "/" + director.DomainOf(a.PoolKey)
	case u == nil || u.Name != a.Upstream.Name: // as a login name, it is somebody else's
		return director.Moved + a.Upstream.Name + "/" + a.PoolKey
	}
	return director.Moved + a.PoolKey
}

// decide makes a decision, and adds the nodes that it has not reached to out.
func (s servers) decide(ctx context.Context, out *admin.Decided, key, value string) error {
	missing, err := s.director.Decide(ctx, key, value)
	if err != nil {
		return refuseServer("%v", err)
	}
	out.Unanswered = append(out.Unanswered, missing...)
	slices.Sort(out.Unanswered)
	out.Unanswered = slices.Compact(out.Unanswered)
	return nil
}

func refuseServer(format string, values ...any) error {
	return cannot("change servers", format, values...)
}
