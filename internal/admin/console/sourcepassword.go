package console

import (
	"errors"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// The app passwords and phones that users add must not outlast their passwords in a login source.

// errNoLookup means that the user's login source answers only together with the password.
var errNoLookup = errors.New("the login source cannot be asked without the password")

// noLookupText explains errNoLookup to the user.
const noLookupText = "Your password is in another system, which cannot be asked whether your account still exists. " +
	"An app password could outlast the account, so please ask your administrator for one."

// sourcePassword returns the user's password in the source that has verified this login. It is zero if
// the store has the password.
func (v *request) sourcePassword(fresh bool) (auth.SourcePassword, error) {
	if v.user.HasPassword() {
		return auth.SourcePassword{}, nil
	}
	if v.o.Admin.Sources == nil {
		return auth.SourcePassword{}, errNoLookup
	}
	p, err := v.o.Admin.Sources.PasswordOf(v.r.Context(), v.user.Name, fresh)
	switch {
	case err != nil:
		return p, refuse(mailbox.Unavailable, "the system with your password does not answer; please try again later")
	case !p.Confirmed, p.Source != v.source.Source:
		return auth.SourcePassword{}, errNoLookup
	case v.sealSource(p.Digest) != v.source.Password:
		return p, refuse(mailbox.Cannot, "your password was changed at this moment; please log in again")
	}
	return p, nil
}

// sourceHash returns the value for mailbox.AppPassword.SourceHash, or an error of sourcePassword.
func (v *request) sourceHash() (string, error) {
	p, err := v.sourcePassword(true)
	if err != nil || !p.Confirmed {
		return "", err
	}
	return v.o.Hasher.HashSource(v.r.Context(), p)
}
