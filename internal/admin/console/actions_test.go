package console

import (
	"context"
	"crypto/tls"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/events/push"
	"github.com/starling-mail/starling/internal/frontend/autoconfig"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/internal/testsupport/emptystore"
	"github.com/starling-mail/starling/mailbox"
)

// logs checks that the log has an audit line.
func (s *site) logs(t *testing.T, by, command, user string, more ...string) {
	t.Helper()
	want := `"remote":"192.168.1.9","by":"` + by + `","command":"` + command + `","user":"` + user + `",`
	want += strings.Join(append(more, `"message":"administration"`), ",")
	if !strings.Contains(s.log.String(), want) {
		t.Errorf("the log has no line with %s:\n%s", want, s.log)
	}
}

// TestAdministrators lets an administrator make each change to a user.
func TestAdministrators(t *testing.T) {
	s := newSite(t, nil)
	b := newBrowser(t, s).logIn(root, rootPassword).get("/user?name=" + ada)
	user := func() mailbox.User {
		u, err := s.store.User(t.Context(), ada)
		if err != nil {
			t.Fatal(err)
		}
		return u
	}

	if b.press("Disable").sees("Disable ada@example.org?", "New mail waits"); user().Disabled {
		t.Error("the user was disabled before the confirmation")
	}
	if b.press("Disable the user").sees("The user is disabled.", "Enable"); !user().Disabled {
		t.Error("the user is not disabled")
	}
	if b.press("Enable").press("Enable the user").sees("The user can log in again."); user().Disabled {
		t.Error("the user is still disabled")
	}
	s.logs(t, root, "user disable", ada)
	s.logs(t, root, "user enable", ada)

	b.press("Set", "storage", "much", "messages", "").sees(`"much" is not a size`)
	b.press("Set", "storage", "1.5 GiB", "messages", "2000").sees("Set the quota of ada@example.org to 1.50 GiB and 2,000 messages?")
	b.press("Set the quota").sees("The quota is now 1.50 GiB and 2,000 messages.", "0 B of 1.50 GiB")
	late, asked := *b, *b // other administrators
	asked.press("Set", "storage", "2 GiB", "messages", "")
	b.press("Set", "storage", "3 GiB", "messages", "").press("Set the quota")
	for _, button := range []string{"Set", "Use the default"} {
		at := late
		at.press(button).sees("Somebody has changed the quota meanwhile: now it is 3.00 GiB and any number of messages", "0 B of 3.00 GiB")
	}
	asked.press("Set the quota").sees("Somebody has changed the quota meanwhile")
	b.press("Use the default").press("Use the default quota").sees("The user has the default quota.").misses("3.00 GiB")
	s.logs(t, root, "quota set", ada)

	b.press("End").press("End the connection").sees("Ended: 1 connection.")
	b.press("End all connections").press("End all connections").sees("Ended: 1 connection.", "Nobody is connected on the nodes that have answered.")
	s.logs(t, root, "kick", ada)

	b.press("New password").press("Generate a new password").sees("The new password of ada@example.org", "Tell the user this password")
	password := regexp.MustCompile(`<code>(\w+)</code>`).FindStringSubmatch(b.raw)
	newBrowser(t, s).logIn(ada, password[1]).has(http.StatusOK).sees("My account")
	s.logs(t, root, "user passwd", ada)
	if strings.Contains(s.log.String(), password[1]) {
		t.Error("the log has the new password")
	}

	b.get("/user?name=" + ada).press("New password")
	double := *b // a double click: the browser shows only the second answer
	double.press("Generate a new password")
	if first := double.raw; !strings.Contains(first, b.press("Generate a new password").find(`<code>\w+</code>`)) {
		t.Error("the second click has made another password")
	}

	b.get("/user?name="+root).press("New password", "do", "disable").sees("You cannot do this to yourself.")
	b.get("/user?name="+ada).press("New password", "do", "disable", "user", "nobody", "sure", "yes").sees("No name has")
	b.get("/account").press("Disconnect all devices", "do", "format the disk").has(http.StatusBadRequest)
}

