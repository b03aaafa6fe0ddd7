package proxy

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/lmtp"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
	"github.com/starling-mail/starling/mailbox"
)

// TestLocalUsers: users whom no backend has get no route, and their mail is not refused.
func TestLocalUsers(t *testing.T) {
	p := start(t, "address = 'home'\nlmtp = ':24'", nil)
	p.o.Config().Upstreams[0].Users = []string{"*@far.example"}
	const local = "ada@example.org"
	if a, _, err := p.Find(t.Context(), local); err != nil || a.Upstream != nil {
		t.Errorf("Find: %+v, %v", a, err)
	}
	if r, err := p.DeliveryRoute(t.Context(), local); r != nil || err != nil {
		t.Errorf("DeliveryRoute: %+v, %v", r, err)
	}
	if got := describe(p.route("imap", local, "secret")); got != "unavailable" {
		t.Errorf("a login during a reload: %s", got)
	}
	must(t, p.RefuseElsewhere(local, mailbox.User{Name: local}, nil))
	if err := p.RefuseElsewhere(local, mailbox.User{Name: "ada@far.example"}, nil); !errors.Is(err, lmtp.ErrElsewhere) {
		t.Errorf("an alias of a user on the upstream: %v", err)
	}

}

// TestAliasOfMovedAccount: an administrator's move of an account holds for all its names.
func TestAliasOfMovedAccount(t *testing.T) {
	p := start(t, "address = 'old'", passwdFile(t, "info: | user=ada@example.org\n"))
	c := p.o.Config()
	second := c.Upstreams[0]
	second.Name = "new"
	c.Upstreams = append(c.Upstreams, second)
	_, err := p.director.(*director.Director).Decide(t.Context(), director.Moved+"ada@example.org", "new")
	must(t, err)
	r, err := p.route("imap", "info", "secret")
	must(t, err)
	if r.Upstream.Name != "new" {
		t.Error(describe(r, err))
	}
}

// TestPoolWithoutDirector: subcommands have none, and get the account without a server.
func TestPoolWithoutDirector(t *testing.T) {
	p := start(t, "servers = ['a', 'b']", nil)
	p.director = nil
	if r, err := p.route("imap", "ada", "secret"); err != nil || r.Address != "" {
		t.Error(describe(r, err))
	}
}

func TestUnusableEntries(t *testing.T) {
	u := &start(t, "", passwdFile(t, "")).o.Config().Upstreams[0]
	for host, want := range map[string]string{"": "names no server", "one two": "are no address"} {
		_, err := service{upstream: u}.at(source.Location{Host: host})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("host %q: %v", host, err)
		}
	}
}

// A scriptedSource has entries by name, and records the names that it is asked for.
type scriptedSource struct {
	source.Backend
	entries map[string]source.Entry
	faults  map[string]error
	asked   []string
}

func (s *scriptedSource) Find(_ context.Context, l source.Login) (source.Entry, error) {
	s.asked = append(s.asked, l.User)
	if entry, ok := s.entries[l.User]; ok {
		return entry, nil
	}
	return source.Entry{}, cmp.Or(s.faults[l.User], source.ErrUnknown)
}

// TestQuestionsToLookup: which names a login makes the proxy ask for, and the result.
func TestQuestionsToLookup(t *testing.T) {
	const home = "address = 'home'\n"
	known := source.Entry{Place: auth.Place{Host: "one"}}
	withNUL := source.Entry{Place: auth.Place{Host: "one", User: "ada\x00root"}}
	twoNames := source.Entry{Place: known.Place, Names: []string{"first@example.org", "second@example.org"}}
	outage := errors.New("outage")
	for _, c := range []struct {
		keys, user, identity string
		asked, want          string
	}{
		{"", "ada", "", "ada", "ada@example.org as ada@example.org at one:993 tls"},
		{"identities = true", "root", "ada", "ada root", "ada@example.org as ada@example.org at one:993 tls"},
		{"", "ada*root", "", "ada*root ada root", "ada*root@example.org as ada*root@example.org at one:993 tls"},
		{"", "ada*whole", "", "ada*whole", "ada*whole@example.org as ada*whole@example.org at one:993 tls"},
		{"", "ada*down", "", "ada*down ada down", "unavailable"},
		{"", "ada*failing", "", "ada*failing", "unavailable"},
		{"", "ada@example.org*", "", "ada*", "refused"},
		{"strip_domain = true", "ada@example.net", "", "ada@example.net", "refused"},
		{home + "strip_domain = true", "ada@example.net*root", "", "ada@example.net*root ada@example.net ada root", ""},
		{"", "nul", "", "nul", "unavailable"},
		{"", "second", "", "second", "second@example.org as second@example.org at one:993 tls"},
	} {
		s := &scriptedSource{
			entries: map[string]source.Entry{
				"ada@example.org": known, "ada*whole@example.org": known, "nul@example.org": withNUL, "second@example.org": twoNames,
			},
			faults: map[string]error{"down@example.org": outage, "ada*failing@example.org": outage},
		}
		p := start(t, c.keys, s)
		credentials := auth.Credentials{User: c.user, Identity: c.identity, Password: "secret", Protocol: auth.ProtocolIMAP}
		if c.identity != "" {
			credentials.Identity = p.normalize(c.identity)
		}
		got := describe(p.Route(t.Context(), Login{Name: p.normalize(c.user), Credentials: credentials}))
		asked := strings.ReplaceAll(strings.Join(s.asked, " "), "@example.org", "")
		if asked != c.asked || c.want != "" && got != c.want {
			t.Errorf("%s with %q: asked for %q and got %q, want %q and %q", c.user, c.keys, asked, got, c.asked, c.want)
		}
	}
}

