package console

import (
	"net/http"
	"testing"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/filters"
)

const thief = "thief@example.com"

// TestForwardingsAreVisible: both pages about a user name the addresses, and each end of the user's access warns of them.
func TestForwardingsAreVisible(t *testing.T) {
	const stop = "Stop all forwardings"
	s, b := newKeepingSite(t)
	own := newBrowser(t, s).logIn(ada, adaPassword)
	own.get("/account").misses(stop)
	b.get(userPath(ada)).misses(stop)

	const script = `require ["vacation", "variables"]; redirect "` + thief + `"; redirect "${to}"; vacation "Away.";`
	carryOut(t, s, admin.PutScript{User: ada, Name: "rules", Text: []byte(script)})
	carryOut(t, s, admin.ActivateScript{User: ada, Name: "rules"})
	shown := []string{"“ rules ” can forward", thief, filters.AnyAddress, "from a variable", "a reply of its own", stop}
	own.get("/account").sees(shown...)
	b.get(userPath(ada)).sees(shown...)
	b.get("/account").misses(thief)

	const warning = "still sends a vacation reply and forwards mail to any address, " + thief
	own.get("/account").press("Create a password", "name", "Phone")
	own.get("/account").press("Revoke").press("Revoke").sees(warning)
	const next = "another long password"
	own.get("/account").press("Change the password", "current", adaPassword, "new", next, "again", next).sees(warning, "Log in again")
	own.logIn(ada, next).sees(warning)

	b.get(userPath(ada)).misses(warning).press("New password").press("Generate a new password").sees(warning, stop)
	b.get(userPath(ada)).press("Lock").press("Lock the user").sees(warning)
	b.get(userPath(ada)).press("Disable").press("Disable the user").sees(warning)
	carryOut(t, s, admin.RemoveUser{User: ada})
	b.get("/users").press("Restore").press("Restore the user").sees(warning)
	b.press(stop).press("Stop all").sees("“rules” is deactivated").misses(thief)
}

func TestWarningNamesNoOtherUsersForwardings(t *testing.T) {
	s, _ := newKeepingSite(t)
	carryOut(t, s, admin.SetForwarding{User: root, Forwarding: filters.Forwarding{To: []string{thief}}})
	own := newBrowser(t, s).logIn(ada, adaPassword)
	forged := notice{Text: "Forged.", forwarder: root}
	own.jar.SetCookies(own.at, []*http.Cookie{{Name: cookieName(noticeCookie, client{https: true}), Value: forged.String(), Path: "/"}})
	own.get("/account").sees("Forged.").misses(thief)
}

func TestSettingsForms(t *testing.T) {
	for _, path := range []string{"/account", userPath(ada)} {
		s, b := newKeepingSite(t)
		if path == "/account" {
			b = newBrowser(t, s).logIn(ada, adaPassword)
		}
		const text = "<b>Away</b> & back"
		b.get(path).sees("No vacation reply is set.", "No forwarding is set.", "spam is not forwarded")
		b.press("Save the reply").sees("has no text")
		b.press("Save the reply", "text", text, "first", "2998-03-15", "last", "2998-03-14").sees("ends before it begins", text)
		b.press("Save the reply", "text", text, "first", "").sees("Replies are sent until 14 March 2998 (UTC", text)
		b.press("Save the forwarding", "to", "bob").sees(`"bob" is not an address`)
		b.press("Save the forwarding", "to", "a@example.com; b@example.com", "copy", "").sees("The inbox gets no copy.")
		b.press("Forward the mail").sees("forwarded to a@example.com, b@example.com, without a copy")

		s.o.Admin.ScriptEditor = func() *filters.Editor { return &filters.Editor{Store: s.o.Admin.Store} }
		b.get(path).sees("has not set sieve.smtp").misses("Save the reply", "Save the forwarding")
		b.press("End the reply").press("End the reply").sees("No vacation reply is set.")
		b.press("End the forwarding").press("End the forwarding").sees("No forwarding is set.").misses("Stop all forwardings")
	}
}

func TestProgramName(t *testing.T) {
	for want, c := range map[string]admin.Connection{
		"Thunderbird":              {Client: "Thunderbird"},
		"unknown program":          {},
		"POP3":                     {Protocol: "pop3"},
		"ManageSieve, for filters": {Protocol: "managesieve"},
	} {
		if got := programName(c); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
