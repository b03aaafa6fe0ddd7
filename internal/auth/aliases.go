package auth

import (
	"context"
	"sync"

	"github.com/starling-mail/starling/mailbox"
)

// owners remembers to which user each login name belongs. The throttle counts by user: otherwise each
// alias would give a guesser further turns.
type owners struct {
	mu     sync.Mutex
	byName *table[string, string]
}

func (o *owners) get(name string) (owner string, found bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if p := o.byName.Get(name); p != nil {
		return *p, true
	}
	return "", false
}

func (o *owners) set(name, owner string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	*o.byName.at(name) = owner
}

// ownerOf returns the name under which the logins with a normalised name are throttled. It reads the
// store once for each name, so guesses that must wait cause no further reads. The checks of passwords
// keep the answer up to date.
func (a *Authenticator) ownerOf(ctx context.Context, name string) string {
	if name == "" || a.o.Throttle.Disabled {
		return name
	}
	if owner, found := a.owners.get(name); found {
		return owner
	}
	if a.isUpstream(name) {
		return name
	}
	u, err := a.o.Users.User(ctx, name)
	switch {
	case err == nil:
		a.owners.set(name, u.Name)
		return u.Name
	case mailbox.KindOf(err) == mailbox.NonExistent:
		a.owners.set(name, name)
	}
	return name
}
