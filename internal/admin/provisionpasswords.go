package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/starling-mail/starling/mailbox"
)

// maxAppPasswords limits the row that each login reads.
const maxAppPasswords = 100

// AddAppPassword generates an app password with the Name, Protocols and From of wanted.
func (p Provisioner) AddAppPassword(ctx context.Context, t Target, wanted mailbox.AppPassword) (made GeneratedPassword, err error) {
	hasRoom := func(u mailbox.User) error {
		if hasAppPassword(u, wanted.Name) {
			return &CodedError{CodeNameTaken, "an app password of " + u.Name + " has this name already"}
		}
		if len(u.AppPasswords) >= maxAppPasswords {
			return invalid(fmt.Sprintf("%s has %d app passwords already: revoke one", u.Name, len(u.AppPasswords)))
		}
		return nil
	}
	err = p.on(ctx, t, func(u mailbox.User) (err error) {
		if err := p.checkPlace(ctx, u.Name, allowRecord); err != nil {
			return err
		}
		if err := hasRoom(u); err != nil {
			return err
		}
		made, err = AddAppPassword{User: t.User, AppPassword: wanted}.do(ctx, p.s.onlyIf(both(t.check, hasRoom)))
		if mailbox.KindOf(err) == mailbox.AlreadyExists {
			return errConflict
		}
		return err
	})
	if err != nil {
		return GeneratedPassword{}, err
	}
	return made, nil
}

// RevokeAppPassword removes the app password with a name, if there is one. It also works during a migration.
func (p Provisioner) RevokeAppPassword(ctx context.Context, t Target, name string) error {
	stillThere := func(u mailbox.User) error {
		if !hasAppPassword(u, name) { // a second revocation would end sessions again
			return errConflict
		}
		return nil
	}
	return p.on(ctx, t, func(u mailbox.User) error {
		if !hasAppPassword(u, name) {
			return nil
		}
		revoke := RevokeAppPassword{User: u.Name, Name: strings.TrimSpace(name)}
		return change(ctx, p.s.onlyIf(both(t.check, stillThere)), revoke)
	})
}

func hasAppPassword(u mailbox.User, name string) bool {
	name = strings.TrimSpace(name) // as when it was added
	return slices.ContainsFunc(u.AppPasswords, func(p mailbox.AppPassword) bool { return p.Name == name })
}
