package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e/upstreamtest"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/mailbox"
)

// describe returns the account, the name on the server and the server of a route, or the kind of error.
func describe(r *Route, err error) string {
	switch {
	case errors.Is(err, auth.ErrCredentials):
		return "refused"
	case errors.Is(err, auth.ErrDisabled):
		return "disabled"
	case mailbox.KindOf(err) == mailbox.Unavailable:
		return "unavailable"
	case err != nil:
		return err.Error()
	}
	security := map[imapclient.Security]string{imapclient.TLS: "tls", imapclient.StartTLS: "starttls", imapclient.Plain: "plain"}[r.Security]
	return fmt.Sprintf("%s as %s at %s %s", r.Name, r.LoginName, r.Address, security)
}

// TestRoutes: the lookup verifies passwords, and its fields rename users and name their servers.
func TestRoutes(t *testing.T) {
	p := start(t, "pop3 = ':110'\nsubmission = 'smtp.example.org:465'", passwdFile(t, `
ada:{PLAIN}secret | host=one
info:{PLAIN}secret | host=one user=ada@example.org
bob: | host=192.0.2.7 port=1143 starttls=yes destuser=robert
bob@example.net: | host=two user=%n
eve: | host=127.0.0.1 tls=none
kim: | host=one tls=none
lea: | proxy=y
lan: | host=one allow_nets=10.0.0.0/8
mute: | host=one nologin
admin:{PLAIN}master | host=one
`))
	for _, c := range [][4]string{
		{"imap", "Ada", "secret", "ada@example.org as ada@example.org at one:993 tls"},
		{"pop3", "ada", "secret", "ada@example.org as ada@example.org at one:110 starttls"},
		{"smtp", "ada", "secret", "ada@example.org as ada@example.org at smtp.example.org:465 tls"},
		{"sieve", "ada", "secret", "unavailable"},
		{"imap", "ada", "wrong", "refused"},
		{"pop3", "ada", "wrong", "refused"},
		{"imap", "ada", "", "refused"},
		{"imap", "ada*admin", "master", "refused"}, // the server may accept any password
		{"imap", "info", "secret", "ada@example.org as ada@example.org at one:993 tls"},
		{"imap", "bob", "any", "bob@example.org as robert at 192.0.2.7:1143 starttls"},
		{"pop3", "bob", "any", "bob@example.org as robert at 192.0.2.7:110 starttls"},
		{"imap", "bob@example.net", "any", "bob@example.net as bob at two:993 tls"},
		{"imap", "eve", "any", "eve@example.org as eve@example.org at 127.0.0.1:143 plain"},
		{"imap", "eve@example.org*root", "any", "eve@example.org*root as eve@example.org*root at 127.0.0.1:143 plain"},
		{"imap", "kim", "any", "unavailable"}, // clear text to another machine
		{"pop3", "kim", "any", "unavailable"},
		{"imap", "lea", "any", "unavailable"},
		{"imap", "lan", "any", "refused"},
		{"imap", "mute", "any", "disabled"},
		{"imap", "nobody", "any", "refused"},
	} {
		if got := describe(p.route(c[0], c[1], c[2])); got != c[3] {
			t.Errorf("%s by %s with %q: %s, want %s", c[1], c[0], c[2], got, c[3])
		}
	}
}

// TestSpellingOfVerifiedUser: after the source has verified the password, the client's capitals do not choose
// the account. They still do if the server verifies it.
func TestSpellingOfVerifiedUser(t *testing.T) {
	p := start(t, "", passwdFile(t, `
ann:{PLAIN}secret | host=one
McKay:{PLAIN}secret | host=one
info:{PLAIN}secret | host=one user=Sales@example.org
bob: | host=one
`))
	for written, want := range map[string]string{
		"Ann":             "ann@example.org",
		"ANN@EXAMPLE.ORG": "ann@example.org",
		"mckay":           "McKay@example.org",
		"MCKAY":           "McKay@example.org",
		"Info":            "Sales@example.org",
		"Bob":             "Bob@example.org",
	} {
		r, err := p.route("imap", written, "secret")
		if err != nil || r.LoginName != want {
			t.Errorf("%s: %s, want the name %s", written, describe(r, err), want)
		}
	}
}

