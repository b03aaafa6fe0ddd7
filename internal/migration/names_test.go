package migration

import (
	"errors"
	"fmt"
	"net"
	"net/textproto"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/mailbox"
)

// A namedUser is a row of TestKnownNameIsNotGuessed. The backend old has each of them, and the pattern "*".
type namedUser struct {
	address string
	records []string // the places that records have had, in their order
	inStore string   // "", present, removed, renamed or disabled
	place   string   // that serves the user; empty: none
}

var namedUsers = []namedUser{
	{"migrated@example.org", []string{placement.LocalName}, "present", placement.LocalName},
	{"migrated-removed@example.org", []string{placement.LocalName}, "removed", ""},
	{"migrated-renamed@example.org", []string{placement.LocalName}, "renamed", ""},
	{"migrated-disabled@example.org", []string{placement.LocalName}, "disabled", ""},

	// proxy.local has these names, and this domain.
	{"listed@example.org", nil, "present", placement.LocalName},
	{"listed-removed@example.org", nil, "removed", ""},
	{"listed-renamed@example.org", nil, "renamed", ""},
	{"listed-never@example.org", nil, "", ""},
	{"domain@local.example", nil, "present", placement.LocalName},
	{"domain-removed@local.example", nil, "removed", ""},
	{"domain-never@local.example", nil, "", ""},
	{"domain-left@local.example", []string{"new"}, "present", "new"},

	{"backend@example.org", []string{placement.LocalName, "new"}, "present", "new"},
	{"with+separator@example.org", []string{placement.LocalName, "new"}, "present", "new"},
	{"unknown-to-lookup@example.org", []string{placement.LocalName, "looked-up"}, "present", ""},
	{"backend-without-lmtp@example.org", []string{placement.LocalName, "no-lmtp"}, "present", ""},
	{"retired@local.example", []string{"retired"}, "present", ""},
}

// namesKeys returns the configuration of the node in front. All backends but old are the node new.
func (l *lab) namesKeys(local string, backends ...string) string {
	keys := fmt.Sprintf("proxy.local = [%s]\n", local)
	for _, name := range append(backends, "old") {
		site, users := l.places["new"], "nobody@"+name+".invalid"
		if name == "old" {
			site, users = l.places["old"], "*"
		}
		_, lmtpPort, _ := net.SplitHostPort(site.Addresses()["lmtp"])
		keys += fmt.Sprintf("[[upstream]]\nname = %q\ntls = 'none'\nusers = [%q]\n", name, users)
		if name == "looked-up" {
			keys += "lookup = 'hosts'\n"
		} else {
			keys += fmt.Sprintf("address = %q\n", site.Addresses()["imap"])
		}
		if name != "no-lmtp" {
			keys += fmt.Sprintf("lmtp = ':%s'\n", lmtpPort)
		}
	}
	return keys + l.front.writeLookup(map[string]string{"nobody@looked-up.invalid": "127.0.0.1:1"})
}

// newNamesLab returns a lab with namedUsers.
func newNamesLab(t *testing.T) *lab {
	const local = "'listed@example.org', 'listed-removed@example.org', 'listed-renamed@example.org', 'listed-never@example.org', " +
		"'*@local.example', 'listed-bare@example.org', 'listed-bare', 'system'"
	l := newLab(t)
	l.front.noDefaultDomain = true
	l.front.start(l.namesKeys("", "new", "looked-up", "no-lmtp", "retired"))
	for _, u := range namedUsers {
		l.places["old"].addUser(u.address)
		l.places["new"].addUser(u.address)
		if u.inStore != "" {
			l.front.addUser(u.address)
		}
		if len(u.records) == 1 && u.records[0] != placement.LocalName { // only a move to the store begins a record
			must(t, l.move(u.address, placement.LocalName, true))
		}
		for _, place := range u.records {
			must(t, l.move(u.address, place, true))
		}
	}
	l.front.start(l.namesKeys(local, "new", "looked-up", "no-lmtp"))
	for _, u := range namedUsers {
		var err error
		switch u.inStore {
		case "removed":
			_, err = l.front.Admin().Do(t.Context(), admin.RemoveUser{User: u.address})
		case "renamed":
			to := strings.Replace(u.address, "@example.org", "@local.example", 1)
			_, err = l.front.Admin().Do(t.Context(), admin.RenameUser{User: u.address, To: to})
		case "disabled":
			_, err = l.front.Admin().Do(t.Context(), admin.SetDisabled{User: u.address, Disabled: true})
		}
		must(t, err)
	}
	return l
}

// replyClass delivers a new mail, and returns the first digit of the reply.
func (l *lab) replyClass(address string) int {
	_, text := l.newMail()
	err := l.front.deliver(address, text)
	if refusal, refused := errors.AsType[*textproto.Error](err); refused {
		return refusal.Code / 100
	}
	must(l.t, err)
	return 2
}

func (s *site) countInbox(user string) int {
	store := s.mail(user)
	return int(mailboxNamed(s.t, store, mailbox.Inbox).Counts.Messages)
}

// TestKnownNameIsNotGuessed tries each form of a name with each kind of route, and each way of missing.
func TestKnownNameIsNotGuessed(t *testing.T) {
	t.Parallel()
	l := newNamesLab(t)
	for _, u := range namedUsers {
		bare, domain, _ := strings.Cut(u.address, "@")
		logins := []string{u.address, strings.ToUpper(u.address)}
		addresses := slices.Clone(logins)
		if !strings.Contains(bare, "+") {
			addresses = append(addresses, bare+"+lists@"+domain)
		}
		want := 4
		if u.place != "" {
			want = 2
		}
		for _, address := range addresses {
			if got := l.replyClass(address); got != want {
				t.Errorf("mail for %s: got the reply %dxx, want %dxx", address, got, want)
			}
		}
		if n := l.places["old"].countInbox(u.address); n > 0 {
			t.Errorf("%s: the old server has got %d messages", u.address, n)
		}
		if u.place != "" && l.places[u.place].countInbox(u.address) != len(addresses) {
			t.Errorf("%s: mail is missing at %s", u.address, u.place)
		}

		atOld := l.inject("old", u.address)
		for _, name := range logins {
			got, err := l.front.subjects(name, mailbox.Inbox)
			if slices.Contains(got, atOld) || u.place != "" && (err != nil || len(got) != len(addresses)) {
				t.Errorf("login as %s: got %q and %v", name, got, err)
			}
		}
		if domain == "example.org" { // old adds this domain
			l.wantSubjects(bare, atOld)
		}
	}

	l.front.addUser("listed-bare")
	l.front.addUser("system")
	l.places["old"].addUser("stayed@example.org")
	for address, want := range map[string]int{
		"mistyped@local.example":      5, // as no server has it
		"stayed@example.org":          2,
		"stayed+lists@example.org":    2,
		"system@local.example":        2, // the pattern names only the place
		"listed-bare@example.org":     2, // proxy.local has both forms
		"listed-bare+tag@example.org": 2,
	} {
		if got := l.replyClass(address); got != want {
			t.Errorf("mail for %s: got the reply %dxx, want %dxx", address, got, want)
		}
	}
}
