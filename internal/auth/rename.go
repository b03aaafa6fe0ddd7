package auth

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/starling-mail/starling/mailbox"
)

// renameBatch is the number of users renamed in one transaction.
const renameBatch = 50

// A Renamed is the change of one login name or alias.
type Renamed struct {
	From string `json:"from"`
	To   string `json:"to"`
}

// Rename gives a user another login name. The user keeps the account and all other names. If keep
// is true, the old name stays as an alias. name must not be an alias.
func (s *Service) Rename(ctx context.Context, name, to string, keep bool) (Renamed, error) {
	const op = "rename user"
	var r Renamed
	var err error
	r.From, err = s.names.Normalize(name)
	if err != nil {
		return r, err
	}
	r.To, err = s.names.Normalize(to)
	if err != nil {
		return r, err
	}
	u, err := s.find(ctx, r.From)
	switch {
	case err != nil:
		return r, err
	case u.Name != r.From:
		return r, &mailbox.Error{Kind: mailbox.NonExistent, Op: op, Text: r.From + " is an alias of " + u.Name}
	case r.From == r.To:
		return r, &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: "the user has this name already"}
	}
	if err := s.distinct(ctx, u.Name, []string{r.To}); err != nil {
		return r, err
	}
	c := mailbox.UserChange{Name: &r.To}
	if keep {
		c.Aliases = new(append(slices.Clone(u.Aliases), u.Name))
	}
	return r, s.store.UpdateUser(ctx, u.Account, c)
}

// RenameDomain replaces a domain in the names and aliases of all users, and returns the names that
// it changes. If keep is true, the old names stay as aliases. If dry is true, it changes nothing.
// The error is of kind AlreadyExists if the new domain has one of the names already.
//
// Each transaction changes 50 users. After an interruption, call RenameDomain again to rename the
// rest.
func (s *Service) RenameDomain(ctx context.Context, from, to string, keep, dry bool) (renamed []Renamed, err error) {
	const op = "rename domain"
	from, err = s.domain(from)
	if err != nil {
		return nil, err
	}
	to, err = s.domain(to)
	if err != nil {
		return nil, err
	}
	if from == to {
		return nil, &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: "the two domains are equal"}
	}
	if err := s.distinct(ctx, "", []string{"x" + to}); err != nil { // checks the letters of the domain
		return nil, err
	}
	users, err := s.store.UserList(ctx)
	if err != nil {
		return nil, err
	}
	owner := make(map[string]string) // of each name
	for _, u := range users {
		for _, name := range append([]string{u.Name}, u.Aliases...) {
			owner[name] = u.Name
		}
	}
	var writes []mailbox.UserWrite
	var faults []error
	for _, u := range users {
		change, names := renameIn(u, from, to, keep)
		for _, r := range names {
			if other := owner[r.To]; other != "" && other != u.Name {
				faults = append(faults, fmt.Errorf("%s cannot become %s, which is a name of %s", r.From, r.To, other))
			}
		}
		if len(names) > 0 {
			change.If = new(stillNamed(u.Name)) // the new names are made from the old ones
			writes = append(writes, mailbox.UserWrite{Account: u.Account, Change: change})
			renamed = append(renamed, names...)
		}
	}
	switch {
	case len(faults) > 0:
		cause := errors.Join(faults...)
		return nil, &mailbox.Error{Kind: mailbox.AlreadyExists, Op: op, Text: "nothing was changed", Err: cause}
	case len(writes) == 0:
		text := "no user has a name in " + strings.TrimPrefix(from, "@") + " that is still to be renamed"
		return nil, &mailbox.Error{Kind: mailbox.NonExistent, Op: op, Text: text}
	case dry:
		return renamed, nil
	}
	for batch := range slices.Chunk(writes, renameBatch) {
		if err := s.store.WriteUsers(ctx, batch); err != nil {
			return nil, err
		}
	}
	return renamed, nil
}

// stillNamed returns a precondition that refuses a user who was renamed.
func stillNamed(name string) func(mailbox.User) error {
	return func(u mailbox.User) error {
		if u.Name != name {
			return &mailbox.Error{Kind: mailbox.NonExistent, Op: "rename user", Text: name + " was renamed meanwhile"}
		}
		return nil
	}
}

// domain returns the normalised form of a domain with "@" before it.
func (s *Service) domain(name string) (string, error) {
	name = strings.TrimPrefix(name, "@")
	if strings.Contains(name, "@") {
		return "", badName(fmt.Sprintf("%q is not a valid domain", name))
	}
	user, err := s.names.Normalize("x@" + name)
	return mailbox.DomainQuota(user), err
}

// renameIn replaces a domain in the names of a user. Both domains begin with "@". If keep is true,
// an alias stays unchanged if the user has the new name already: then an earlier call has kept it.
func renameIn(u mailbox.User, from, to string, keep bool) (c mailbox.UserChange, renamed []Renamed) {
	names := append([]string{u.Name}, u.Aliases...)
	var aliases []string
	for _, name := range names {
		now := name
		local, inDomain := strings.CutSuffix(name, from)
		keptEarlier := keep && name != u.Name && slices.Contains(names, local+to)
		if inDomain && !keptEarlier {
			now = local + to
			renamed = append(renamed, Renamed{name, now})
			if keep {
				aliases = append(aliases, name)
			}
		}
		if name != u.Name {
			aliases = append(aliases, now)
		} else if now != name {
			c.Name = &now
		}
	}
	slices.Sort(aliases)
	aliases = slices.DeleteFunc(slices.Compact(aliases), func(alias string) bool { return alias == u.Name && c.Name == nil })
	c.Aliases = &aliases
	return c, renamed
}