// TestOtherDomainAndLookup: with strip_domain, another domain does not get round a user's entry.
func TestOtherDomainAndLookup(t *testing.T) {
	p := start(t, "address = 'home'\nstrip_domain = true", passwdFile(t, "ada:{PLAIN}secret | proxy=y\neve: | nologin\n"))
	for user, want := range map[string]string{"eve@example.net": "disabled", "eve@example.net*root": "disabled", "ada@example.net": "refused",
		"eve@x@example.org": "disabled", "bob@example.net": "bob@example.net as bob at home:993 tls"} {
		if got := describe(p.route("imap", user, "other")); got != want {
			t.Errorf("%s: %s, want %s", user, got, want)
		}
	}
}

// TestNoRowForProtocol: a query that finds no row for a protocol forbids it, in spite of an address.
func TestNoRowForProtocol(t *testing.T) {
	p := start(t, "address = 'home'", passwdFile(t, "ada: | proxy=y\n"))
	p.o.Config().Auth.Sources[0].Query = "SELECT host FROM users WHERE name = {user} AND denied <> {protocol}"
	if got := describe(p.route("imap", "bob", "secret")); got != "refused" {
		t.Error(got)
	}
}

// TestTokensAndLookup: a token replaces an entry's password only if the backend verifies tokens.
func TestTokensAndLookup(t *testing.T) {
	for keys, want := range map[string]error{"": auth.ErrCredentials, "tokens = ['xoauth2']": nil} {
		p := start(t, keys, passwdFile(t, "ada:{PLAIN}secret | host=one\n"))
		r, err := p.Route(t.Context(), Login{Name: "ada@example.org", Mechanism: auth.XOAuth2, Token: "token"})
		if !errors.Is(err, want) || err == nil && r.Verified {
			t.Errorf("%q: %s", keys, describe(r, err))
		}
	}
}

// TestOneMailboxOneServer: all names of a mailbox get the same server of a pool, for all protocols.
func TestOneMailboxOneServer(t *testing.T) {
	const pool = "servers = ['a', 'b', 'c']\npop3 = ':995'\n"
	var aliases strings.Builder
	for i := range 12 {
		fmt.Fprintf(&aliases, "u%d: | proxy=y\nalias%[1]d: | user=u%[1]d@example.org\n", i)
	}
	for second, p := range map[string]*testProxy{
		"u%d@example.org*admin": start(t, pool, nil),
		"U%d*admin":             start(t, pool, nil),
		"u%d@example.net":       start(t, pool+"strip_domain = true", nil),
		"alias%d":               start(t, pool, passwdFile(t, aliases.String())),
	} {
		hosts := map[string]bool{}
		for i := range 12 {
			first, err := p.route("imap", fmt.Sprint("u", i), "secret")
			must(t, err)
			other, err := p.route("pop3", fmt.Sprintf(second, i), "secret")
			must(t, err)
			host, _, _ := net.SplitHostPort(first.Address)
			if hosts[host] = true; other.Address != host+":995" || other.PoolKey != first.Name {
				t.Errorf("%s: %s has the key %s, but %s", second, describe(other, nil), other.PoolKey, describe(first, nil))
			}
		}
		if len(hosts) < 2 {
			t.Errorf("%s: all users are on %v", second, hosts)
		}
	}
}

