package proxy

import (
	"strings"
	"testing"

	"github.com/starling-mail/starling/auth"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/mailbox"
)

const migrant = "ada@example.org"

func (p *testProxy) migrate(to string) {
	p.t.Helper()
	target, err := p.StorageNamed(p.t.Context(), migrant, to)
	must(p.t, err)
	done := director.Migration{State: director.Done, From: "mail", To: to}
	_, err = p.director.(*director.Director).DecideMigration(p.t.Context(), migrant, target.Decision, done)
	must(p.t, err)
}

func TestMigratedToStore(t *testing.T) {
	p := start(t, "address = 'a'", nil)
	p.o.Names, _ = auth.NewNormalizer(auth.NameOptions{DefaultDomain: "example.org", Separators: "+"})
	p.migrate("local")
	if p.Serves(migrant) || !p.Serves("bob@example.org") {
		t.Errorf("got ada on %v and bob on %v, want only bob on a backend", p.UpstreamOf(migrant), p.UpstreamOf("bob@example.org"))
	}
	if _, err := p.route(auth.ProtocolIMAP, "ada*admin", "secret"); !isUnavailable(err) {
		t.Errorf("a master login: got %v, want no route to the source", err)
	}
	unknown := &mailbox.Error{Kind: mailbox.NonExistent}
	if err := p.RefuseElsewhere("ada+lists@example.org", mailbox.User{}, unknown); err != error(unknown) {
		t.Errorf("ada's address with a detail: got %v, want that the search goes on", err)
	}
	if err := p.RefuseElsewhere("bob+lists@example.org", mailbox.User{}, unknown); err == error(unknown) {
		t.Error("bob's address with a detail is not left to the backend")
	}
	if err := p.CheckConfigured(t.Context(), migrant); err == nil {
		t.Error("the configuration is said to lead to the store")
	}
	p.o.Config().Proxy.Local = []string{migrant}
	must(t, p.CheckConfigured(t.Context(), migrant))
}

func TestMigratedToHost(t *testing.T) {
	p := start(t, "pop3 = ':995'", passwdFile(t, "ada: | host=one nopassword=y\nbob: | host=one nopassword=y"))
	p.migrate("mail/two:1993")
	for _, c := range []struct{ protocol, user, want string }{
		{auth.ProtocolIMAP, "ada", "two:1993"},
		{auth.ProtocolIMAP, "ada*admin", "two:1993"},
		{auth.ProtocolPOP3, "ada", "two:995"},
		{auth.ProtocolIMAP, "bob", "one:993"},
	} {
		r, err := p.route(c.protocol, c.user, "secret")
		must(t, err)
		if r.Address != c.want {
			t.Errorf("%s by %s: got %s, want %s", c.user, c.protocol, r.Address, c.want)
		}
	}
	if err := p.CheckConfigured(t.Context(), migrant); err == nil {
		t.Error("the lookup is said to lead to the new host")
	}
}

func TestMigrationTargets(t *testing.T) {
	lookup := "ada: | nopassword=y"
	for _, c := range []struct{ keys, to, refusal string }{
		{"servers = ['a', 'b']", "mail/b:993", "same storage"},
		{"servers = ['a', 'b']", "mail/b:1993", "cannot give this user"},
		{"servers = ['a', 'b']", "mail/c:993", ""},
		{"servers = ['a', 'b']\nlmtp = 'mta:24'", "mail/c:993", "one LMTP server"},
		{"address = 'a'", "mail/a:993", "same storage"},
		{"address = 'a'", "mail/c", "HOST:PORT"},
		{"address = 'a'", "other", "no [[upstream]]"},
		{"address = 'a'", "local", ""},
	} {
		p := start(t, c.keys, passwdFile(t, lookup))
		source, err := p.StorageOf(t.Context(), migrant)
		must(t, err)
		target, err := p.StorageNamed(t.Context(), migrant, c.to)
		if err == nil {
			err = source.CheckTarget(target)
		}
		source.Release()
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%s, to %s: got %v, want %q", c.keys, c.to, err, c.refusal)
		}
	}
}

func TestTargetIsMissingInConfiguration(t *testing.T) {
	p := start(t, "address = 'a'", nil)
	done := director.Migration{State: director.Done, From: "mail", To: "renamed"}
	_, err := p.director.(*director.Director).DecideMigration(t.Context(), migrant, "renamed", done)
	must(t, err)
	if _, err := p.route(auth.ProtocolIMAP, migrant, "secret"); !isUnavailable(err) {
		t.Errorf("got %v, want no route to the source", err)
	}
}
