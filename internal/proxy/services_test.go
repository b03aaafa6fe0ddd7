package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
)

// passThrough logs in by a passthrough protocol, with a server whose answer is result.
func (p *testProxy) passThrough(protocol, user string, result error) (*passthrough.Target, error) {
	credentials := auth.Credentials{User: user, Password: "secret", Protocol: protocol}
	return p.PassThrough(p.t.Context(), p.auth, client, credentials, func(context.Context, *passthrough.Target) error { return result })
}

func (p *testProxy) heldUsers() (n int) {
	for _, users := range p.director.(*director.Director).Held() {
		n += users
	}
	return n
}

// TestOnlySessionsKeepTheHold: neither failed logins nor submission keep a user on a server.
func TestOnlySessionsKeepTheHold(t *testing.T) {
	p := start(t, "servers = ['a']\npop3 = ':110'\nsubmission = ':587'", nil)
	p.passThrough(auth.ProtocolPOP3, "ada", auth.ErrCredentials)
	to, err := p.passThrough(auth.ProtocolSMTP, "ada", nil)
	must(t, err)
	if p.heldUsers() != 0 || to.Lost != nil {
		t.Error("the user is held")
	}
	to, err = p.passThrough(auth.ProtocolPOP3, "ada", nil)
	must(t, err)
	if p.heldUsers() != 1 || to.Held() != nil {
		t.Error("a POP3 session has no hold")
	}
	to.Done()
	if p.heldUsers() != 0 {
		t.Error("the hold outlives the session")
	}
}

// TestRefusedMasterIsNoWrongPassword: the client would ask its user for another one.
func TestRefusedMasterIsNoWrongPassword(t *testing.T) {
	p := start(t, "pop3 = ':110'", passwdFile(t, "bob:{PLAIN}secret | host=one pass=sesame\n"))
	_, err := p.passThrough(auth.ProtocolPOP3, "bob", auth.ErrCredentials)
	if errors.Is(err, auth.ErrCredentials) || !isUnavailable(err) {
		t.Error(err)
	}
}

// TestMasterOnlyAfterVerification: a service on a host of its own gets the master user, so the IMAP
// server must have accepted the client's password.
func TestMasterOnlyAfterVerification(t *testing.T) {
	server := scriptedIMAP(t, refusing("LOGIN", "NO [AUTHENTICATIONFAILED] no"))
	p := start(t, fmt.Sprintf("address = '%s'\ntls = 'none'\nsubmission = '127.0.0.1:587'\n"+
		"login = 'master'\nmaster_user = 'm'\nmaster_password = 'p'", server), nil)
	if _, err := p.passThrough(auth.ProtocolSMTP, "bob", nil); !errors.Is(err, auth.ErrCredentials) {
		t.Error(err)
	}
}

// TestServersOfLookups: a server has a say in the features from its first login until it fails.
func TestServersOfLookups(t *testing.T) {
	p := start(t, "pop3 = ':110'", passwdFile(t, "ada:{PLAIN}secret | host=one\nbob:{PLAIN}secret | host=one\n"))
	for _, user := range []string{"ada", "bob"} {
		_, err := p.passThrough(auth.ProtocolPOP3, user, nil)
		must(t, err)
	}
	list := p.Servers(passthrough.POP3)
	if len(list) != 1 || list[0].Address != "one:110" {
		t.Fatal(list)
	}
	list[0].Greeted(nil)
	if len(p.Servers(passthrough.POP3)) != 1 {
		t.Error("a server that greets is forgotten")
	}
	list[0].Greeted(io.EOF)
	if len(p.Servers(passthrough.POP3)) != 0 {
		t.Error("a dead server is asked again")
	}
}

func TestNamedServers(t *testing.T) {
	var named namedServers
	u := &start(t, "address = 'a'", nil).o.Config().Upstreams[0]
	add := func(found source.Location, poolKey string) {
		named.add(&Route{Upstream: u, PoolKey: poolKey, found: found}, auth.ProtocolPOP3)
	}
	add(source.Location{}, "")
	add(poolServer("member"), "ada")
	onlyPOP3 := poolServer("pop")
	onlyPOP3.PortForProtocol = true
	add(onlyPOP3, "")
	counts := []int{
		len(named.list(u.Name, auth.ProtocolPOP3)),
		len(named.list(u.Name, auth.ProtocolSieve)),
		len(named.list("other", auth.ProtocolPOP3)),
	}
	if !slices.Equal(counts, []int{1, 0, 0}) {
		t.Errorf("servers for POP3, for ManageSieve, and of another upstream: %v", counts)
	}
	for i := range maxNamed {
		add(poolServer(fmt.Sprint("host", i)), "")
	}
	if len(named.all) != maxNamed {
		t.Errorf("%d servers", len(named.all))
	}
}

// TestAttemptsOfOneLogin: a login tries one other server, unless the password is wrong.
func TestAttemptsOfOneLogin(t *testing.T) {
	for _, test := range []struct {
		servers string
		err     error
		want    int
	}{
		{"'a', 'b', 'c'", unavailable(io.EOF), 2},
		{"'a'", unavailable(io.EOF), 1},
		{"'a', 'b'", auth.ErrCredentials, 1},
	} {
		p := start(t, "servers = ["+test.servers+"]", nil)
		login := Login{Name: "ada@example.org", Password: "x", Protocol: auth.ProtocolIMAP}
		attempts := 0
		_, err := p.follow(t.Context(), login, func(r *Route) error {
			attempts++
			r.Release()
			return test.err
		})
		if err == nil || attempts != test.want || p.heldUsers() != 0 {
			t.Errorf("%v on %s: %d attempts, %v", test.err, test.servers, attempts, err)
		}
	}
}

// TestMovedToAnotherUpstream: an administrator's decision counts more than the patterns.
func TestMovedToAnotherUpstream(t *testing.T) {
	p := start(t, "address = 'a'", nil)
	c := p.o.Config()
	c.Upstreams = append(c.Upstreams, config.Upstream{Name: "new"})
	_, err := p.director.(*director.Director).Decide(t.Context(), director.Moved+"ada@example.org", "new")
	must(t, err)
	if ada, bob := p.UpstreamOf("ada@example.org"), p.UpstreamOf("bob@example.org"); ada.Name != "new" || bob.Name != "mail" {
		t.Errorf("ada is on %s, and bob on %s", ada.Name, bob.Name)
	}
}

// TestCacheCanBeSwitchedOff: for the store, a size of 0 would mean the default.
func TestCacheCanBeSwitchedOff(t *testing.T) {
	p := start(t, "address = 'a'\n[proxy]\ncache_size = '0'", nil)
	o, err := p.StoreOptions(p.o.Config())
	if err != nil || o.CacheSize >= 0 {
		t.Error(o.CacheSize, err)
	}
}