// TestLookupBeforeMaster: the lookup verifies the password for a pool that knows only another one. A
// login a moment ago does not skip its restrictions.
func TestLookupBeforeMaster(t *testing.T) {
	p := start(t, "tls = 'none'\nservers = ['"+upstreamtest.StarlingFor(t, "ada@example.org")+"']",
		passwdFile(t, "ada:{PLAIN}own | pass=secret allow_nets=192.0.2.1\ninfo:{PLAIN}other | pass=secret user=ada@example.org\n"))
	ada, err := p.logIn(client, "ada", "own")
	must(t, err)
	if _, err := p.logIn(client, "ada", "secret"); !errors.Is(err, auth.ErrCredentials) {
		t.Errorf("the server's password: %v", err)
	}
	if _, err := p.logIn(netip.MustParseAddr("192.0.2.2"), "ada", "own"); !errors.Is(err, auth.ErrCredentials) {
		t.Errorf("from another address: %v", err)
	}
	if info, err := p.logIn(client, "info", "other"); err != nil || info.Account != ada.Account || info.Name != ada.Name {
		t.Errorf("the alias has the account of %q: %v", info.Name, err)
	}
}

// TestNginxRoutes: the service decides for each protocol, port and address, and its refusals are passed on.
func TestNginxRoutes(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h, protocol := w.Header(), r.Header.Get("Auth-Protocol")
		switch user := r.Header.Get("Auth-User"); {
		case r.Header.Get("Auth-Port") != "993" || r.Header.Get("Auth-Login-Attempt") != "2" || user == "last@example.org":
			h.Set("Auth-Status", "No")
		case user == "pop@example.org" && protocol != "pop3":
			h.Set("Auth-Status", "Only POP3")
			h.Set("Auth-Wait", "3")
		default:
			h.Set("Auth-Status", "OK")
			h.Set("Auth-Server", protocol)
			h.Set("Auth-Port", fmt.Sprint(1000+len(protocol)))
		}
	}))
	defer srv.Close()
	p := start(t, "pop3 = ':110'\nsubmission = ':587'\nmanagesieve = ':4190'", source.NewNginx(source.NginxOptions{URL: srv.URL, Headers: http.Header{"Auth-Port": {"{port}"}}}))
	for _, c := range [][3]string{{"imap", "ada", "imap:1004"}, {"smtp", "ada", "smtp:1004"}, {"sieve", "ada", "imap:4190"}, {"pop3", "pop", "pop3:1004"}} {
		if r, err := p.route(c[0], c[1], "secret"); err != nil || r.Address != c[2] || r.Verified {
			t.Errorf("%s: %s, want %s", c[0], describe(r, err), c[2])
		}
	}
	_, err := p.route("imap", "pop", "secret")
	if refused, ok := errors.AsType[*auth.RefusedError](err); !ok || refused.Text != "Only POP3" || refused.Wait != 3*time.Second || errors.Is(err, auth.ErrLastAttempt) {
		t.Errorf("with Auth-Wait: %v", err)
	}
	if _, err := p.route("imap", "last", "secret"); !errors.Is(err, auth.ErrLastAttempt) {
		t.Errorf("without Auth-Wait: %v", err)
	}
}

// TestServicesWithoutIMAP: POP3 and LMTP need no IMAP server, use the second address, and strip the
// domain. A refusal by the POP3 server counts as a wrong password.
func TestServicesWithoutIMAP(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer ln.Close()
	_, port, _ := net.SplitHostPort(ln.Addr().String())
	p := start(t, fmt.Sprintf("address = '127.0.0.2:1 127.0.0.1:1'\ntls = 'none'\nstrip_domain = true\npop3 = ':%s'\nlmtp = ':%[1]s'", port), nil)
	reach := func(dial func(context.Context) (net.Conn, string, error)) {
		nc, _, err := dial(t.Context())
		must(t, err)
		nc.Close()
	}
	for password, want := range map[string]error{"secret": nil, "wrong": auth.ErrCredentials} {
		_, err := p.PassThrough(t.Context(), p.auth, client, auth.Credentials{User: "ada@example.net", Password: password, Protocol: auth.ProtocolPOP3}, func(_ context.Context, to *passthrough.Target) error {
			if reach(to.Dial); to.Verify == nil {
				t.Error("a server without AUTH would get a user whose password nobody has verified")
			}
			if string(to.Initial) != "\x00ada\x00secret" {
				return auth.ErrCredentials
			}
			return nil
		})
		if !errors.Is(err, want) {
			t.Errorf("%s: %v", password, err)
		}
	}
	if refusals := p.auth.Refusals(); len(refusals) != 1 {
		t.Errorf("refusals: %+v", refusals)
	}
	route, err := p.DeliveryRoute(t.Context(), "ada@example.net")
	must(t, err)
	if reach(route.Dial); route.User != "ada" {
		t.Errorf("mail for %q", route.User)
	}
}

