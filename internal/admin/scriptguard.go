package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A scriptGuard keeps a name's next owner from inheriting Sieve scripts, which Dovecot finds by name. It
// adds a name to LeftScripts before the name loses its user, and gives nobody else a name on that list
// until the scripts are set aside. It serves one operation, on one goroutine.
type scriptGuard struct {
	s *Service
	// renaming leaves the scripts of released names in place: the command moves them to the new names.
	renaming bool
	place    *scriptPlace // nil until it is needed
}

// guarded returns Accounts with a scriptGuard. Each operation that gives or takes a name uses it.
func (s *Service) guarded() *auth.Service { return (&scriptGuard{s: s}).accounts() }

func (g *scriptGuard) accounts() *auth.Service {
	return g.s.Accounts.Wrap(func(store auth.UserStore) auth.UserStore { return guardedStore{store, g} })
}

func (g *scriptGuard) findScripts(ctx context.Context) (scriptPlace, error) {
	if g.place != nil {
		return *g.place, nil
	}
	place, err := g.s.findScripts(ctx)
	if err == nil {
		g.place = &place
	}
	return place, err
}

// origins leads from normalised names to the Origin of their user. That of a new user is empty.
type origins map[string]string

func (o origins) add(origin string, names []string) {
	for _, name := range names {
		o[name] = origin
	}
}

// claim returns an error if one of the names may still have the scripts of another user than its new one.
// The caller must have seen before that the names are free: until then they may not be on the list.
func (g *scriptGuard) claim(ctx context.Context, claimed origins) error {
	if len(claimed) == 0 {
		return nil
	}
	left, err := LeftScripts{}.do(ctx, g.s)
	if err != nil {
		return err
	}
	maps.DeleteFunc(left, func(name, origin string) bool {
		next, isClaimed := claimed[name]
		return !isClaimed || next == origin
	})
	if len(left) == 0 {
		return nil
	}
	place, err := g.findScripts(ctx)
	if err != nil {
		return err
	}
	if len(place.nodes) > 0 {
		return scriptsLeftError(left, " on the node "+strings.Join(place.nodes, " or "))
	}
	err = g.s.setAside(ctx, place.dir, left)
	if _, unmoved := errors.AsType[*unmovedError](err); unmoved {
		return scriptsLeftError(left, "")
	}
	return err
}

func scriptsLeftError(left origins, where string) error {
	const format = "the name %s may still have the Sieve scripts of its previous user, which the server cannot move: " +
		`add this or any other user with "imapd user add" as root%s, which frees all such names`
	first := slices.Min(slices.Collect(maps.Keys(left)))
	return &CodedError{CodeScriptsLeft, fmt.Sprintf(format, first, where)}
}

// setAsideUnlisted moves the scripts that this node sees under the new names of a user, although
// LeftScripts lacks them. 0.17.0 leaves such scripts, and so does the restore of a backup. Commands keep them, because an
// administrator may have copied them for users who are yet to be imported.
func (s *Service) setAsideUnlisted(ctx context.Context, user string, names []string) error {
	dir := s.scriptDir()
	if dir == nil {
		return nil
	}
	for _, name := range names {
		if !dir.Has(name) || dir.LinksTo(name, user) {
			continue
		}
		_, err := s.Store.User(ctx, name)
		if mailbox.KindOf(err) != mailbox.NonExistent { // if the name is taken, the write fails
			return err
		}
		if err := dir.Remove(name, ""); err != nil {
			unlisted := origins{name: "unknown"}
			_, err := LeftScripts{Add: unlisted}.do(ctx, s) // for the next command of root
			return cmp.Or(err, scriptsLeftError(unlisted, ""))
		}
	}
	return nil
}

// claimRestored calls claim for a user who is about to be restored from a store under the given name. It
// leaves out names that have a user, as the restore does.
func (s *Service) claimRestored(ctx context.Context, from mailstore.Entries, old mailbox.User, name string) error {
	origin, err := originOf(ctx, from, old.Account)
	if err != nil && mailbox.KindOf(err) != mailbox.Corrupt { // a damaged backup is still worth restoring
		return err
	}
	claimed := make(origins)
	for _, name := range append([]string{name}, old.Aliases...) {
		_, err := s.Store.User(ctx, name)
		if mailbox.KindOf(err) == mailbox.NonExistent {
			claimed[name] = origin
		} else if err != nil {
			return err
		}
	}
	guard := &scriptGuard{s: s}
	return guard.claim(ctx, claimed)
}

