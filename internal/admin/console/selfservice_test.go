package console

import (
	"testing"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/mailbox"
)

// The user's own app passwords end with the password, and the page names them. An administrator's stay.
func TestNewPasswordEndsOwnAppPasswords(t *testing.T) {
	changes := map[string]func(*site, *browser) *browser{
		"by the user": func(_ *site, b *browser) *browser {
			return b.press("Change the password", "current", adaPassword, "new", "0123456789", "again", "0123456789")
		},
		"by an administrator": func(s *site, _ *browser) *browser {
			b := newBrowser(t, s).logIn(root, rootPassword).get(userPath(ada))
			return b.press("New password").sees("app passwords that the user has made").press("Generate a new password")
		},
	}
	for name, change := range changes {
		s := newSite(t, nil)
		printer := mailbox.AppPassword{Name: "Printer", SelfService: true} // the operation ignores the mark
		if _, err := s.o.Admin.Do(t.Context(), admin.AddAppPassword{User: ada, AppPassword: printer}); err != nil {
			t.Fatal(err)
		}
		b := newBrowser(t, s).logIn(ada, adaPassword).press("Create a password", "name", "Phone")
		b.get("/account").sees("Phone ends with your password").misses("Printer ends")
		change(s, b).sees("These app passwords have ended: “Phone”.")
		left, err := s.o.Admin.Do(t.Context(), admin.ListAppPasswords{User: ada})
		if err != nil || len(left) != 1 || left[0].Name != "Printer" {
			t.Errorf("%s: left are %+v, %v", name, left, err)
		}
	}
}