// TestNameForXCLIENT: a submission server without AUTH learns the name that the lookup gives the user.
func TestNameForXCLIENT(t *testing.T) {
	p := start(t, "submission = ':587'", passwdFile(t, "bob:{PLAIN}secret | host=one destuser=robert*proxy pass=sesame\n"))
	to, err := p.PassThrough(t.Context(), p.auth, client, auth.Credentials{User: "bob", Password: "secret", Protocol: auth.ProtocolSMTP},
		func(context.Context, *passthrough.Target) error { return nil })
	if must(t, err); to.Name != "robert" || to.Verify != nil {
		t.Errorf("name %q, verified: %v", to.Name, to.Verify == nil)
	}
}

type withoutServer struct {
	*director.Director
	dead string
}

func (d withoutServer) Usable(_, address string) bool { return address != d.dead }

// TestServersForFeatures: all servers of a pool are asked for their features, except for dead ones.
func TestServersForFeatures(t *testing.T) {
	p := start(t, "servers = ['a', 'b', 'c']\nmanagesieve = ':4190'", nil)
	p.director = withoutServer{dead: "a:993"}
	var got []string
	for _, to := range p.Servers(passthrough.ManageSieve) {
		got = append(got, to.Address)
	}
	if !slices.Equal(got, []string{"b:4190", "c:4190"}) || len(p.Servers(passthrough.POP3)) > 0 {
		t.Error(got)
	}
}

// TestLocalPasswordsNeedTLS: the passwords of local users leave this machine only with TLS.
func TestLocalPasswordsNeedTLS(t *testing.T) {
	for address, want := range map[string][2]bool{"127.0.0.1:587": {}, "localhost:587": {}, "[::1]:587": {}, "192.0.2.1:587": {true}, "smtp.example.org:587": {true},
		"starttls://localhost:587": {true}, "127.0.0.1:465": {true, true}} {
		c := &config.Config{Proxy: config.Proxy{Submission: address}}
		to, err := New(Options{Config: func() *config.Config { return c }}).localTarget(auth.ProtocolSMTP)
		must(t, err)
		if got := [2]bool{to.TLS != nil, to.Implicit}; got != want || to.TLS != nil && to.TLS.InsecureSkipVerify {
			t.Errorf("%s: TLS and implicit TLS: %v, want %v", address, got, want)
		}
	}
}

// TestRefusals: a server's refusal becomes that of package auth, and keeps the server's own reason.
func TestRefusals(t *testing.T) {
	for _, c := range [][2]error{
		{upstream.ErrDisabled, auth.ErrDisabled}, {upstream.ErrExpired, auth.ErrExpired}, {upstream.ErrCredentials, auth.ErrCredentials}, {errors.ErrUnsupported, errors.ErrUnsupported}, {nil, nil},
	} {
		if got := authError(c[0]); got != c[1] {
			t.Errorf("%v became %v", c[0], got)
		}
	}
	answer := new(imapclient.StatusError)
	answer.Code, answer.Text = "ALERT", "app password required"
	err := authError(fmt.Errorf("%w: %w", upstream.ErrCredentials, answer))
	if refused, ok := errors.AsType[*auth.RefusedError](err); !ok || refused.Code != "ALERT" || refused.Text != answer.Text || !errors.Is(err, auth.ErrCredentials) {
		t.Error(err)
	}
}
