package main

import (
	"cmp"
	"context"
	"errors"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
	"github.com/starling-mail/starling/mailbox"
)

// importedRights changes the rights of others on the mailboxes of an imported user.
type importedRights struct {
	control *control
	user    string // as the command has got it
	guests  transfer.Guests
	// shared has the mailboxes on which anybody has had rights at the last query, and saves one for each other mailbox.
	shared map[string]bool
}

// newImportedRights returns the importedRights for the user u. logins has all users of the import.
func newImportedRights(ctx context.Context, c *control, u imapimport.User, logins []transfer.Login) (*importedRights, error) {
	owner, err := c.loginOf(ctx, u)
	if err != nil {
		return nil, err
	}
	guests := transfer.Guests{Owner: owner, Logins: logins, FindUser: c.findUser}
	return &importedRights{control: c, user: u.Here, guests: guests}, nil
}

// findUser implements transfer.Guests.FindUser.
func (c *control) findUser(ctx context.Context, name string) (string, error) {
	owner, err := c.Service.Do(ctx, admin.FindOwner{Name: name})
	return owner.User, err
}

// loginOf completes the name of an imported user, which may be an alias, or lack the default domain.
func (c *control) loginOf(ctx context.Context, u imapimport.User) (transfer.Login, error) {
	name, err := c.findUser(ctx, u.Here)
	return transfer.Login{Here: cmp.Or(name, u.Here), There: u.There}, err
}

// change implements imapimport.Account.ChangeRights.
func (r *importedRights) change(ctx context.Context, box, who string, add, remove mailbox.Rights) (refusal string, err error) {
	guest, err := r.guests.Find(ctx, who)
	if err != nil {
		return "", err
	}
	if guest.Name == r.guests.Owner.Here { // the owner always has all rights
		return "", nil
	}
	if guest.Name == "" || guest.Refusal != "" && add != 0 {
		return guest.Refusal, nil
	}
	change := admin.RightsChange{Mailbox: box, Who: guest.Name, Add: add.String(), Remove: remove.String()}
	_, err = r.control.Service.Do(ctx, admin.ChangeRights{User: r.user, RightsChange: change})
	e, hasKind := errors.AsType[*mailbox.Error](err)
	if hasKind && (e.Kind == mailbox.NonExistent || e.Kind == mailbox.Cannot) {
		return cmp.Or(e.Text, e.Kind.String()), nil
	}
	return "", err
}

// further implements imapimport.Account.FurtherRights.
func (r *importedRights) further(ctx context.Context, box string, remote map[string]mailbox.Rights) ([]string, error) {
	if r.shared != nil && !r.shared[box] {
		return nil, nil
	}
	list, err := r.control.Service.Do(ctx, admin.ListRights{User: r.guests.Owner.Here})
	if err != nil {
		return nil, err
	}
	r.shared = make(map[string]bool)
	for _, held := range list {
		r.shared[held.Mailbox] = true
	}
	given := make(map[string]mailbox.Rights)
	for who, rights := range remote {
		guest, err := r.guests.Find(ctx, who)
		if err != nil {
			return nil, err
		}
		if guest.Refusal == "" {
			given[guest.Name] |= rights
		}
	}
	var further []string
	for _, held := range list {
		rights, _ := mailbox.ParseRights(held.Rights) // the store has written them
		rights &^= given[held.Who]
		if held.Mailbox == box && rights != 0 {
			further = append(further, rights.String()+" of "+held.Who)
		}
	}
	return further, nil
}

// share implements transfer.Watcher.Share.
func (r *importedRights) share(ctx context.Context, box string, g transfer.Grant) error {
	refusal, err := r.change(ctx, box, g.Who, g.Rights, 0)
	if refusal != "" {
		return errors.New(refusal)
	}
	return err
}
