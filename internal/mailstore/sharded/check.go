package sharded

import (
	"context"
	"fmt"
	"strings"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/postgres"
	"github.com/starling-mail/starling/mailbox"
)

// Check implements mailstore.Operation. It checks each shard, and then whether the directory agrees
// with the shards. All shards must be available.
func (s *Store) Check(ctx context.Context, o mailstore.CheckOptions, report func(mailstore.Finding)) error {
	for _, sh := range s.shards {
		prefixed := func(f mailstore.Finding) {
			f.What = "shard " + sh.Name + ": " + f.What
			report(f)
		}
		err := sh.do("check store", func(store *postgres.Store) error { return store.Check(ctx, o, prefixed) })
		if err != nil {
			return err
		}
	}
	return s.checkDirectory(ctx, o.Repair, report)
}

// checkDirectory compares the directory with the users of all shards. It may also report accounts
// that are added, removed or moved during the check. Only errors that a second check reports again
// are real.
func (s *Store) checkDirectory(ctx context.Context, repair bool, report func(mailstore.Finding)) error {
	found := func(format string, args ...any) {
		report(mailstore.Finding{What: "directory: " + fmt.Sprintf(format, args...)})
	}
	repairable := func(e postgres.Entry, u mailbox.User, format string, args ...any) {
		repaired := repair && s.settleUser(ctx, e, u) == nil
		report(mailstore.Finding{What: "directory: " + fmt.Sprintf(format, args...), Repaired: repaired})
	}
	entries, err := s.directory().Entries(ctx)
	if err != nil {
		return err
	}
	type resident struct {
		mailbox.User
		shard string
	}
	users := make(map[mailbox.AccountID]resident)
	if err := s.each("check store", func(store *postgres.Store) error {
		list, err := store.UserList(ctx)
		for _, u := range list {
			if other, twice := users[u.Account]; twice {
				found("account %s (%s) is on shards %s and %s", u.Account, u.Name, other.shard, store.Shard())
			}
			users[u.Account] = resident{u, store.Shard()}
		}
		return err
	}); err != nil {
		return err
	}
	for _, e := range entries {
		u, there := users[e.Account]
		delete(users, e.Account)
		switch {
		case e.State == postgres.Adding && there:
			repairable(e, u.User, "the user %s works, but its entry was not confirmed", e.UserName)
		case e.State == postgres.Adding:
			found("the user %s was not added completely: add or remove it again", e.UserName)
		case e.State == postgres.Removing:
			found("the user %s was not removed completely: remove it again", e.UserName)
		case !there:
			found("account %s (%s) should be on shard %s, but is on no shard", e.Account, e.UserName, e.Shard)
		case u.shard != e.Shard:
			found("account %s (%s) is on shard %s, not on %s", e.Account, e.UserName, u.shard, e.Shard)
		case !hasNamesOf(e, u.User):
			repairable(e, u.User, "the user %s has the names %s, but on shard %s the names %s",
				e.UserName, strings.Join(e.Names, " "), e.Shard, strings.Join(sortedNames(u.User), " "))
		}
	}
	for _, u := range users {
		found("the user %s of shard %s has no entry", u.Name, u.shard)
	}
	return nil
}
