package table

import (
	"slices"
	"strings"
)

// Heading returns the heading of a column in a form that is easy to compare: in lower case, without
// spaces, hyphens and underscores.
func Heading(text string) string {
	return strings.NewReplacer(" ", "", "\u00a0", "", "-", "", "_", "").Replace(strings.ToLower(text))
}

// LoginNames lists headings for the login names of users, beginning with the clearest. If a table
// has several of them, the order decides: "mail" may be just an address, and "name" the name of a
// person.
var LoginNames = strings.Fields(`username user login loginname benutzername benutzer utilisateur usuario utente
	emailaddress email mail address account mailbox postfach konto uid name`)

// Passwords lists headings for passwords.
var Passwords = strings.Fields(`password pass pw passwd kennwort passwort motdepasse contraseña`)

// IsHeading reports whether a heading is for login names or passwords.
func IsHeading(heading string) bool {
	return slices.Contains(LoginNames, heading) || slices.Contains(Passwords, heading)
}
