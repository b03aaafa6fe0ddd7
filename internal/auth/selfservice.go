package auth

import (
	"context"

	"github.com/starling-mail/starling/mailbox"
)

// Somebody who has stolen a password can make app passwords in the console. So these end when the
// password is replaced, but not when a script sets the same one again.

// AddSelfServicePassword is AddAppPassword for a request of the user u, whose record the caller has
// read when it checked the user's login. It adds nothing if the user's password has changed since.
func (s *Service) AddSelfServicePassword(ctx context.Context, u mailbox.User, p mailbox.AppPassword) error {
	p.SelfService = true
	_, err := s.addAppPassword(ctx, u.Name, p, &u.Password)
	if err != nil {
		return err
	}
	now, err := s.findByName(ctx, u.Name)
	_, added := findAppPassword(now, p.Hash)
	if err == nil && !added {
		return &mailbox.Error{Kind: mailbox.Cannot, Op: "add app password", Text: "the user's password was changed at this moment"}
	}
	return err
}

// SelfServiceNames returns the names of the app passwords that end with the main password.
func SelfServiceNames(list []mailbox.AppPassword) (names []string) {
	for _, p := range list {
		if p.SelfService {
			names = append(names, p.Name)
		}
	}
	return names
}

// endsSelfService reports whether setting a secret must remove the user's self-service app passwords.
// The hash of the secret is a result of Hasher.adopt. Locking and unlocking keep the password.
func (s *Service) endsSelfService(ctx context.Context, u mailbox.User, secret Secret) (bool, error) {
	stored := u.Hash()
	if stored == "" || len(SelfServiceNames(u.AppPasswords)) == 0 {
		return true, nil // this needs no hash, and covers an app password that is being added
	}
	var same bool
	var err error
	if secret.Hash != "" {
		same, err = s.hasher.standsFor(ctx, stored, secret.Unlock().Hash)
	} else {
		same, err = s.hasher.Verify(ctx, stored, secret.plainText())
	}
	if mailbox.KindOf(err) == mailbox.Corrupt { // a new password is the remedy
		return true, nil
	}
	return !same, err
}

// setSecret stores the hash of a secret as the user's password.
func (s *Service) setSecret(ctx context.Context, name string, secret Secret, hash string) error {
	u, err := s.findByName(ctx, name)
	if err != nil {
		return err
	}
	ends, err := s.endsSelfService(ctx, u, secret)
	if err != nil {
		return err
	}
	return s.store.UpdateUser(ctx, u.Account, mailbox.UserChange{Password: &hash, RemoveSelfService: ends})
}
