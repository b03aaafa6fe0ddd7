package admin

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/filters"
)

// The notes in this file tell an administrator which access a user keeps. Each is a sentence without its
// full stop, or "" if it does not apply.

// NewPasswordNote says so if a password in the store has no effect. That is no error, because accounts
// are prepared before a migration.
func (r LoginRoute) NewPasswordNote(user string) string {
	backend := cmp.Or(r.Backend, r.Upstream)
	if backend == "" || r.Bridge == auth.OAuthBridge {
		return ""
	}
	const format = "this changes no login of %s: the backend %s decides them, until the user is migrated to the built-in store"
	return fmt.Sprintf(format, user, backend)
}

// NewAppPasswordNote says so if an app password has no effect.
func (r LoginRoute) NewAppPasswordNote(user string) string {
	if r.Bridge != auth.NoBridge {
		return ""
	}
	return r.NewPasswordNote(user)
}

// BackendNote says so if a backend still admits a user who is locked, disabled or removed in the store.
func (r LoginRoute) BackendNote(user string) string {
	if r.Bridge == auth.MasterAllow {
		return "this ends only the app passwords of " + user + ": " + r.OwnPasswordNote()
	}
	return r.NewAppPasswordNote(user)
}

// OwnPasswordNote says so if a backend checks the user's password.
func (r LoginRoute) OwnPasswordNote() string {
	if r.Backend == "" {
		return ""
	}
	return "the backend " + r.Backend + " checks the user's own password, which stays valid until you change it there"
}

// OtherAccessNotes name the access that a user keeps after a lock or a kick: through another name, or at
// the MTA.
func (r LoginRoute) OtherAccessNotes(user string) (notes []string) {
	if len(r.OtherHolders) > 0 {
		notes = append(notes, "because of strip_domain, the app passwords of "+quoteNames(r.OtherHolders)+
			` open the same account: run "imapd user lock" for these names too`)
	}
	if r.MTASubmission {
		notes = append(notes, "your MTA serves submission itself, so its open connections can go on sending: "+
			"see docs/guides/users.md#end-a-users-access")
	}
	return notes
}

// Notes name the access that a kick leaves, apart from LoginRoute.OtherAccessNotes.
func (a RemainingAccess) Notes() (notes []string) {
	if len(a.AppPasswords) > 0 {
		const format = `%s still has these app passwords: %s. "imapd user lock %[3]s" refuses them all, ` +
			`and "imapd user app-password revoke %[3]s NAME" ends one`
		notes = append(notes, fmt.Sprintf(format, a.User, quoteNames(a.AppPasswords), display.ShellWord(a.User)))
	}
	if a.Devices > 0 {
		const format = `%s still has %s with notices of new mail, which a lock at a backend does not end: see "imapd user device list %s"`
		notes = append(notes, fmt.Sprintf(format, a.User, display.Count(a.Devices, "device"), display.ShellWord(a.User)))
	}
	if len(a.OtherNames) > 0 {
		notes = append(notes, "still connected, perhaps to the same account: "+quoteNames(a.OtherNames)+". Kick these names too")
	}
	return notes
}

func quoteNames(names []string) string {
	quoted := make([]string, len(names))
	for i, name := range names {
		quoted[i] = strconv.Quote(name)
	}
	return strings.Join(quoted, ", ")
}

// ForwardingNote says so if a user's filter sends mail, which no change of the user's access stops. The
// addresses come last, because there may be many.
func ForwardingNote(user string, f filters.Forwardings) string {
	if f.IsZero() {
		return ""
	}
	const format = `until "imapd sieve stop %[2]s", the account %[1]s still %[3]s`
	return fmt.Sprintf(format, user, display.ShellWord(user), DescribeForwardings(f))
}

// DescribeForwardings returns words such as "sends a vacation reply and forwards mail to ann@example.com".
func DescribeForwardings(f filters.Forwardings) string {
	var actions []string
	if f.Vacation {
		actions = append(actions, "sends a vacation reply")
	}
	if len(f.Addresses) > 0 {
		actions = append(actions, "forwards mail to "+display.Printable(strings.Join(f.Addresses, ", ")))
	}
	return strings.Join(actions, " and ")
}
