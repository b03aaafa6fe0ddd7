package proxy

import (
	"context"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/admin/userlist"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/upstream"
)

var client = netip.MustParseAddr("192.0.2.1")

// A testProxy is a Proxy with one backend, a store, a director and an Authenticator.
type testProxy struct {
	*Proxy
	t    *testing.T
	auth *auth.Authenticator
}

// start returns a testProxy whose backend has these keys. Unless lookup is nil, it asks this backend.
func start(t *testing.T, keys string, lookup source.Backend) *testProxy {
	t.Helper()
	text := "[server]\ndata_dir = '" + t.TempDir() + "'\n[auth]\ndefault_domain = 'example.org'\n"
	if lookup != nil {
		text += "[[auth.source]]\nname = 'places'\nkind = 'passwd-file'\nfile = '/unused'\n"
		keys = "lookup = 'places'\n" + keys
	}
	c, err := config.Parse("", []byte(text+"[[upstream]]\nname = 'mail'\nusers = ['*']\n"+keys))
	must(t, err)
	src := source.NewSource(source.SourceOptions{Name: "places", Backend: lookup, Timeout: time.Minute, Connections: 2, Remember: time.Minute, Size: 100,
		Serves: func(string) bool { return false }})
	p := New(Options{Config: func() *config.Config { return c }, Names: names(t), Sources: source.NewSet(source.Options{Sources: []*source.Source{src}})})
	o, err := p.StoreOptions(c)
	must(t, err)
	decisions, err := director.OpenDecisions(filepath.Join(t.TempDir(), "servers.json"))
	must(t, err)
	d, err := director.New(director.Options{Decisions: decisions,
		Lease: time.Minute, Rate: 100, Pools: []director.Pool{{Name: "mail", Servers: c.Upstreams[0].ServerAddresses()}}})
	must(t, err)
	store := upstream.Open(o)
	t.Cleanup(func() { store.Close(); d.Close() })
	p.Attach(store, d)
	return &testProxy{p, t, auth.New(auth.Options{Names: names(t), Upstreams: p, Throttle: auth.ThrottleOptions{Disabled: true}})}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func names(t *testing.T) *auth.Normalizer {
	n, err := auth.NewNormalizer(auth.NameOptions{DefaultDomain: "example.org"})
	must(t, err)
	return n
}

// passwdFile returns a lookup with lines of the form "user:password | extra fields".
func passwdFile(t *testing.T, lines string) source.Backend {
	path := filepath.Join(t.TempDir(), "users")
	must(t, os.WriteFile(path, []byte(strings.ReplaceAll(lines, " | ", "::::::")), 0o600))
	scan := func(r io.Reader, visit func(auth.ListedUser)) error {
		must(t, userlist.Scan(r, userlist.Options{Source: true}, visit))
		return nil
	}
	return source.NewPasswdFile(source.PasswdFileOptions{Path: path, Names: names(t), Scan: scan})
}

// route returns the route of a login, which is held until the end of the test.
func (p *testProxy) route(protocol, user, password string) (*Route, error) {
	name, err := p.o.Names.Normalize(user)
	must(p.t, err)
	r, err := p.Route(p.t.Context(), Login{Name: name, Remote: client, User: user, Password: password, Protocol: protocol, Port: 993, Attempt: 2})
	if err == nil {
		p.t.Cleanup(r.Release)
	}
	return r, err
}

// logIn logs in by IMAP until the end of the test.
func (p *testProxy) logIn(remote netip.Addr, user, password string) (auth.Login, error) {
	return p.auth.Authenticate(context.Background(), remote, auth.Credentials{User: user, Password: password})
}
