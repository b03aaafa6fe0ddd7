package source

import (
	"context"
	"errors"
	"fmt"

	"github.com/starling-mail/starling/internal/auth"
)

// The field nopassword means that a backend checks the password. A local user has no backend,
// so a later source must check it.

var errLeftToBackend = fmt.Errorf("%w with a password: its entry has nopassword, which leaves the check to a backend", ErrUnknown)

// leavesToBackend reports whether the answer of a source says nothing about a local user's password.
func (s *Source) leavesToBackend(e Entry, err error) bool {
	if directory, isLDAP := s.o.Backend.(*LDAP); isLDAP { // a successful bind has verified the password
		return directory.o.NoPassword && errors.Is(err, auth.ErrCredentials)
	}
	return err == nil && e.AnyPassword && !e.foundByPassword
}

// skipEntry returns errLeftToBackend, or the error for a login that the entry's restrictions forbid.
func (s *Set) skipEntry(ctx context.Context, l Login, e Entry) error {
	_, err := s.o.Accounts.User(ctx, l.User)
	if err == nil { // the entry of a migrated user may still name the former server
		e.Place.Elsewhere = false
	}
	err = e.check(l)
	if err != nil {
		return err
	}
	return errLeftToBackend
}
