package console

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"github.com/starling-mail/starling/mailbox"
)

// unchanged ends the refusal of an outdated form.
const unchanged = ", so nothing was changed"

// checkAccount returns an error unless name is still the name of the account that the form's page has
// shown, which is in the field "account". The error is of kind NonExistent if that account was removed
// and nobody has its name. Forms for the users of backends have no account.
func (v *request) checkAccount(name string) error {
	shown := v.field("account")
	if shown == "" {
		return nil
	}
	u, err := v.findUser(v.r, name)
	switch {
	case err != nil && mailbox.KindOf(err) != mailbox.NonExistent:
		return err
	case err == nil && u.Account.String() != shown:
		return refuse(mailbox.InUse, "the name "+name+" belongs to another account than on the page that you used"+unchanged)
	case err == nil && u.Name == name:
		return nil
	}
	account, _ := mailbox.ParseAccountID(shown) // nobody has the zero account
	u, err = v.o.Admin.Store.UserByAccount(v.r.Context(), account)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return refuse(mailbox.NonExistent, "the user "+name+" no longer exists"+unchanged)
	}
	if err != nil {
		return err
	}
	return refuse(mailbox.InUse, "the user "+name+" was renamed to "+u.Name+unchanged)
}

// checkOwnAccount returns an error if a form of "My account" was shown to another user, who has used the
// same browser.
func (v *request) checkOwnAccount() error {
	shown := v.field("account")
	if shown == "" || shown == v.user.Account.String() {
		return nil
	}
	return refuse(mailbox.InUse, "the form belongs to another account than "+v.user.Name+", who is logged in now"+unchanged)
}

// fingerprint tells app passwords with the same name apart.
func fingerprint(p mailbox.AppPassword) string {
	sum := sha256.Sum256([]byte(p.Hash))
	return hex.EncodeToString(sum[:8])
}

// checkAppPassword returns an error if the app password in the form was replaced by another with its name.
func (v *request) checkAppPassword(u mailbox.User) error {
	name, shown := v.field("name"), v.field("seen")
	isOther := func(p mailbox.AppPassword) bool { return p.Name == name && fingerprint(p) != shown }
	if shown == "" || !slices.ContainsFunc(u.AppPasswords, isOther) {
		return nil
	}
	return refuse(mailbox.InUse, "the name “"+name+"” belongs to another app password than on the page that you used"+unchanged)
}
