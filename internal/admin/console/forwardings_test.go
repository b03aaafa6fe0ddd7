package console

import (
	"testing"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/filters"
)

// TestForwardingsAreVisible: both pages about a user, and each end of the user's access, name the addresses.
func TestForwardingsAreVisible(t *testing.T) {
	const thief = "thief@example.com"
	s, b := newKeepingSite(t)
	own := newBrowser(t, s).logIn(ada, adaPassword)
	own.get("/account").misses("Forwarding")
	b.get(userPath(ada)).misses("Forwarding")

	s.o.Admin.ScriptEditor = func() *filters.Editor { return &filters.Editor{Store: s.o.Admin.Store, CanSend: true} }
	const script = `require ["vacation", "variables"]; redirect "` + thief + `"; redirect "${to}"; vacation "Away.";`
	carryOut(t, s, admin.PutScript{User: ada, Name: "rules", Text: []byte(script)})
	carryOut(t, s, admin.ActivateScript{User: ada, Name: "rules"})
	shown := []string{"Forwarding", thief, filters.AnyAddress, "vacation reply"}
	own.get("/account").sees(shown...)
	b.get(userPath(ada)).sees(shown...).sees("imapd sieve activate " + ada + " --none")
	b.get("/account").misses(thief)

	own.get("/account").press("Create a password", "name", "Phone")
	own.get("/account").press("Revoke").press("Revoke").sees("your filter sends a vacation reply and forwards mail to any address, " + thief)

	const note = "stays active until"
	b.get(userPath(ada)).press("New password").press("Generate a new password").sees(note, thief)
	b.get(userPath(ada)).press("Lock").press("Lock the user").sees(note)
	b.get(userPath(ada)).press("Disable").press("Disable the user").sees(note)
	carryOut(t, s, admin.RemoveUser{User: ada})
	b.get("/users").press("Restore").press("Restore the user").sees(note, thief)
}
