package admin

import (
	"context"
	"maps"
	"slices"

	"github.com/starling-mail/starling/internal/admin/sievescripts"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// Kinds of mailstore.Entry.
const (
	// An entry of originKind belongs to an account that was restored from a backup, and has its Origin.
	originKind = "origin"
	// An entry of leftScriptsKind is one item of LeftScripts: its key is the name, its value the Origin.
	leftScriptsKind = "left-scripts"
	// An entry of scriptNodeKind has the name of a node with Sieve scripts as its key.
	scriptNodeKind = "script-node"
)

// nobody is the account of entries that belong to none.
var nobody = mailbox.AccountID{1}

// Origin returns a text that identifies a user's account. An account that was restored from a backup has
// the same as the original, so that it finds data outside the store, such as its Sieve scripts.
type Origin struct {
	User string `json:"-"`
}

func (o Origin) do(ctx context.Context, s *Service) (string, error) {
	u, err := s.user(ctx, o.User)
	if err != nil {
		return "", err
	}
	return originOf(ctx, s.Store, u.Account)
}

// originOf returns the recorded Origin of an account. Without one, and with an error, it returns the
// account's own ID.
func originOf(ctx context.Context, store mailstore.Entries, account mailbox.AccountID) (string, error) {
	list, err := store.EntriesOf(ctx, originKind, account)
	if err != nil || len(list) == 0 {
		return account.String(), err
	}
	return string(list[0].Value), nil
}

// LeftScripts changes and returns the list of names that have lost their user, but may still have that
// user's Sieve scripts. A server that may not move scripts leaves them to the next command of root. The
// maps lead from normalised names to the Origin of their last user.
type LeftScripts struct {
	Add    map[string]string `json:"add,omitempty"`
	Remove []string          `json:"remove,omitempty"`
	// Expected limits Remove: a name stays if the list has another Origin for it by now.
	Expected map[string]string `json:"expected,omitempty"`
}

func (o LeftScripts) do(ctx context.Context, s *Service) (map[string]string, error) {
	for name, origin := range o.Add {
		if err := setEntry(ctx, s.Store, leftScriptsKind, nobody, name, origin); err != nil {
			return nil, err
		}
	}
	for _, name := range o.Remove {
		remove := func(origin []byte) ([]byte, []mailbox.Event, error) {
			expected, limited := o.Expected[name]
			if limited && expected != string(origin) {
				return origin, nil, nil
			}
			return nil, nil, nil
		}
		if err := s.Store.ChangeEntry(ctx, leftScriptsKind, nobody, name, remove); err != nil {
			return nil, err
		}
	}
	list, err := s.Store.EntriesOf(ctx, leftScriptsKind, nobody)
	left := make(map[string]string)
	for _, e := range list {
		left[e.Key] = string(e.Value)
	}
	return left, err
}

// SetAsideScripts moves the scripts of all LeftScripts in dir, and so frees their names. It also works
// with the Service of a Client, which may have more rights than the server.
func (s *Service) SetAsideScripts(ctx context.Context, dir *sievescripts.Dir) error {
	left, err := s.Do(ctx, LeftScripts{})
	if mailbox.KindOf(err) == mailbox.Cannot { // the server has no store
		return nil
	}
	if err != nil {
		return err
	}
	return s.setAside(ctx, dir, left)
}

// An unmovedError means that scripts cannot be set aside.
type unmovedError struct {
	root  string
	cause error
}

func (e *unmovedError) Error() string {
	return "the Sieve scripts of removed users in " + e.root + " cannot be set aside; run the command as root: " + e.cause.Error()
}

func (e *unmovedError) Unwrap() error { return e.cause }

// setAside moves the scripts of some LeftScripts, and takes them off the list. It never touches the
// scripts of a name that has a user. dir is nil if no node has scripts.
func (s *Service) setAside(ctx context.Context, dir *sievescripts.Dir, left map[string]string) error {
	vacant := make(map[string]string)
	settled := make(map[string]string)
	for name, origin := range left {
		holder, err := s.Do(ctx, Origin{User: name})
		kind := mailbox.KindOf(err)
		switch {
		case kind == mailbox.NonExistent, kind == mailbox.Cannot: // Cannot: the name is no longer valid
			vacant[name] = origin
			settled[name] = origin
		case err != nil:
			return err
		case holder != origin: // otherwise the user may be about to lose the name
			settled[name] = origin
		}
	}
	if len(settled) == 0 {
		return nil
	}
	if dir != nil {
		if err := dir.RemoveEach(vacant); err != nil {
			return &unmovedError{dir.Root, err}
		}
	}
	_, err := s.Do(ctx, LeftScripts{Remove: slices.Collect(maps.Keys(settled)), Expected: settled})
	return err
}

// RestoreScripts gives a user who was just restored the scripts back, and sets u.Origin for that. It
// reports false if this node cannot move them.
func (s *Service) RestoreScripts(ctx context.Context, u sievescripts.Restored) (done bool, err error) {
	u.Origin, err = Origin{User: u.Name}.do(ctx, s)
	if err != nil {
		return false, err
	}
	left, err := LeftScripts{}.do(ctx, s)
	if err != nil {
		return false, err
	}
	if left[u.Name] == u.Origin { // they have stayed in place
		_, err := LeftScripts{Remove: append([]string{u.Name}, u.Aliases...), Expected: left}.do(ctx, s)
		return true, err
	}
	place, err := s.findScripts(ctx)
	if err != nil || place.dir == nil {
		return place.isEmpty(), err
	}
	_, err = place.dir.Restore(u)
	return err == nil, nil // the server usually has no access
}

// setEntry sets the value of an entry. An empty one deletes it.
func setEntry(ctx context.Context, entries mailstore.Entries, kind string, account mailbox.AccountID, key, value string) error {
	return entries.ChangeEntry(ctx, kind, account, key, func([]byte) ([]byte, []mailbox.Event, error) {
		return []byte(value), nil, nil
	})
}