// TestLookupForOtherUsers: a source never hears of users, or passwords, that it is not for.
func TestLookupForOtherUsers(t *testing.T) {
	s := new(scriptedSource)
	p := start(t, "address = 'home'", s)
	p.o.Config().Auth.Sources[0].Users = []string{"*@example.net"}
	if _, err := p.route("imap", "ada", "secret"); err != nil || len(s.asked) > 0 {
		t.Errorf("asked for %q; %v", s.asked, err)
	}
}

// TestRefusalOfEarlierLogin: it is an answer, which ends the login's clients, and not an outage.
func TestRefusalOfEarlierLogin(t *testing.T) {
	p := start(t, "", passwdFile(t, "ada:{PLAIN}new | host=one\n"))
	v := lookupVerifier{proxy: p.Proxy, login: Login{Name: "ada@example.org", Credentials: auth.Credentials{Password: "old"}}}
	if accepted, err := v.Accepts(t.Context()); accepted || err != nil {
		t.Error(accepted, err)
	}
}

// TestSingleServerHasNoPlace: the store then uses the backend's own pool.
func TestSingleServerHasNoPlace(t *testing.T) {
	r, err := start(t, "address = 'home'", nil).route("imap", "ada", "secret")
	must(t, err)
	if place := r.storeLogin(Login{}).Place; place != nil {
		t.Errorf("place %+v, want none", place)
	}
}

// TestCAFiles: a missing file is a fault at the start. Later the CAs that were read stay.
func TestCAFiles(t *testing.T) {
	file, _, err := testhost.SelfSigned(t.TempDir())
	must(t, err)
	p := start(t, "address = 'home'\npop3 = ':995'\nca_file = '"+file+"'", nil)
	_, err = p.tlsConfig(Server{Address: "home:995"}, file)
	must(t, err)
	must(t, os.Remove(file))
	if list := p.Servers(passthrough.POP3); len(list) != 1 {
		t.Errorf("%d servers after the removal", len(list))
	}

	fresh := New(p.o)
	if _, err := fresh.StoreOptions(p.o.Config()); err == nil || !strings.HasPrefix(err.Error(), "upstream[0].ca_file: ") {
		t.Error(err)
	}
	if list := fresh.Servers(passthrough.POP3); len(list) != 0 {
		t.Errorf("%d servers that cannot be verified", len(list))
	}
}

type addressedConn struct {
	net.Conn
	local, remote net.Addr
}

func (c addressedConn) LocalAddr() net.Addr  { return c.local }
func (c addressedConn) RemoteAddr() net.Addr { return c.remote }

// TestOtherMachineWithOwnPort: only a connection within this machine can lead to the node itself.
func TestOtherMachineWithOwnPort(t *testing.T) {
	check := notOwn(&config.Config{Listen: []config.Listen{{Address: ":993"}}})
	local := &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 50000}
	must(t, check(addressedConn{local: local, remote: &net.TCPAddr{IP: net.IPv4(192, 0, 2, 2), Port: 993}}))
	must(t, check(addressedConn{local: new(net.UnixAddr), remote: new(net.UnixAddr)}))
	if check(addressedConn{local: local, remote: &net.TCPAddr{IP: local.IP, Port: 993}}) == nil {
		t.Error("the node connects to itself")
	}
}

// TestPasswordThatSASLCannotExpress: it is wrong, and goes to no server.
func TestPasswordThatSASLCannotExpress(t *testing.T) {
	p := start(t, "address = 'home'\npop3 = ':995'", nil)
	login := Login{Name: "ada@example.org", Password: "a\x00b", Protocol: auth.ProtocolPOP3}
	_, err := p.connectUpstream(t.Context(), login, func(context.Context, *passthrough.Target) error { return nil })
	if !errors.Is(err, auth.ErrCredentials) {
		t.Error(err)
	}
}

// TestPassthroughOfLocalUser: a submission goes to the server in [proxy], with the client's credentials.
func TestPassthroughOfLocalUser(t *testing.T) {
	p := start(t, "address = 'home'", nil)
	p.o.Config().Upstreams[0].Users = []string{"*@far.example"}
	p.o.Config().Proxy.Submission = "127.0.0.1:587"
	hasher, err := auth.NewHasher(auth.HashOptions{Memory: 8, Time: 1, Threads: 1})
	must(t, err)
	hash, err := hasher.Hash(t.Context(), "secret")
	must(t, err)
	store := memory.New(memory.Options{}).Open(memory.Node{})
	defer store.Close()
	_, err = store.AddUser(t.Context(), mailbox.User{Name: "ada@example.org", Password: hash}, nil)
	must(t, err)

	a := auth.New(auth.Options{Names: names(t), Users: store, Hasher: hasher, Upstreams: p.Proxy})
	credentials := auth.Credentials{User: "ada", Password: "secret", Protocol: auth.ProtocolSMTP}
	target, err := p.PassThrough(t.Context(), a, client, credentials, func(context.Context, *passthrough.Target) error { return nil })
	if err != nil || target == nil || target.Address != "127.0.0.1:587" || string(target.Initial) != "\x00ada\x00secret" {
		t.Errorf("%+v, %v", target, err)
	}
}