// claimRenamed calls claim for all new names of a domain, so that no refusal stops the renaming halfway.
func (g *scriptGuard) claimRenamed(ctx context.Context, planned []auth.Renamed) error {
	left, err := LeftScripts{}.do(ctx, g.s)
	if err != nil {
		return err
	}
	claimed := make(origins)
	for _, r := range planned {
		if left[r.To] == "" {
			continue
		}
		claimed[r.To], err = Origin{User: r.From}.do(ctx, g.s)
		if err != nil {
			return err
		}
	}
	return g.claim(ctx, claimed)
}

// release calls write, which takes the names from their users, and sets their scripts aside if it can.
func (g *scriptGuard) release(ctx context.Context, released origins, write func() error) error {
	if len(released) == 0 {
		return write()
	}
	place, err := g.findScripts(ctx)
	if err != nil {
		return err
	}
	if place.isEmpty() {
		return write()
	}
	_, err = LeftScripts{Add: released}.do(ctx, g.s)
	if err != nil {
		return err
	}
	if err := write(); err != nil {
		return err
	}
	if place.dir != nil && !g.renaming {
		_ = g.s.setAside(ctx, place.dir, released) // after a failure, the names stay on the list
	}
	return nil
}

// A nameChange has the names that users gain and lose by one write.
type nameChange struct {
	claimed, released origins
}

func newNameChange() nameChange { return nameChange{make(origins), make(origins)} }

// plan adds a write to a nameChange. It gives the write the precondition that the user's names stay as
// they are until then.
func (g *scriptGuard) plan(ctx context.Context, names nameChange, w *mailbox.UserWrite) error {
	if w.New {
		added := mailbox.User{Name: w.Name}
		w.Change.Apply(&added)
		names.claimed.add("", namesOf(added))
		return nil
	}
	if w.Change.Name == nil && w.Change.Aliases == nil {
		return nil
	}
	before, err := g.s.userByName(ctx, w.Name)
	if err != nil {
		return err
	}
	if err := w.Change.Check(before); err != nil {
		return err
	}
	origin, err := originOf(ctx, g.s.Store, before.Account)
	if err != nil {
		return err
	}
	after := before
	w.Change.Apply(&after)
	names.claimed.add(origin, without(namesOf(after), namesOf(before)))
	names.released.add(origin, without(namesOf(before), namesOf(after)))
	w.Change = withPrecondition(w.Change, sameNames(before))
	return nil
}

// refuseTaken returns an error if a claimed name has a user, who might release it after the call of claim.
// On a site without scripts it leaves that to the store.
func (g *scriptGuard) refuseTaken(ctx context.Context, op string, claimed origins) error {
	for _, name := range slices.Sorted(maps.Keys(claimed)) {
		_, err := g.s.Store.User(ctx, name)
		if mailbox.KindOf(err) == mailbox.NonExistent {
			continue
		}
		if err != nil {
			return err
		}
		place, err := g.findScripts(ctx)
		if err != nil || place.isEmpty() {
			return err
		}
		return &mailbox.Error{Kind: mailbox.AlreadyExists, Op: op, Text: "the name " + name + " is taken"}
	}
	return nil
}

func (g *scriptGuard) change(ctx context.Context, names nameChange, write func() error) error {
	if err := g.claim(ctx, names.claimed); err != nil {
		return err
	}
	return g.release(ctx, names.released, write)
}

// A guardedStore passes new users and changes of names through a scriptGuard. Removals use Service.removeUser.
type guardedStore struct {
	auth.UserStore
	guard *scriptGuard
}

func (s guardedStore) AddUser(ctx context.Context, u mailbox.User) (mailbox.User, error) {
	claimed := make(origins)
	claimed.add("", namesOf(u))
	if err := s.guard.refuseTaken(ctx, "add user", claimed); err != nil {
		return mailbox.User{}, err
	}
	if err := s.guard.claim(ctx, claimed); err != nil {
		return mailbox.User{}, err
	}
	return s.UserStore.AddUser(ctx, u)
}

func (s guardedStore) UpdateUser(ctx context.Context, name string, c mailbox.UserChange) error {
	names := newNameChange()
	w := mailbox.UserWrite{Name: name, Change: c}
	if err := s.guard.plan(ctx, names, &w); err != nil {
		return err
	}
	if err := s.guard.refuseTaken(ctx, "change user", names.claimed); err != nil {
		return err
	}
	return s.guard.change(ctx, names, func() error { return s.UserStore.UpdateUser(ctx, name, w.Change) })
}

// WriteUsers needs no refuseTaken, because auth.Service has looked up all new names for a list.
func (s guardedStore) WriteUsers(ctx context.Context, list []mailbox.UserWrite) error {
	names := newNameChange()
	list = slices.Clone(list)
	for i := range list {
		if err := s.guard.plan(ctx, names, &list[i]); err != nil {
			return err
		}
	}
	return s.guard.change(ctx, names, func() error { return s.UserStore.WriteUsers(ctx, list) })
}