// TestAddAndRemoveUsers lets an administrator add, remove and restore a user, and change the aliases.
func TestAddAndRemoveUsers(t *testing.T) {
	store, err := emptystore.Open(t, sqlite.Options{RemovedRetention: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	s := newSiteOn(t, store, nil)
	b := newBrowser(t, s).logIn(root, rootPassword).get("/users")
	const bob = "bob@example.org"
	b.press("Add", "user", "bob example", "aliases", "bob", "administrator", "").sees("Users", "Add a user").misses("Add the user")
	b.press("Add", "administrator", "").sees("Users").find(`value="bob example"`) // the fields stay, to be corrected
	b.press("Add", "user", " Bob@Example.org", "aliases", "b@example.org, info@example.org", "administrator", "")
	b.sees("Add the user " + bob + " with 2 aliases? b@example.org info@example.org")
	double := *b
	double.press("Add the user").sees("The new password of " + bob)
	password := b.press("Add the user").sees("The new password of " + bob).find(`\w{16}</code>`)
	password = strings.TrimSuffix(password, "</code>")
	if strings.Contains(s.log.String(), "failed") || !strings.Contains(double.raw, password) {
		t.Errorf("the second click has added another user:\n%s", s.log)
	}
	newBrowser(t, s).logIn("info@example.org", password).sees("My account").misses("Certificates")
	s.logs(t, root, "user add", bob)
	b.get("/users").press("Add", "user", ada, "administrator", "yes").sees("The name " + ada + " is taken").misses("new password")
	b.press("Add", "user", "chief@example.org").sees("Add the administrator chief@example.org")

	b.get("/user?name="+bob).press("Remove alias").sees("Remove the alias b@example.org of "+bob).press("Remove the alias").sees("The alias is removed.", "info@").misses("b@example.org Remove")
	b.press("Add alias", "alias", "Sales@example.org").press("Add the alias").sees("The alias is added.", "info@example.org", "sales@example.org")
	b.press("Add alias", "alias", ada).sees("taken").misses(ada + " Remove")
	s.logs(t, root, "user aliases", bob)

	b.press("Remove").sees("Remove "+bob+" with all mail?").press("Remove the user").sees(bob+" is removed.", "2 users", "Removed users "+"User Removed Kept until")
	b.press("Restore").press("Restore the user").sees(bob+" is restored.", "3 users").misses("Removed users")
	b.get("/user?name="+root).press("New password", "do", "remove user", "sure", "yes").sees("You cannot do this to yourself.")
	s.logs(t, root, "user remove", bob)
}

func TestDeadLetters(t *testing.T) {
	s := newSite(t, nil)
	s.deadLetter(t)
	b := newBrowser(t, s).logIn(root, rootPassword).get("/events")
	b.press("Send again").sees("Send dead letter 1 of webhook:crm again?").press("Send again").sees("The server sends 1 event again.", "will be sent again")
	b.press("Delete all").sees("Delete all dead letters of webhook:crm?", "never").press("Delete").sees("Deleted: 1 event.", "There are no dead letters.")
	s.logs(t, root, "events dead delete", "", `"group":"webhook:crm"`)
}

func TestPasswordChange(t *testing.T) {
	s := newSite(t, nil)
	b := newBrowser(t, s).logIn(ada, adaPassword)
	other := newBrowser(t, s).logIn(ada, adaPassword)
	change := func(current, password, again string) *browser {
		t.Helper()
		return b.get("/account").press("Change the password", "current", current, "new", password, "again", again)
	}
	change("wrong", "0123456789", "0123456789").sees("Your current password was not accepted")
	change(adaPassword, "0123456789", "012345678").sees("The two new passwords are not the same.")
	change(adaPassword, "123456789", "123456789").sees("at least 10 characters")
	change(adaPassword, adaPassword, adaPassword).sees("The new password is the old one.")
	other.get("/account").sees("My account")
	change(adaPassword, "0123456789", "0123456789").sees("Your password was changed")
	b.get("/account").sees("Log in")
	other.get("/account").sees("Log in")
	b.logIn(ada, "0123456789").sees("My account")
	s.logs(t, ada, "user passwd", ada)
}

// TestPrograms: users find the settings of their mail programs, and Apple's devices get a profile.
func TestPrograms(t *testing.T) {
	newBrowser(t, newSite(t, nil)).logIn(ada, adaPassword).misses("Settings for mail programs")
	s := newSite(t, func(o *Options) {
		o.Programs = autoconfig.Settings{IMAP: autoconfig.Server{Host: "imap.example.org", Port: 143, StartTLS: true},
			Submission: autoconfig.Server{Host: "smtp.example.org", Port: 465}, LocalPart: true, Certificate: func() *tls.Certificate { return nil }}
	})
	b := newBrowser(t, s).get("/apple.mobileconfig").sees("Log in").logIn(ada, adaPassword)
	settings := []string{"imap.example.org 143 STARTTLS ada ", "smtp.example.org 465 SSL/TLS ada "}
	b.sees(settings...).press("Create a password", "name", "Phone").sees(settings...)
	if b.get("/apple.mobileconfig?email="+root).sees("imap.example.org", ada).misses(root); b.sent.Get("Content-Type") != "application/x-apple-aspen-config" {
		t.Errorf("the profile has the type %s", b.sent.Get("Content-Type"))
	}
}

func TestDevices(t *testing.T) {
	s := newSite(t, nil)
	b := newBrowser(t, s).logIn(ada, adaPassword)
	b.press("Create a password", "name", "Phone <1>", "protocol", "smtp").sees("Your new app password", "cannot look it up later")
	password := regexp.MustCompile(`<code>([a-z2-7 ]+)</code>`).FindStringSubmatch(b.raw)
	if b.get(b.at.String()).find(`<code>.+</code>`) != password[0] {
		t.Error("the reloaded page has another password")
	}
	u, err := s.o.Login(t.Context(), s.o.AdminsFrom[0].Addr(), ada, password[1])
	if err == nil || u.Name != "" {
		t.Error("an app password for sending opens IMAP")
	}
	b.get("/account").sees("Phone <1> only for sending").misses(password[1])
	b.press("Create a password", "name", "Phone <1>").sees("An app password of ada")
	double := *b // a double click: the browser shows only the second answer
	double.press("Create a password", "name", "Tablet")
	if b.press("Create a password", "name", "Tablet"); b.find(`<code>.+</code>`) != double.find(`<code>.+</code>`) {
		t.Error("the second click has made another password")
	}
	shown := b.at.String()
	b.get("/account")
	b.press("Create a password", "name", "Watch").sees("You have 2 app passwords.")
	b.press("Revoke").sees("Revoke the app password “Phone <1>”?").press("Revoke").sees("The app password is revoked.", "Tablet").misses("Phone <1>")
	b.press("Revoke").press("Revoke").misses("Tablet").get(shown).has(http.StatusNotFound).get("/account")
	s.logs(t, ada, "user app-password revoke", ada)

	// Users can end only their own connections.
	b.press("Disconnect", "id", "a-3", "user", root, "sure", "yes").sees("The connection has ended")
	b.press("Disconnect", "id", "", "sure", "yes").sees("The form names no connection.")
	b.press("Disconnect").press("Disconnect").sees("Ended: 1 connection.")
	elsewhere := newBrowser(t, s).logIn(ada, adaPassword)
	b.press("Disconnect all devices").press("Disconnect all").sees("Ended: 1 connection.", "No mail program is connected.")
	elsewhere.get("/account").sees("Log in")
	if len(s.clients.list) != 1 || s.clients.list[0].User != root {
		t.Errorf("the other connections: %+v", s.clients.list)
	}
}

// TestAddPhone: after a mistake, the form comes back with the error and the entries.
func TestAddPhone(t *testing.T) {
	store, err := emptystore.Open(t, sqlite.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	var access error
	phones := push.New(push.Options{
		Servers: []push.Server{{Kind: push.Ntfy, URL: "https://127.0.0.1"}},
		Store:   store,
		Entries: store,
		User:    store.User,
		Access:  func(context.Context, string) error { return access },
	})
	defer phones.Close()
	b := newBrowser(t, newSiteOn(t, store, func(o *Options) { o.Admin.Push = phones })).logIn(ada, adaPassword).get("/account")
	choices := []string{"server", "ntfy https://127.0.0.1", "shows", "count", "folder", "INBOX"}
	b.press("Add the phone", append(choices, "name", "Pocket")...).sees("needs a topic", "No device gets notifications yet.")
	b.find(`<input id="push-topic"[^>]*aria-invalid`)
	long := strings.Repeat("ü", push.MaxName)
	form := *b
	form.press("Add the phone", append(choices, "topic", "k3x9", "name", long+"ü")...).find(`<input id="push-name"[^>]*aria-invalid`)
	form.press("Add the phone", append(choices, "name", long)...).sees("The device is added.", long+" ntfy")
	b.press("Add the phone", append(choices, "topic", "k3x9")...).sees("The device is added.", "Pocket", "ntfy: https://127.0.0.1")
	access = &mailbox.Error{Kind: mailbox.NoPerm}
	b.get("/account").sees("Pocket", "suspended", "No notifications are sent")
}
