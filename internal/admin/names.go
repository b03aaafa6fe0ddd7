package admin

import (
	"context"
	"fmt"
	"slices"

	"github.com/starling-mail/starling/internal/admin/addresslist"
	"github.com/starling-mail/starling/mailbox"
)

// checkNewNames returns an error of kind Cannot if an administrator has typed a name that cannot
// receive mail. Names that the store has already pass.
func (s *Service) checkNewNames(ctx context.Context, names ...string) error {
	for _, typed := range names {
		name, err := s.Names.Normalize(typed)
		if err != nil {
			return fmt.Errorf("%+q: %w", typed, err) // shows invisible characters
		}
		fault := addresslist.Check(name)
		if fault == nil {
			continue
		}
		_, err = s.directory().User(ctx, name)
		if mailbox.KindOf(err) == mailbox.NonExistent {
			return &mailbox.Error{Kind: mailbox.Cannot, Op: "check name", Text: fault.Error()}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// namesOf returns the login name of a user, and then the aliases.
func namesOf(u mailbox.User) []string { return append([]string{u.Name}, u.Aliases...) }

// without returns the names that are not among the others.
func without(names, others []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(others, name) })
}

// normalizeAll returns a sorted set of normalised names.
func (s *Service) normalizeAll(typed []string) ([]string, error) {
	var names []string
	for _, text := range typed {
		name, err := s.Names.Normalize(text)
		if err != nil {
			return nil, fmt.Errorf("%+q: %w", text, err)
		}
		names = append(names, name)
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}
