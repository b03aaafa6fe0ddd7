package console

import (
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/internal/testsupport/emptystore"
	"github.com/starling-mail/starling/mailbox"
)

// TestPages opens each page of an administrator, with data that has HTML in it.
func TestPages(t *testing.T) {
	s := newSite(t, nil)
	s.deadLetter(t)
	s.deliver(t, ada, "From: \"<i>Bob</i>\" <bob@example.com>\nSubject: <script>alert(1)</script>\nMessage-ID: <1@example.com>\n\nText.\n")
	b := newBrowser(t, s).logIn(root, rootPassword)
	for path, want := range map[string][]string{
		"/": {"Node n3 does not answer.",
			"3 connected clients", "2 users", "0.45 ms", "no stream"},
		"/users":                             {"2 users", ada, root, "administrator"},
		"/users?search=lovelace":             {"1 user", ada},
		"/users?search=nobody":               {"No name has “ nobody ” in it."},
		"/users?page=999":                    {ada},
		"/user?name=" + ada:                  {"Aliases lovelace@example.org", "2 connections", "<b>Mail</b> 1.0", "INBOX", "The user has no app passwords.", "No answer from n3"},
		"/user?name=Lovelace@Example.org":    {ada},
		"/mail?name=" + ada:                  {"2 messages of the last 3 days", "<script>alert(1)</script>", "<i>Bob</i> <bob@example.com>", "for the receiver"},
		"/mail?name=" + ada + "&search=Bob":  {"1 message.", "<i>Bob</i>"},
		`/mail?name=` + ada + `&search=x"y\`: {"No message contains this text"},
		"/connections":                       {"3 connections", ada, root, "TLS 1.3"},
		"/connections?user=" + root:          {"1 connection", root},
		"/commands":                          {"SEARCH 2.3 s " + ada, "<i>Big</i>", "FETCH 8 2 (25.0 %) ≤ 2.5 ms > 30 s"},
		"/events":                            {"webhook:crm n1 running", "messages", "<b>status 500</b>", "8 attempts"},
		"/certificates":                      {"/etc/tls.crt", "expires in 10 days", "n1, n2"},
		"/account":                           {"You have no app passwords yet.", "Change my password"},
	} {
		b.get(path).has(http.StatusOK).sees(want...)
		for _, element := range []string{"<script>alert", "<b>Mail", "<i>B", "<b>status"} {
			if strings.Contains(b.raw, element) {
				t.Errorf("%s has %s as an element", path, element)
			}
		}
		b.checkForms()
	}
	b.get("/nowhere").has(http.StatusNotFound).sees("There is no such page.")
	b.get("/user?name=nobody").has(http.StatusOK).sees("No name has")
	b.get("/mail?name=nobody").has(http.StatusNotFound)
	if !strings.Contains(s.log.String(), `"remote":"192.168.1.9","by":"root@example.org","command":"mail search SINCE `) {
		t.Errorf("the log has no line about the mail that was shown:\n%s", s.log)
	}
}

// TestSorting: the users with the most mail, or the latest login, come first.
func TestSorting(t *testing.T) {
	store, err := emptystore.Open(t, sqlite.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	s := newSiteOn(t, store, nil)
	s.deliver(t, root, "Subject: one\n\nText.\n")
	b := newBrowser(t, s).logIn(root, rootPassword)
	b.get("/users").sees("Created " + ada)
	b.get("/users?sort=storage").sees("Created " + root)
	login := mailbox.LastLogin{At: time.Now(), Protocol: "imap", Address: netip.MustParseAddr("192.0.2.1")}
	if err := store.RecordLogins(t.Context(), map[string]mailbox.LastLogin{root: login}); err != nil {
		t.Fatal(err)
	}
	b.get("/users?sort=login").sees("Created "+root, "imap from 192.0.2.1")
}

// checkForms checks that each form that changes something has the secret token, and that each field
// has a label.
func (b *browser) checkForms() {
	b.t.Helper()
	labels := map[string]bool{}
	for n := range b.page.Descendants() {
		if n.Data == "label" {
			labels[attribute(n, "for")] = true
		}
	}
	for form := range b.page.Descendants() {
		if form.Data != "form" {
			continue
		}
		token := false
		for n := range form.Descendants() {
			switch {
			case n.Data != "input" && n.Data != "select":
			case attribute(n, "name") == "token":
				token = len(attribute(n, "value")) >= 26
			case attribute(n, "type") != "hidden" && !labels[attribute(n, "id")]:
				b.t.Errorf("%s: the field %s has no label", b.at, attribute(n, "name"))
			}
		}
		if post := attribute(form, "method") == "post"; token != post {
			b.t.Errorf("%s: a form with method %q has a token: %v", b.at, attribute(form, "method"), token)
		}
	}
}

// TestHeaders: browsers must not run foreign scripts, show the pages in frames or store them.
func TestHeaders(t *testing.T) {
	b := newBrowser(t, newSite(t, nil))
	for _, path := range []string{"/login", "/static/live.js", "/nowhere"} {
		h := b.get(path).sent
		policy := h.Get("Content-Security-Policy")
		if !strings.Contains(policy, "default-src 'none'") || !strings.Contains(policy, "frame-ancestors 'none'") || strings.Contains(policy, "unsafe") {
			t.Errorf("%s: Content-Security-Policy: %s", path, policy)
		}
		for name, want := range map[string]string{"Cache-Control": "no-store", "X-Content-Type-Options": "nosniff", "X-Frame-Options": "DENY", "Referrer-Policy": "same-origin"} {
			if got := h.Get(name); got != want {
				t.Errorf("%s: %s is %q, want %q", path, name, got, want)
			}
		}
	}
	if b.get("/login"); strings.Contains(b.raw, " style=") || strings.Contains(b.raw, " onclick=") {
		t.Error("a page has inline styles or scripts, which the policy forbids")
	}
}

// TestOnlyAdministrators: other users see only their own account, and so do administrators at other
// addresses.
func TestOnlyAdministrators(t *testing.T) {
	s := newSite(t, nil)
	user := newBrowser(t, s).logIn(ada, adaPassword).has(http.StatusOK).sees("My account").misses("Certificates", "dministration")
	away := newBrowser(t, s)
	away.address = "203.0.113.5"
	away.logIn(root, rootPassword).has(http.StatusOK).sees("My account").misses("Certificates")
	proxied := newBrowser(t, s)
	proxied.header.Set("X-Forwarded-For", "203.0.113.5") // by a web server that is not in Proxies
	proxied.logIn(root, rootPassword).sees("My account", "a web server that is not in console.proxies").misses("Certificates")
	for _, path := range []string{"/users", "/user?name=" + root, "/mail?name=" + root, "/connections", "/commands", "/events", "/certificates"} {
		user.get(path).has(http.StatusForbidden).sees("This page is for administrators.").misses(root)
		away.get(path).has(http.StatusForbidden).sees("your address 203.0.113.5, which is not in console.admins_from")
		proxied.get(path).has(http.StatusForbidden)
	}
	for name, a := range actions {
		if a.admin {
			for _, b := range []*browser{user, away} {
				b.get("/account").press("Disconnect all devices", "do", name, "user", root, "sure", "yes").has(http.StatusForbidden)
			}
		}
	}
	if s.clients.list[2].User != root {
		t.Error("a connection of the administrator was ended")
	}
}
