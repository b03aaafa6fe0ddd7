package proxy

import (
	"cmp"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/frontend/gate"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/mailbox"
)

const migrant = "ada@example.org"

func (p *testProxy) migrate(to string) {
	p.t.Helper()
	target, err := p.StorageNamed(p.t.Context(), migrant, to)
	must(p.t, err)
	p.place(migrant, target.Place, placement.Done)
}

// place records a migration of a user from the present place.
func (p *testProxy) place(user string, place placement.Place, state string) {
	p.t.Helper()
	source, err := p.StorageOf(p.t.Context(), user)
	must(p.t, err)
	source.Release()
	names, err := p.AccountNames(source)
	must(p.t, err)
	r := placement.Record{User: user, Place: cmp.Or(place, source.Place), Names: names, Migration: placement.Migration{State: state}}
	_, err = p.director.(*director.Director).Place(p.t.Context(), r)
	must(p.t, err)
}

// addUpstream adds the backend "new", for which no pattern matches.
func (p *testProxy) addUpstream() {
	other, err := config.Parse("", []byte("[[upstream]]\nname = 'new'\naddress = 'new'\nlmtp = ':24'\nusers = ['nobody']"))
	must(p.t, err)
	c := p.o.Config()
	c.Upstreams = append(c.Upstreams, other.Upstreams...)
}

// TestOtherNamesFollow: each name that opens the migrated account follows it, and no other name does.
func TestOtherNamesFollow(t *testing.T) {
	const hosts = "ada: | host=one user=ada nopassword=y\nada@example.net: | host=two user=ada nopassword=y\n"
	for name, c := range map[string]struct {
		keys, lookup   string
		follows, stays string
	}{
		"strip_domain":           {keys: "address = 'a'\nstrip_domain = true", follows: "ada@example.net", stays: "bob@example.net"},
		"strip_domain in a pool": {keys: "servers = ['a', 'b']\nstrip_domain = true", follows: "ada@example.net", stays: "bob"},
		"domains that count":     {keys: "address = 'a'", follows: "Ada", stays: "ada@example.net"},
		"a renaming lookup": {keys: "address = 'a'", follows: "lovelace", stays: "bob",
			lookup: "ada: | nopassword=y\nlovelace: | user=ada@example.org nopassword=y"},
		"destuser": {keys: "address = 'a'", follows: "lovelace", stays: "bob",
			lookup: "ada: | destuser=u1 nopassword=y\nlovelace: | destuser=u1 nopassword=y\nbob: | destuser=u2 nopassword=y"},
		"one name on two hosts": {keys: "address = 'a'", follows: "ada", stays: "ada@example.net", lookup: hosts},
	} {
		for _, place := range []placement.Place{"new", placement.Local} {
			t.Run(name+" to "+place.String(), func(t *testing.T) {
				var lookup source.Backend
				if c.lookup != "" {
					lookup = passwdFile(t, c.lookup)
				}
				p := start(t, c.keys+"\nlmtp = ':24'", lookup)
				p.addUpstream()
				p.place(migrant, place, placement.Done)
				owner, err := p.Owner(t.Context(), p.normalize(c.follows))
				if owner != migrant {
					t.Errorf("got the owner %q and %v, want %s", owner, err, migrant)
				}
				for _, protocol := range []string{auth.ProtocolIMAP, protocolLMTP} {
					r, err := p.route(protocol, c.follows, "secret")
					switch {
					case place == placement.Local:
						if p.Serves(p.normalize(c.follows)) && gate.InStore(err) != migrant {
							t.Errorf("%s: got %v, want the built-in store", protocol, err)
						}
					case err != nil || r.Upstream.Name != "new" || !strings.EqualFold(r.LoginName, migrant):
						t.Errorf("%s: got %+v and %v, want the account of %s at new", protocol, r, err, migrant)
					}
					r, err = p.route(protocol, c.stays, "secret")
					if err != nil || r.Upstream.Name != "mail" {
						t.Errorf("%s: got %+v and %v for %s, want the source", protocol, r, err, c.stays)
					}
				}
			})
		}
	}
}

func TestMatchesAddressOf(t *testing.T) {
	for pattern, want := range map[string]bool{
		"*": true, "a*": true, "*@Example.org": true, "ada@*": true, "ada@example.org": true, "*.org": true,
		"ada": false, "b*": false, "nobody@new.invalid": false,
	} {
		if got := matchesAddressOf(pattern, "ada"); got != want {
			t.Errorf("%s: got %t, want %t", pattern, got, want)
		}
	}
}

