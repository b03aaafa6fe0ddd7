package source

import (
	"errors"
	"testing"

	"github.com/go-ldap/ldap/v3"

	"github.com/starling-mail/starling/internal/auth"
)

// These results concern one user only in that user's own bind.
func TestLDAPResultsForOneUser(t *testing.T) {
	for _, c := range []struct {
		result uint16
		userDN string
		want   error
	}{
		{ldap.LDAPResultInsufficientAccessRights, "cn={user}", auth.ErrDisabled},
		{ldap.LDAPResultInsufficientAccessRights, "", auth.ErrDisabled},
		{ldap.LDAPResultInvalidDNSyntax, "mail={user}", ErrRefused},
		{ldap.LDAPResultInvalidDNSyntax, "", auth.ErrCredentials},
	} {
		result := ldap.NewError(c.result, errors.New("refused"))
		d := &LDAP{o: LDAPOptions{UserDN: c.userDN}}
		err := d.bindError(nil, result)
		if !errors.Is(err, c.want) || isBroken(err) {
			t.Errorf("result %d with user_dn %q: got %v, want %v", c.result, c.userDN, err, c.want)
		}
		if errors.Is(err, errInvalidDN) != (c.result == ldap.LDAPResultInvalidDNSyntax) {
			t.Errorf("result %d: %v would be logged wrongly", c.result, err)
		}
		if !isBroken(result) {
			t.Errorf("result %d of another request is no outage", c.result)
		}
	}
}
