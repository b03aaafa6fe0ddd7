package console

import (
	"cmp"
	"slices"
	"strings"

	"github.com/starling-mail/starling/admin"
	"github.com/starling-mail/starling/auth"
	"github.com/starling-mail/starling/mailbox"
)

// maxRefusals is the largest number of refused logins on a page.
const maxRefusals = 20

// refusals returns the latest refused logins with certain names.
func (v *visit) refusals(with func(name string) bool) ([]auth.Refusal, error) {
	list, _, err := v.o.Admin.Refusals(v.r.Context())
	list = slices.DeleteFunc(list, func(r auth.Refusal) bool { return !with(r.User) })
	slices.SortFunc(list, func(a, b auth.Refusal) int { return b.Last.Compare(a.Last) })
	return list[:min(len(list), maxRefusals)], err
}

// loginProblems returns the reasons for which a user cannot log in now, as sentences.
func (v *visit) loginProblems(u mailbox.User) (list []string, err error) {
	switch {
	case u.Disabled:
		list = append(list, "The user is disabled.")
	case u.Locked():
		list = append(list, "The user is locked: mail arrives, but nobody can log in.")
	case u.Password == "" && len(u.AppPasswords) == 0:
		list = append(list, "The user has no password here. Only another source of logins can accept the user.")
	}
	locked, err := do(v, admin.ListLockouts{Selection: admin.Selection{User: u.Name}})
	for _, l := range locked.Lockouts {
		where := "new addresses"
		if l.Address.IsValid() {
			where = strings.TrimSuffix(l.Address.String(), "/32")
		}
		if l.Node != "" {
			where += " on " + l.Node
		}
		list = append(list, "After wrong passwords, logins from "+where+" have to wait for "+ago(l.Wait)+".")
	}
	return list, err
}

// reasons explain the field Reason of an auth.Refusal.
var reasons = map[string]string{
	"wrong-password":        "wrong password",
	"unknown-user":          "no user has this name",
	"bad-name":              "this cannot be a name",
	"no-password":           "the user has no password, or the program has sent none",
	"locked":                "the user is locked",
	"disabled":              "the user is disabled",
	"expired":               "the password has expired",
	"throttled":             "too many wrong passwords before",
	"upstream":              "refused by the server that has the mail",
	"address":               "the user may not log in from this address",
	"app-password-address":  "the app password is not valid at this address",
	"app-password-protocol": "the app password is not valid for this purpose",
	"no-tokens":             "the program must send a password, not a token",
}

func reason(word string) string { return cmp.Or(reasons[word], word) }
