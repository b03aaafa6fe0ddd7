package console

import (
	"reflect"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/admin"
)

// TestFormsActOnShownAccount: between the page and the change, the name leaves the account.
func TestFormsActOnShownAccount(t *testing.T) {
	const newName = "countess@example.org"
	forms := []struct {
		button, confirm string
		fields          []string
	}{
		{"Remove", "Remove the user", nil},
		{"Disable", "Disable the user", nil},
		{"New password", "Generate a new password", nil},
		{"End all connections", "End all connections", nil},
		{"Remove alias", "Remove the alias", nil},
		{"Add alias", "Add the alias", []string{"alias", "a@example.org"}},
		{"Set", "Set the quota", []string{"storage", "1 GiB"}},
		{"Revoke", "Revoke", nil},
	}
	rename := func(s *site) { carryOut(t, s, admin.RenameUser{User: ada, To: newName}) }
	for name, c := range map[string]struct {
		change func(*site)
		want   string
	}{
		"replaced": {func(s *site) {
			carryOut(t, s, admin.RemoveUser{User: ada})
			carryOut(t, s, admin.NewUser{Name: ada, Aliases: []string{"lovelace@example.org"}})
			carryOut(t, s, admin.AddAppPassword{User: ada, Name: "Phone"})
		}, "belongs to another account"},
		"renamed": {rename, "was renamed to " + newName},
		"renamed, with the old name as an alias": {func(s *site) {
			rename(s)
			carryOut(t, s, admin.SetAliases{User: newName, Aliases: []string{ada}})
		}, "was renamed to " + newName},
	} {
		s, b := newKeepingSite(t)
		carryOut(t, s, admin.AddAppPassword{User: ada, Name: "Phone"})
		page := *b.get(userPath(ada))
		if all, bound := strings.Count(page.raw, `action="/do"`), strings.Count(page.raw, `name="account"`); all != bound+2 {
			t.Errorf("%d of %d forms name the account, want all but those of the two connections", bound, all)
		}
		var questions []browser
		for _, form := range forms {
			tab := page
			questions = append(questions, *tab.press(form.button, form.fields...))
		}

		c.change(s)
		before := carryOut(t, s, admin.ListUsers{})
		for i, form := range forms {
			questions[i].press(form.confirm).sees(c.want, "nothing was changed").find(`class="notice wrong" role="alert"`)
			tab := page
			tab.press(form.button, form.fields...).sees(c.want)
		}
		if after := carryOut(t, s, admin.ListUsers{}); !reflect.DeepEqual(before, after) || strings.Contains(s.log.String(), `"administration"`) {
			t.Errorf("%s: got the users %+v, want %+v; log:\n%s", name, after, before, s.log)
		}
	}
}

func TestFormsOfRemovedUser(t *testing.T) {
	s, b := newKeepingSite(t)
	carryOut(t, s, admin.AddAppPassword{User: ada, Name: "Phone"})
	b.get(userPath(ada)).press("Revoke")
	carryOut(t, s, admin.RemoveUser{User: ada})
	b.press("Revoke").sees("no longer exists").misses("is revoked")
}

func TestRestoreActsOnShownAccount(t *testing.T) {
	s, b := newKeepingSite(t)
	s.deleteMail(t, "invoice")
	b.get(deletedPath(ada) + "&search=invoice")
	carryOut(t, s, admin.RemoveUser{User: ada})
	carryOut(t, s, admin.NewUser{Name: ada})
	s.deleteMail(t, "invoice")
	b.press("Restore all 1 found").sees("belongs to another account")
	b.get(deletedPath(ada)).sees("INBOX 1")
}

// TestAliasHasMoved: its removal from the former user reports no success.
func TestAliasHasMoved(t *testing.T) {
	s := newSite(t, nil)
	carryOut(t, s, admin.SetAliases{User: ada, Aliases: []string{"sales@example.org"}})
	question := newBrowser(t, s).logIn(root, rootPassword).get(userPath(ada)).press("Remove alias")
	carryOut(t, s, admin.SetAliases{User: ada})
	carryOut(t, s, admin.NewUser{Name: "sam@example.org", Aliases: []string{"sales@example.org"}})
	question.press("Remove the alias").sees("now belongs to sam@example.org").misses("is removed")
}

// TestOwnFormsActOnShownAccount: another user has logged in at the same browser.
func TestOwnFormsActOnShownAccount(t *testing.T) {
	s := newSite(t, nil)
	for _, user := range []string{ada, root} {
		carryOut(t, s, admin.AddAppPassword{User: user, Name: "Phone"})
	}
	b := newBrowser(t, s).logIn(ada, adaPassword)
	page := *b.get("/account")
	if all, bound := strings.Count(page.raw, `method="post"`), strings.Count(page.raw, `name="account"`); all != bound+1 {
		t.Errorf("%d of %d forms name the account, want all but the logout", bound, all)
	}
	tab := func() *browser { return new(page) }
	revoke := tab().press("Revoke")
	disconnect := tab().press("Disconnect all devices")

	b.logIn(root, rootPassword)
	for _, answer := range []*browser{
		revoke.press("Revoke"),
		disconnect.press("Disconnect all"),
		tab().press("Revoke"),
		tab().press("Disconnect"),
		tab().press("Create a password", "name", "Tablet"),
	} {
		answer.sees("belongs to another account than "+root, "nothing was changed")
	}
	if strings.Contains(s.log.String(), `"administration"`) {
		t.Errorf("something was changed:\n%s", s.log)
	}

	b.logIn(ada, adaPassword)
	tab().press("Revoke").press("Revoke").sees("is revoked")
}

func TestRevokeActsOnShownPassword(t *testing.T) {
	s := newSite(t, nil)
	phone := admin.AddAppPassword{User: ada, Name: "Phone"}
	carryOut(t, s, phone)
	own := newBrowser(t, s).logIn(ada, adaPassword).get("/account").press("Revoke")
	helpDesk := newBrowser(t, s).logIn(root, rootPassword).get(userPath(ada)).press("Revoke")
	carryOut(t, s, admin.RevokeAppPassword{User: ada, Name: "Phone"})
	carryOut(t, s, phone)
	for _, question := range []*browser{own, helpDesk} {
		question.press("Revoke").sees("belongs to another app password")
	}
	if list := carryOut(t, s, admin.ListAppPasswords{User: ada}); len(list) != 1 {
		t.Errorf("got the app passwords %v", list)
	}
}
