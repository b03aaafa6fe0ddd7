package source

import (
	"context"
	"errors"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// Access tells whether the source still allows a user's logins, without a password. It never
// answers from remembered lookups. The error is ErrUnknown if it does not know the user,
// ErrNoLookup if it cannot tell, and auth.ErrDisabled if the user is disabled or locked. Any other
// error says nothing about the user.
func (s *Source) Access(ctx context.Context, user string) error {
	e, err := s.ask(ctx, Login{User: user}, true)
	if err != nil {
		return err
	}
	return e.access()
}

// Access is like Source.Access for a user who has an account, but no password in the store. The
// error is of kind NonExistent if the user has left the sources. It is nil if no source can tell.
func (s *Set) Access(ctx context.Context, user string) error {
	s.Forget(user)
	var answers answerTally
	_, e, err := s.find(ctx, Login{User: user}, answers.add)
	switch {
	case err == nil:
		return e.access()
	case mailbox.KindOf(err) == mailbox.NonExistent && answers.inconclusive():
		return nil
	}
	return err
}

// Allows reports whether the sources would let a user log in by a protocol, as far as they can tell without the
// password. They do not decide for a user with a password in the store.
func (s *Set) Allows(ctx context.Context, user, protocol string) (bool, error) {
	s.Forget(user)
	u, err := s.For(auth.Credentials{Protocol: protocol}).User(ctx, user)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return false, nil
	}
	return err == nil && !u.Disabled, err
}

// An answerTally sums up the answers to a lookup without a password.
type answerTally struct {
	served bool // a source is responsible for the name
	unsure bool // a source finds users only with their password
}

func (t *answerTally) add(a Answer) {
	t.served = t.served || !errors.Is(a.Err, ErrNotServed)
	t.unsure = t.unsure || errors.Is(a.Err, ErrNoLookup)
}

// inconclusive reports whether a user may exist although no source has found the name.
func (t *answerTally) inconclusive() bool { return t.unsure || !t.served }

func (e Entry) access() error {
	if e.Disabled || e.NoLogin || e.locked {
		return auth.ErrDisabled
	}
	return nil
}

// isLocked reports whether a stored password allows no login: it is locked as in /etc/shadow, or is
// a marker such as *LK*, which cannot be verified. Users with an empty one may log in by other
// means.
func (h Hashes) isLocked(stored string) bool {
	if stored == "" {
		return false
	}
	secret, err := auth.ParseStored(stored, h.Scheme)
	return err != nil || secret.Locked()
}
