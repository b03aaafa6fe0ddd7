package admin

import (
	"context"
	"fmt"
	"strings"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// A user of a backend with login = "oauth" has a record in the store, which only holds the app
// passwords. Its account must get no mail, and its passwords must stay with their name: they open the
// mailbox of this name.

// bridged returns the normalised name of a user, and whether a backend with login = "oauth" has the
// user's mail.
func (s *Service) bridged(name string) (string, bool) {
	if s.Grants == nil {
		return "", false
	}
	name, err := s.Names.Normalize(name)
	return name, err == nil && s.Grants.Serves(name)
}

// routeOf returns the normalised form of a name, and its route. An invalid name has the zero route.
func (s *Service) routeOf(name string) (string, LoginRoute) {
	name, err := s.Names.Normalize(name)
	if err != nil {
		return "", LoginRoute{}
	}
	return name, s.loginRoute(name)
}

// addBridgedUser gives a user of a backend that takes app passwords the record in the store that holds
// them. For all other users it does nothing.
func (s *Service) addBridgedUser(ctx context.Context, name string) error {
	name, route := s.routeOf(name)
	if route.Bridge == auth.NoBridge {
		return nil
	}
	if strings.Contains(name, "*") {
		return &mailbox.Error{Kind: mailbox.Cannot, Op: "add user " + name, Text: "this is a pattern: name one mailbox"}
	}
	u, err := s.directory().User(ctx, name)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		_, err = s.addUser(ctx, auth.NewUser{Name: name})
		if mailbox.KindOf(err) != mailbox.AlreadyExists {
			return err
		}
		u, err = s.directory().User(ctx, name)
	}
	if err == nil && u.Name != name {
		text := "this is an alias of " + u.Name +
			`, but for the app passwords of an [[upstream]] each name is a mailbox of its own: remove the alias`
		return &mailbox.Error{Kind: mailbox.Cannot, Op: "add user " + name, Text: text}
	}
	return err
}

// unprovenMailbox returns a warning if nothing shows that Starling can open a user's mailbox, as after
// a slip in the name. It is empty for users of other backends or the store.
func (s *Service) unprovenMailbox(ctx context.Context, name string) string {
	name, route := s.routeOf(name)
	if route.Bridge == auth.NoBridge {
		return ""
	}
	if route.Bridge == auth.OAuthBridge {
		if failure := s.Grants.Lacks(ctx, name); failure != nil {
			return fmt.Sprintf("The password of %s does not work yet: %v. %s", name, failure, failure.Remedy())
		}
	}
	_, err := s.directory().User(ctx, name)
	switch {
	case mailbox.KindOf(err) != mailbox.NonExistent:
		return ""
	case route.Bridge == auth.OAuthBridge:
		return fmt.Sprintf(`%s is a new user. "imapd check-upstream --user %[1]s" tests whether the mailbox can be opened.`, name)
	}
	return fmt.Sprintf("%s is a new user. Log in once with the password, to test whether the backend has this mailbox.", name)
}

// refuseBridged returns an error if one of the users is on a backend with login = "oauth". The
// reason continues the sentence "..., which".
func (s *Service) refuseBridged(op, reason string, names ...string) error {
	for _, name := range names {
		name, bridged := s.bridged(name)
		if bridged {
			return &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: name + ` is in an [[upstream]] with login = "oauth", which ` + reason}
		}
	}
	return nil
}

func (s *Service) refuseOwnPassword(name string) error {
	return s.refuseBridged("set password", `accepts only app passwords: use "imapd user app-password add". `+
		`For a local user, such as an administrator of the console, add the name to local in [proxy]`, name)
}

func (s *Service) refuseNewName(from, to string) error {
	if from == to {
		return nil
	}
	const reason = "opens the mailbox of the name: add a new user with new app passwords instead"
	for _, name := range []string{from, to} {
		name, route := s.routeOf(name)
		if route.Bridge == auth.MasterAllow || route.Bridge == auth.MasterRequire {
			text := name + " is in an [[upstream]] with app_passwords, which " + reason
			return &mailbox.Error{Kind: mailbox.Cannot, Op: "rename user", Text: text}
		}
	}
	return s.refuseBridged("rename user", reason, from, to)
}

// userWithMail is like userByName, for operations on the mail in the store.
func (s *Service) userWithMail(ctx context.Context, name string) (mailbox.User, error) {
	err := s.refuseBridged("find the user's mail", "has the mail and the quota", name)
	if err != nil {
		return mailbox.User{}, err
	}
	return s.userByName(ctx, name)
}