func TestSystemUserNeedsStripDomain(t *testing.T) {
	for keys, refused := range map[string]bool{"address = 'a'": true, "address = 'a'\nstrip_domain = true": false} {
		p := start(t, keys, nil)
		p.o.Names, _ = auth.NewNormalizer(auth.NameOptions{})
		source, err := p.StorageOf(t.Context(), "ada")
		must(t, err)
		if _, err := p.AccountNames(source); (err != nil) != refused {
			t.Errorf("%s: got %v, want a refusal: %t", keys, err, refused)
		}
		source, err = p.StorageOf(t.Context(), migrant)
		must(t, err)
		if bare := p.BareName(source); (bare == "ada") != refused {
			t.Errorf("%s: got the bare name %q", keys, bare)
		}
	}
}

// TestRecordIsNeededByOtherDomain: the configuration must lead all names to the target before a drop.
func TestRecordIsNeededByOtherDomain(t *testing.T) {
	p := start(t, "address = 'a'\nstrip_domain = true", nil)
	p.addUpstream()
	upstreams := p.o.Config().Upstreams
	p.migrate("new")
	upstreams[0].Users = []string{"*@example.net"}
	upstreams[1].Users = []string{"*@example.org"}
	if err := p.CheckConfigured(t.Context(), migrant); err == nil || !strings.Contains(err.Error(), "ada@example.net") {
		t.Errorf("got %v, want a refusal for ada@example.net", err)
	}
	upstreams[0].Users = []string{"bob@example.com"}
	must(t, p.CheckConfigured(t.Context(), migrant))
}

func TestRecordIsNeededByAlias(t *testing.T) {
	const lookup = "ada: | host=two nopassword=y\nlovelace: | host=one user=ada@example.org nopassword=y"
	p := start(t, "", passwdFile(t, lookup))
	former := placement.AccountName("mail", "one", migrant)
	r := placement.Record{User: migrant, Place: placement.OnHost("mail", "two:993"), Names: []string{former}}
	_, err := p.director.(*director.Director).Place(t.Context(), r)
	must(t, err)
	must(t, p.CheckConfigured(t.Context(), migrant))
	_, err = p.route(auth.ProtocolIMAP, "lovelace", "secret")
	must(t, err)
	if err := p.CheckConfigured(t.Context(), migrant); err == nil || !strings.Contains(err.Error(), "lovelace") {
		t.Errorf("got %v, want a refusal for the alias", err)
	}
}

func TestUnfinishedMigrationKeepsHost(t *testing.T) {
	p := start(t, "pop3 = ':995'", passwdFile(t, "ada: | host=two nopassword=y"))
	for _, host := range []string{"two", "one"} { // the lookup still has the source, and then the target
		p.place(migrant, placement.OnHost("mail", host+":993"), placement.Copying)
		r, err := p.route(auth.ProtocolPOP3, "ada", "secret")
		must(t, err)
		if r.Address != host+":995" {
			t.Errorf("got %s, want the host %s", r.Address, host)
		}
	}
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
	p.place(migrant, "renamed", placement.Done)
	if _, err := p.route(auth.ProtocolIMAP, migrant, "secret"); !isUnavailable(err) {
		t.Errorf("got %v, want no route to the source", err)
	}
}

// TestServesAll: one name that may be local suffices to make every recipient depend on the store.
func TestServesAll(t *testing.T) {
	for name, c := range map[string]struct {
		users, local []string
		migrated     bool
		want         bool
	}{
		"all users":       {users: []string{"*"}, want: true},
		"one domain":      {users: []string{"*@example.org"}},
		"a local user":    {users: []string{"*"}, local: []string{"bob@example.org"}},
		"a migrated user": {users: []string{"*"}, migrated: true},
	} {
		p := start(t, "address = 'a'", nil)
		p.o.Config().Upstreams[0].Users = c.users
		p.o.Config().Proxy.Local = c.local
		if c.migrated {
			_, err := p.director.(*director.Director).Place(t.Context(), placement.Record{User: migrant, Place: placement.Local})
			must(t, err)
		}
		if got := p.ServesAll(); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

// TestMoveToMissingUpstream: the configured backend has only the mail from before the move.
func TestMoveToMissingUpstream(t *testing.T) {
	p := start(t, "address = 'a'", nil)
	for _, c := range []struct {
		target   string
		deferred bool
	}{{"renamed", true}, {"renamed/b:993", true}, {"mail", false}, {"", false}} {
		_, err := p.director.(*director.Director).Decide(t.Context(), director.Moved+migrant, c.target)
		must(t, err)
		_, err = p.route(auth.ProtocolIMAP, migrant, "secret")
		if isUnavailable(err) != c.deferred {
			t.Errorf("moved to %q: %v", c.target, err)
		}
	}
}

func TestMoveToServerOfRenamedPool(t *testing.T) {
	p := start(t, "servers = ['a', 'b']", nil)
	for _, address := range []string{"a:993", "b:993"} {
		_, err := p.director.(*director.Director).Decide(t.Context(), director.Moved+migrant, "former/"+address)
		must(t, err)
		s, err := p.StorageOf(t.Context(), migrant)
		must(t, err)
		s.Release()
		if s.Address != address {
			t.Errorf("moved to %s, but served on %s", address, s.Address)
		}
	}
}
