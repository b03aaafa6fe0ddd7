package console

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/internal/testsupport/emptystore"
)

// newKeepingSite returns a site that keeps removed users and deleted mail, and its administrator's browser.
func newKeepingSite(t *testing.T) (*site, *browser) {
	store, err := emptystore.Open(t, sqlite.Options{RemovedRetention: time.Hour, DeletedRetention: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	s := newSiteOn(t, store, nil)
	return s, newBrowser(t, s).logIn(root, rootPassword)
}

func carryOut[Out any](t *testing.T, s *site, o admin.Operation[Out]) Out {
	t.Helper()
	out, err := s.o.Admin.Do(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// otherNode returns a console on the same store.
func (s *site) otherNode(t *testing.T) *Server {
	other, err := New(s.o)
	if err != nil {
		t.Fatal(err)
	}
	return other
}

func TestRestoreTakesItsRow(t *testing.T) {
	s, b := newKeepingSite(t)
	s.deliver(t, ada, "Subject: old\n\nText.\n")
	carryOut(t, s, admin.RemoveUser{User: ada})
	b.get("/users?search=lovelace").sees("Only removed users", "Removed users", ada)
	b.get("/users?search=root").misses("Removed users")
	b.press("Add", "user", ada).sees("A removed user had this name", "1 message").press("Add the user")
	b.get("/users").press("Restore").sees("is taken by the present user", "--as NAME")
	carryOut(t, s, admin.RemoveUser{User: ada})
	b.get("/users").press("Restore").sees("with 1 message").press("Restore the user").sees(ada + " is restored.")
	newBrowser(t, s).logIn(ada, adaPassword).sees("My account")
}

func TestPageSaysWhoGetsTheMail(t *testing.T) {
	s, b := newKeepingSite(t)
	carryOut(t, s, admin.SetAliases{User: ada, Aliases: []string{"ada@other.example", "lovelace@example.org", "sales@example.org"}})
	carryOut(t, s, admin.SetAliases{User: root, Aliases: []string{"*@example.org"}})
	b.get(userPath(ada)).press("Remove alias", "alias", "sales@example.org").sees("Mail for sales@example.org then goes to " + root + ".")
	b.press("Remove the alias").sees("Mail for sales@example.org now goes to " + root + ".").misses("is now refused")
	b.press("Remove").sees("Mail for "+ada+" and lovelace@example.org then goes to "+root+".", "Mail for ada@other.example is then refused.")
	b.press("Remove the user").sees("now goes to "+root, "ada@other.example is now refused.")

	carryOut(t, s, admin.NewUser{Name: "bob@example.org", Aliases: []string{"lovelace@example.org"}})
	const taken = "Mail for lovelace@example.org still goes to bob@example.org."
	b.get("/users").press("Restore").sees(taken).press("Restore the user").sees("is restored.", taken)

	carryOut(t, s, admin.SetAliases{User: root})
	carryOut(t, s, admin.SetAliases{User: ada, Aliases: []string{"*@example.org"}})
	b.get(userPath(ada)).press("Remove").sees("Mail for " + ada + " and unknown addresses at example.org is then refused.").misses("goes to")
}

// TestSecondClick: the same form comes again, at the same time, later, or at another node.
func TestSecondClick(t *testing.T) {
	for _, c := range []struct {
		path, button, confirm, done string
		fields                      []string
	}{
		{userPath(ada), "Remove", "Remove the user", "is removed.", nil},
		{userPath(ada), "Remove alias", "Remove the alias", "The alias is removed.", nil},
		{userPath(ada), "Add alias", "Add the alias", "The alias is added.", []string{"alias", "a@example.org"}},
		{userPath(ada), "Set", "Set the quota", "The quota is now", []string{"storage", "1 GiB"}},
		{userPath(ada), "Revoke", "Revoke", "The app password is revoked.", nil},
		{userPath(ada), "New password", "Generate a new password", "The new password of", nil},
		{"/users", "Add", "Add the user", "The new password of", []string{"user", "new@example.org"}},
		{"/users", "Restore", "Restore the user", "is restored.", nil},
	} {
		s, b := newKeepingSite(t)
		carryOut(t, s, admin.AddAppPassword{User: ada, Name: "Phone"})
		carryOut(t, s, admin.NewUser{Name: "gone@example.org"})
		carryOut(t, s, admin.RemoveUser{User: "gone@example.org"})
		question := *b.get(c.path).press(c.button, c.fields...)
		var clicks sync.WaitGroup
		for range 3 {
			clicks.Go(func() {
				tab := question
				tab.press(c.confirm).has(http.StatusOK)
			})
		}
		clicks.Wait()
		later := question
		later.press(c.confirm).sees(c.done)
		if n := strings.Count(s.log.String(), `"administration"`); n != 1 {
			t.Errorf("%s: %d changes:\n%s", c.button, n, s.log)
		}
		question.server = s.otherNode(t)
		if question.press(c.confirm).sees(c.done); strings.Contains(s.log.String(), "failed") {
			t.Errorf("%s: a failure is logged:\n%s", c.button, s.log)
		}
	}
}

func TestReloadKeepsThePassword(t *testing.T) {
	s, b := newKeepingSite(t)
	question := *b.get(userPath(ada)).press("New password")
	shown := b.press("Generate a new password").find(`<code>\w+</code>`)
	address := b.at.String()
	if b.get(address).find(`<code>\w+</code>`) != shown {
		t.Error("the reloaded page has another password")
	}
	carryOut(t, s, admin.SetPassword{User: ada, Password: "her own choice"})
	b.get(address).sees("was changed meanwhile")
	for _, server := range []http.Handler{s, s.otherNode(t)} {
		again := question
		again.server = server
		again.press("Generate a new password").sees("was changed meanwhile")
	}
	newBrowser(t, s).logIn(ada, "her own choice").sees("My account")
}

// TestOwnPasswordTwice: the first click ends the login, but the browser shows the answer to the second.
func TestOwnPasswordTwice(t *testing.T) {
	s, b := newKeepingSite(t)
	second := *b.get(userPath(root)).press("New password")
	if b.press("Generate a new password").find(`<code>\w+`) != second.press("Generate a new password").find(`<code>\w+`) {
		t.Error("the second click shows another password")
	}
	page := *newBrowser(t, s).logIn(ada, adaPassword)
	for range 2 {
		tab := page
		tab.press("Change the password", "current", adaPassword, "new", "0123456789", "again", "0123456789").sees("Your password was changed")
	}
}

func TestQuestionNamesTheConnection(t *testing.T) {
	s := newSite(t, nil)
	b := newBrowser(t, s).logIn(root, rootPassword).get("/connections?user=ada")
	b.press("End", "id", "a-1").sees("End the connection of " + ada + " from 192.0.2.7 (<b>Mail</b> 1.0, session a-1)?")
	if b.press("End the connection").sees("Ended: 1 connection."); len(s.clients.list) != 2 {
		t.Errorf("left: %+v", s.clients.list)
	}
}

func TestSearchesTakeAnyInput(t *testing.T) {
	_, b := newKeepingSite(t)
	for search, want := range map[string]string{
		"user=+DA@ex+":              "2 connections",
		"user=lovelace@example.org": "More about " + ada,
		"address=+192.0.2.0/24+":    "3 connections",
		"address=192.0.2":           "neither an IP address",
		"user=zzz":                  "No connection matches",
	} {
		b.get("/connections?" + search).sees(want)
	}
	b.get("/connections?user=ad").misses("More about")
	b.get(userPath(" " + ada + " ")).sees("Quota")
	for _, text := range []string{"", "@", "a b", "a@b@c", "Ada <ada@example.org>", "\t\x00\n", "größe", `"\`, strings.Repeat("x", 5000)} {
		for _, path := range []string{"/connections?user=", "/connections?address=", "/users?search=", "/user?name=", "/mail?name=" + ada + "&search=", "/deleted?search="} {
			b.get(path + url.QueryEscape(text)).has(http.StatusOK)
		}
	}
}

func TestErrorsAreAtTheirFields(t *testing.T) {
	_, b := newKeepingSite(t)
	for _, c := range []struct {
		path, button string
		fields       []string
		wrong        string
	}{
		{"/users", "Add", []string{"user", "a b", "aliases", "b@example.org"}, "user"},
		{"/users", "Add", []string{"user", ada, "aliases", "b@example.org"}, "user"},
		{"/users", "Add", []string{"user", "bob@example.org", "aliases", "b@example.org, " + ada}, "aliases"},
		{"/users", "Add", []string{"user", "bob@example.org", "aliases", "a@b@c"}, "aliases"},
		{"/users", "Add", []string{"user", "sales-*@example.org"}, "user"},
		{"/users", "Add", []string{"user", "bob@example.org", "aliases", "b*@example.org"}, "aliases"},
		{userPath(ada), "Add alias", []string{"alias", root}, "alias"},
		{userPath(ada), "Add alias", []string{"alias", "a*@example.org"}, "alias"},
		{userPath(ada), "Add alias", []string{"alias", "Lovelace@example.org"}, "alias"},
		{userPath(ada), "Add alias", []string{"alias", ada}, "alias"},
		{userPath(ada), "Set", []string{"storage", "much", "messages", "7"}, "storage"},
		{userPath(ada), "Set", []string{"storage", "2 GiB", "messages", "many"}, "messages"},
		{"/account", "Create a password", []string{"name", strings.Repeat("ü", 101)}, "name"},
	} {
		b.get(c.path).press(c.button, c.fields...).has(http.StatusOK).checkForms()
		b.find(`id="error"[^<]+</p><input id="` + c.wrong + `"[^>]*aria-invalid`)
		for i := 0; i < len(c.fields); i += 2 {
			b.find(fmt.Sprintf(`name="%s"[^>]*value="%s"`, c.fields[i], regexp.QuoteMeta(c.fields[i+1])))
		}
	}
	b.get("/account").press("Change the password", "current", rootPassword, "new", "0123456789", "again", "x").find(`<input id="again"[^>]*aria-invalid`)
	if strings.Contains(b.raw, rootPassword) || strings.Contains(b.raw, "0123456789") {
		t.Error("the page has a password")
	}
}

func TestAppPasswordsOfAUser(t *testing.T) {
	s, b := newKeepingSite(t)
	user := newBrowser(t, s).logIn(ada, adaPassword)
	const family = "👩\u200d👧\u00a0Tablet"
	for _, name := range []string{family, strings.Repeat("電", 100)} {
		user.get("/account").press("Create a password", "name", name, "protocol", "imap").sees("Your new app password")
	}
	user.get("/account").sees("Tablet all of IMAP, but no sending").misses("only for reading", "Only read")
	b.get(userPath(ada)).sees("Tablet all of IMAP, but no sending").press("Revoke").sees("Tablet” of " + ada + "?").press("Revoke").misses("Tablet")
	if left := carryOut(t, s, admin.ListAppPasswords{User: ada}); len(left) != 1 {
		t.Errorf("left: %+v", left)
	}
	s.logs(t, root, "user app-password revoke", ada)
}

func TestRestoreAll(t *testing.T) {
	s, _ := newKeepingSite(t)
	for i := range 450 {
		s.deliver(t, ada, fmt.Sprintf("Subject: %s\n\nText %d.\n", []string{"invoice", "letter"}[i%2], i))
	}
	if err := s.o.Mail.WorkOnMail(t.Context(), admin.MailWork{Do: admin.MailExpunge, User: ada, Keys: "ALL"}, func(admin.MailReport) {}); err != nil {
		t.Fatal(err)
	}
	b := newBrowser(t, s).logIn(ada, adaPassword).get("/deleted").sees("INBOX 450")
	b.get("/deleted?search=invoice").press("Restore all 225 found").sees("Restored: 225 messages, to INBOX.")
	b.get("/deleted").sees("INBOX 225").misses("invoice")
	second := *b
	b.press("Restore all").sees("Restored: 225 messages, to INBOX.", "There is no deleted mail")
	second.press("Restore all").sees("Restored: 225 messages")
}

func TestMissingNodes(t *testing.T) {
	s := newSite(t, func(o *Options) { o.Missing = func() []string { return []string{"n4"} } })
	b := newBrowser(t, s).logIn(root, rootPassword).sees("n3 no answer", "n4 missing")
	for _, path := range []string{"/", "/commands", "/certificates"} {
		b.get(path).sees("No answer from n3, n4, so this page lacks")
	}
	b.get("/events").sees("No answer from n4")
	for _, path := range []string{"/connections", userPath(ada)} {
		b.get(path).sees("No answer from n3, n4, so their connections")
	}
}

// proxies have a paused webhook with a dead letter each, with the same number.
type proxies struct {
	*clients
	changes []admin.EventChange
}

func (p *proxies) EventsOfNodes(context.Context, int) (nodes []admin.Events, unanswered []string, err error) {
	group := admin.EventGroup{Name: "webhook:crm", Shard: "upstream", Paused: true, Behind: 4, Lag: 130, Dead: 1}
	for _, name := range []string{"n2", "n1"} {
		nodes = append(nodes, admin.Events{
			Receivers: []admin.Receiver{{EventGroup: group, Home: name, Failures: 8}},
			Dead:      []admin.HomedEvent{{ID: "upstream:1", Group: group.Name, Home: name}},
		})
	}
	return nodes, []string{"n3"}, nil
}

func (p *proxies) ChangeEventsOn(_ context.Context, c admin.EventChange) (int, error) {
	p.changes = append(p.changes, c)
	return 1, nil
}

func TestWebhooksOfProxies(t *testing.T) {
	cluster := &proxies{clients: new(clients)}
	b := newBrowser(t, newSite(t, func(o *Options) { o.Admin.Clients = cluster })).logIn(root, rootPassword).get("/events")
	b.sees("No answer from n3", "webhook:crm n1 paused 4 2 minutes 8 1", "webhook:crm n2 paused", "#upstream:1 n1", "#upstream:1 n2").checkForms()
	b.sees("Queued, all kinds", "longer than the number of waiting deliveries")
	b.press("Resume").sees("Resume webhook:crm on node n1?").press("Resume").sees("Resumed")
	b.press("Delete").sees("Delete dead letter upstream:1 of webhook:crm on node n1?").press("Delete")
	const want = "[{resume n1 upstream { webhook:crm}} {delete n1 upstream {upstream:1 webhook:crm}}]"
	if got := fmt.Sprint(cluster.changes); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestRestoredUserIsStillDisabled(t *testing.T) {
	s, b := newKeepingSite(t)
	for _, disabled := range []bool{false, true} {
		carryOut(t, s, admin.SetDisabled{User: ada, Disabled: disabled})
		carryOut(t, s, admin.RemoveUser{User: ada})
		b.get("/users").press("Restore").press("Restore the user").sees("is restored.")
		if got := strings.Contains(b.text, "is still disabled"); got != disabled {
			t.Errorf("disabled = %v:\n%s", disabled, b.text)
		}
	}
}

func TestMarkOfSelfServicePasswords(t *testing.T) {
	const mark = "ends with the user's password"
	s, b := newKeepingSite(t)
	carryOut(t, s, admin.AddAppPassword{User: ada, Name: "Scanner"})
	b.get(userPath(ada)).sees("Scanner").misses(mark)
	newBrowser(t, s).logIn(ada, adaPassword).press("Create a password", "name", "Phone")
	b.get(userPath(ada)).sees("Phone " + mark)
}

func TestSearchOutlastsEnd(t *testing.T) {
	b := newBrowser(t, newSite(t, nil)).logIn(root, rootPassword)
	b.get("/connections?user=ad&address=192.0.2.0/24").press("End")
	b.find(`href="/connections\?address=192.0.2.0%2F24&amp;user=ad">Cancel`)
	b.press("End the connection").sees("Ended: 1 connection.", "192.0.2.7").misses("192.0.2.8", "192.0.2.9")
}
