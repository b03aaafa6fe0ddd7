package source

import (
	"errors"
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// A lookup by domain has one entry for all users of a domain. A password or a user's name in it would
// open the accounts of others.

var errPersonalField = errors.New("without {user} or {local}, a lookup can only name a server: " +
	"it cannot have password, allowed, pass, master or a user's name, not even as NULL")

var (
	fromKeyword    = lazy.Regexp(`(?i)\bFROM\b`)
	personalColumn = lazy.Regexp("(?i)\\b(password|allowed|pass|master|destuser|user|username|name)[\"`]?\\s*(,|$)")
)

// checkDomainQuery finds the usual mistakes early. Only a row shows all columns, see isPersonal.
func checkDomainQuery(query string) error {
	columns := fromKeyword().Split(query, 2)[0]
	if personalColumn().MatchString(columns) || strings.Contains(query, "{password}") {
		return errPersonalField
	}
	return nil
}

// isPersonal reports whether a row has credentials or the name of a user.
func (r row) isPersonal() bool {
	for _, field := range r.fields {
		if field[0] == "user" || field[0] == "username" {
			return true
		}
	}
	hasCredentials := r.password != nil || r.allowed != nil || r.Place.Password != "" || r.Place.Master != ""
	return hasCredentials || r.Place.User != "" || len(r.Names) > 0
}

// checkFilter returns an error if the filter could find an entry that opens another user's account.
func (o LDAPOptions) checkFilter() error {
	switch {
	case !o.ByDomain:
		return checkTemplate(o.Filter)
	case !o.NoPassword:
		return errors.New("without {user} or {local}, a lookup needs nopassword = true")
	case o.NameAttribute != "" || o.Place.User != "" || strings.Contains(o.Filter, "{password}"):
		return errPersonalField
	}
	return nil
}
