package source

import (
	"context"
	"errors"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// PasswordOf implements auth.PasswordSources. It asks as for a login by IMAP.
func (s *Set) PasswordOf(ctx context.Context, name string, fresh bool) (auth.SourcePassword, error) {
	var possible auth.SourcePassword
	var unread error
	for _, src := range s.o.Sources {
		if !src.o.Serves(name) {
			continue
		}
		e, err := src.ask(ctx, Login{User: name}, fresh)
		_, isHTTP := src.o.Backend.(*HTTP) // it verifies the password of each user whom it knows
		switch {
		case errors.Is(err, ErrUnknown):
		case errors.Is(err, ErrNoLookup):
			possible.Source = src.o.Name
		case errors.Is(err, errUnread):
			possible.Source = src.o.Name
			unread = unavailable(err)
		case err != nil:
			return auth.SourcePassword{Source: src.o.Name}, unavailable(err)
		case e.hasPassword, isHTTP:
			return auth.SourcePassword{Source: src.o.Name, Confirmed: true, Digest: e.password}, nil
		}
	}
	return possible, unread
}

// Serving returns the name of the first source whose patterns match a normalised name, or "". It asks
// no source.
func (s *Set) Serving(name string) string {
	for _, src := range s.o.Sources {
		if src.o.Serves(name) {
			return src.o.Name
		}
	}
	return ""
}

// AccountName returns the name of the account that a login with a normalised name would get. The
// error is of kind NonExistent only if the sources are sure that they have no such user.
func (s *Set) AccountName(ctx context.Context, name string) (string, error) {
	s.Forget(name)
	var answers answerTally
	account, _, err := s.find(ctx, Login{User: name}, answers.add)
	mayExist := mailbox.KindOf(err) == mailbox.NonExistent && answers.unsure
	if mayExist || errors.Is(err, auth.ErrDisabled) {
		return name, nil
	}
	return account, err
}
