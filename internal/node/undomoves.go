package node

import (
	"cmp"
	"context"
	"slices"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/director"
)

// UndoMoves implements coordinator.Servers. The number of writes does not depend on the number of users.
func (s servers) UndoMoves(ctx context.Context, users []string) (out admin.Decided, failed map[string]error) {
	users = slices.Compact(slices.Sorted(slices.Values(users)))
	failed = make(map[string]error)
	failAll := func(users []string, err error) {
		for _, user := range users {
			failed[user] = cmp.Or(failed[user], refuseServer("%v", err))
		}
	}
	before := make(map[string]*config.Upstream)
	var keys []string
	for _, user := range users {
		before[user] = s.proxy.UpstreamOf(user)
		keys = append(keys, director.Moved+user)
	}
	missing, err := s.director.Withdraw(ctx, keys)
	out.Unanswered = missing
	if err == nil && s.audit != nil {
		err = s.audit.DismissSwitchFiles(ctx, users)
	}
	if err != nil { // some moves may be undone nevertheless, and their clients must leave
		failAll(users, err)
	}

	// The pool of a user is known only now.
	var sharing, sharedKeys []string
	for _, user := range users {
		err := cmp.Or(s.logOutIfRerouted(ctx, user, before[user]), failed[user])
		key := ""
		if err == nil {
			key, err = s.sharedMoveKey(ctx, user)
		}
		if err != nil {
			failed[user] = err
		} else if key != "" {
			sharing = append(sharing, user)
			sharedKeys = append(sharedKeys, key)
		}
	}
	if len(sharedKeys) == 0 {
		return out, failed
	}
	missing, err = s.director.Withdraw(ctx, sharedKeys)
	if err != nil {
		failAll(sharing, err)
	}
	out.Unanswered = slices.Compact(slices.Sorted(slices.Values(append(out.Unanswered, missing...))))
	return out, failed
}
