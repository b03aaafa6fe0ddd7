package auth

import (
	"context"

	"github.com/starling-mail/starling/mailbox"
)

// Prepare checks one user as Import does, and returns the change for Write. present is the user as the
// caller has read it, or zero to add one. Unlike Import, Prepare never adds a user in place of a missing
// one. It leaves out a password, a hash or a state that the user has already, which would end sessions.
func (s *Service) Prepare(ctx context.Context, u ListedUser, present mailbox.User) (mailbox.UserWrite, error) {
	existing := UpdateExisting
	if present.Account.IsZero() {
		existing = FailExisting
	}
	_, w, err := s.plan(ctx, u, existing)
	if err != nil {
		return w, err
	}
	if w.New && existing == UpdateExisting {
		return w, &mailbox.Error{Kind: mailbox.NonExistent, Op: "change user", Text: "no such user"}
	}
	if u.Disabled != nil && *u.Disabled == present.Disabled {
		w.Change.Disabled = nil
	}
	if w.Change.Password == nil {
		writes := []mailbox.UserWrite{w}
		err := s.hashSecrets(ctx, writes, []Secret{u.Secret})
		return writes[0], err
	}
	same, err := s.hasher.standsFor(ctx, present.Hash(), *w.Change.Password)
	if same {
		w.Change.Password = nil
		w.Change.RemoveSelfService = false
	}
	return w, err
}

// Write writes a result of Prepare.
func (s *Service) Write(ctx context.Context, w mailbox.UserWrite) error {
	return s.store.WriteUsers(ctx, []mailbox.UserWrite{w})
}
