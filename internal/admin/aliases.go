package admin

import (
	"context"
	"slices"
)

// SetAliases replaces a user's aliases.
type SetAliases struct {
	User    string   `json:"-"`
	Aliases []string `json:"aliases"`
}

func (o SetAliases) do(ctx context.Context, s *Service) (None, error) {
	if err := s.checkAliases(ctx, o.User, o.Aliases); err != nil {
		return None{}, err
	}
	return None{}, s.editAliases(ctx, o.User, func([]string) []string { return o.Aliases })
}

// AddAliases gives a user further aliases. It undoes no change that is made at the same time.
type AddAliases struct {
	User    string   `json:"-"`
	Aliases []string `json:"aliases"`
}

func (o AddAliases) do(ctx context.Context, s *Service) (None, error) {
	if err := s.checkAliases(ctx, o.User, o.Aliases); err != nil {
		return None{}, err
	}
	return None{}, s.editAliases(ctx, o.User, func(present []string) []string { return slices.Concat(present, o.Aliases) })
}

// RemoveAliases takes aliases from a user, and ignores names that the user does not have. It undoes no
// change that is made at the same time.
type RemoveAliases struct {
	User    string   `json:"-"`
	Aliases []string `json:"aliases"`
}

func (o RemoveAliases) do(ctx context.Context, s *Service) (None, error) {
	removed, err := s.normalizeAll(o.Aliases)
	if err != nil {
		return None{}, err
	}
	return None{}, s.editAliases(ctx, o.User, func(present []string) []string { return without(present, removed) })
}

// checkAliases returns an error if an administrator must not give a user these aliases.
func (s *Service) checkAliases(ctx context.Context, user string, aliases []string) error {
	if len(aliases) == 0 {
		return nil
	}
	if err := s.refuseBridged("set aliases", "accepts only the mailbox's own name", user); err != nil {
		return err
	}
	return s.checkNewNames(ctx, aliases...)
}

// editAliases replaces a user's aliases by the result of edit, which must not modify its argument.
func (s *Service) editAliases(ctx context.Context, user string, edit func(present []string) []string) error {
	return repeatOnConflict(func() error {
		u, err := s.userByName(ctx, user)
		if err != nil {
			return err
		}
		return s.onlyIf(sameNames(u)).Accounts.SetAliases(ctx, u.Name, edit(u.Aliases))
	})
}
