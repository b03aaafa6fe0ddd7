package source

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/e2e/slapd"
	"github.com/starling-mail/starling/internal/auth"
)

func placeSource(b Backend) *Source {
	return NewSource(SourceOptions{Name: "places", Backend: b, Timeout: time.Minute, Connections: 2, Remember: time.Minute, Size: 100,
		Serves: func(string) bool { return true }})
}

// TestPlaces finds the servers of users in a file with Dovecot's extra fields. An entry's password
// is verified.
func TestPlaces(t *testing.T) {
	path := filepath.Join(t.TempDir(), "users")
	if err := os.WriteFile(path, []byte(strings.ReplaceAll(`
alice::::::: proxy=y host=imap1.example.org nopassword=y
bob:{PLAIN}old:::::: proxy_maybe=y host=2001:db8::7 port=1143 starttls=any-cert destuser=robert
carol:{PLAIN}secret:::::: host=192.0.2.3 ssl=yes master=proxy pass=sesame
open::::::: host=192.0.2.3 pass=sesame nopassword
here:{PLAIN}secret
barred:*:::::: host=imap1
mute::::::: host=imap1 nologin
lan::::::: host=imap1 allow_nets=10.0.0.0/8
odd:{MD4}damaged:::::: host=imap1
tls::::::: host=imap1 tls=much
`, ": ", ":")), 0o600); err != nil {
		t.Fatal(err)
	}
	f := NewPasswdFile(PasswdFileOptions{Path: path, Scan: scanUsers, Names: testNames(t), Hashes: Hashes{Hasher: testHasher(t)}, Log: zerolog.Nop()})
	s := placeSource(f)
	for _, c := range []struct {
		user, password string
		want           auth.Place
		err            error
	}{
		{"alice", "x", auth.Place{Host: "imap1.example.org"}, nil},
		{"alice", "", auth.Place{Host: "imap1.example.org"}, nil},
		{"bob", "new", auth.Place{}, auth.ErrCredentials},
		{"bob", "", auth.Place{Host: "2001:db8::7", Port: "1143", TLS: "starttls", AnyCertificate: true, User: "robert"}, nil}, // a token
		{"barred", "x", auth.Place{}, auth.ErrCredentials},
		{"bob", "old", auth.Place{Host: "2001:db8::7", Port: "1143", TLS: "starttls", AnyCertificate: true, User: "robert"}, nil},
		{"carol", "secret", auth.Place{Host: "192.0.2.3", TLS: "implicit", Master: "proxy", Password: "sesame"}, nil},
		{"carol", "wrong", auth.Place{}, auth.ErrCredentials},
		{"carol", "", auth.Place{}, errNoPassword},
		{"open", "x", auth.Place{}, errEntry},
		{"here", "secret", auth.Place{}, nil},
		{"mute", "x", auth.Place{}, auth.ErrDisabled},
		{"lan", "x", auth.Place{}, auth.ErrCredentials},
		{"odd", "x", auth.Place{}, errEntry},
		{"tls", "x", auth.Place{}, errEntry},
		{"nobody", "x", auth.Place{}, ErrUnknown},
	} {
		got, err := s.Place(t.Context(), Login{User: c.user + "@example.org", Password: c.password, Remote: netip.MustParseAddr("192.0.2.1")}, false)
		got.Elsewhere = false
		if !errors.Is(err, c.err) || err == nil && got != c.want {
			t.Errorf("%s with %q: %+v, %v; want %+v, %v", c.user, c.password, got, err, c.want, c.err)
		}
	}
	// Mail needs no password, and does not depend on restrictions of the user's logins.
	for user, want := range map[string]auth.Place{"carol": {Host: "192.0.2.3", TLS: "implicit"}, "mute": {Host: "imap1"}, "lan": {Host: "imap1"}} {
		got, err := s.Place(t.Context(), Login{User: user + "@example.org", Delivery: true}, false)
		if got.Elsewhere = false; got != want || err != nil {
			t.Errorf("mail for %s: %+v, %v; want %+v", user, got, err, want)
		}
	}
	// Without a backend, these users cannot log in, and no account is created for their mail.
	for _, user := range []string{"alice", "bob"} {
		if _, err := f.Lookup(t.Context(), user+"@example.org"); !errors.Is(err, errEntry) || !strings.Contains(err.Error(), "another server") {
			t.Errorf("%s as a local user: %v", user, err)
		}
	}
}

// A movingBackend has the same answer for all users. It counts the questions.
type movingBackend struct {
	fakeBackend
	entry Entry
}

func (b *movingBackend) Find(context.Context, Login) (Entry, error) {
	b.asked.Add(1)
	return b.entry, b.err
}

// TestPlaceIsRemembered: lookups are remembered for a while, but a caller can ask for a fresh answer.
// Errors are not remembered.
func TestPlaceIsRemembered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &movingBackend{}
		s := placeSource(b)
		want := func(host string, fresh bool, asked int64) {
			t.Helper()
			b.asked.Store(0)
			p, err := s.Place(t.Context(), Login{User: "ada", Password: "secret"}, fresh)
			if p.Host != host || b.asked.Load() != asked || (err == nil) != (host != "") {
				t.Errorf("%+v, %v after %d questions, want %s after %d", p, err, b.asked.Load(), host, asked)
			}
		}
		b.err = errors.New("connection refused")
		want("", false, 1)
		b.err, b.entry.Place.Host = nil, "one"
		want("one", false, 1)
		b.entry.Place.Host = "two"
		want("one", false, 0)
		want("two", true, 1)
		want("two", false, 0)
		b.entry.Place.Host = "three"
		time.Sleep(time.Minute)
		want("three", false, 1)
	})
}

// TestPlaceInSQL reads the columns of a query for the servers of users.
func TestPlaceInSQL(t *testing.T) {
	file := filepath.Join(t.TempDir(), "users.db")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for columns, want := range map[string]auth.Place{
		"'imap1' AS host, 143 AS port, 'none' AS tls, 'no' AS destuser":                  {Host: "imap1", Port: "143", TLS: "none", User: "no"},
		"'imap1:1143' AS host, NULL AS port, NULL AS tls, NULL AS destuser":              {Host: "imap1", Port: "1143"},
		"'[::1]:1143' AS Host, 0 AS ssl, 0 AS proxy":                                     {Host: "::1", Port: "1143"},
		"'imap1' AS host, 'yes' AS ssl, 'Y' AS proxy, 'Y' AS nopassword, '' AS password": {Host: "imap1", TLS: "implicit"},
		"NULL AS host, '143' AS port":                                                    {Port: "143"},
	} {
		p, err := placeSource(newSQL(t, "sqlite:"+file, "SELECT "+columns+" WHERE {user} = 'ada'")).Place(t.Context(), Login{User: "ada"}, false)
		if p.Elsewhere = false; err != nil || p != want {
			t.Errorf("%s: %+v, %v; want %+v", columns, p, err, want)
		}
	}
}

// TestLineBreakInPlace: such a value makes its user's entry invalid, also for mail.
func TestLineBreakInPlace(t *testing.T) {
	for _, entry := range []Entry{
		{Place: auth.Place{User: "ada\n"}},
		{Place: auth.Place{Host: "imap1\r"}},
		{Place: auth.Place{Port: "143\r\n"}},
		{Names: []string{"ada\n"}},
	} {
		_, err := placeSource(&movingBackend{entry: entry}).Place(t.Context(), Login{User: "ada", Delivery: true}, false)
		if !errors.Is(err, errEntry) {
			t.Errorf("%v, %q: got %v, want an invalid entry", entry.Place, entry.Names, err)
		}
	}
}

// TestPlaceInLDAP reads attributes of an entry, found by a search or by a template.
func TestPlaceInLDAP(t *testing.T) {
	server, config := startLDAP(t)
	dn := "uid=alice," + slapd.People
	if err := errors.Join(server.Set(dn, "l", "imap1.example.org:1143"), server.Set(dn, "employeeType", "StartTLS"), server.Set(dn, "displayName", "a.smith")); err != nil {
		t.Fatal(err)
	}
	attributes := PlaceAttributes{Host: "l", TLS: "employeeType", User: "displayname"}
	search := LDAPOptions{Base: slapd.Suffix, Filter: "(mail={user})"}
	for name, o := range map[string]LDAPOptions{"search": search, "template": {UserDN: "uid={local}," + slapd.People}} {
		o.URLs, o.TLS, o.Place = []string{"ldap://" + server.Addr}, config, attributes
		s := placeSource(newLDAP(t, o))
		for range 2 {
			p, err := s.Place(t.Context(), Login{User: "alice@example.org", Password: "secret"}, true)
			if want := (auth.Place{Host: "imap1.example.org", Port: "1143", TLS: "starttls", User: "a.smith"}); err != nil || p != want {
				t.Errorf("%s: %+v, %v", name, p, err)
			}
		}
		if _, err := s.Place(t.Context(), Login{User: "bob@example.org", Password: "secret"}, true); !errors.Is(err, ErrUnknown) && !errors.Is(err, auth.ErrCredentials) {
			t.Errorf("%s, unknown user: %v", name, err)
		}
	}
	search.URLs, search.TLS, search.Place = []string{"ldap://" + server.Addr}, config, PlaceAttributes{Host: "objectClass"}
	if _, err := placeSource(newLDAP(t, search)).Place(t.Context(), Login{User: "alice@example.org"}, true); err != nil {
		t.Errorf("one value: %v", err)
	}
	search.Place.Host = "userPassword" // not readable, so there is no value
	if p, err := placeSource(newLDAP(t, search)).Place(t.Context(), Login{User: "alice@example.org"}, true); err != nil || p != (auth.Place{}) {
		t.Errorf("no value: %+v, %v", p, err)
	}
}

// TestNginx: the service gets the headers of nginx, and each of its answers is understood.
func TestNginx(t *testing.T) {
	const password = "100% é\r\nX-Evil: 1\x7f"
	var got http.Header
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		got = r.Header
		h := w.Header()
		h.Set("Auth-Server", "127.0.0.1")
		h.Set("Auth-Port", "1143")
		switch user := r.Header.Get("Auth-User"); user {
		case "ada", "a%20b":
			h.Set("Auth-Status", "OK")
		case "master":
			h.Set("Auth-Status", "OK")
			h.Set("Auth-User", "ada*proxy")
			h.Set("Auth-Pass", "sesame")
		case "down":
			h.Set("Auth-Status", "Temporary server problem, try again later")
		case "code":
			h.Set("Auth-Status", "sorry")
			h.Set("Auth-Error-Code", "451 4.3.0")
		case "none":
			w.WriteHeader(http.StatusNotFound)
		default:
			h.Set("Auth-Status", "Invalid login or password")
			h.Set("Auth-Wait", "3")
		}
	}))
	defer srv.Close()
	n := NewNginx(NginxOptions{URL: srv.URL, Headers: http.Header{"X-Auth-Key": {"key"}}, UsesTLS: func(a netip.Addr) bool { return !a.IsLoopback() }})
	defer n.Close()
	s := placeSource(n)
	remote := netip.MustParseAddr("::ffff:192.0.2.1")
	for _, c := range []struct {
		user string
		want auth.Place
		err  string
	}{
		{"ada", auth.Place{Host: "127.0.0.1", Port: "1143"}, ""},
		{"master", auth.Place{Host: "127.0.0.1", Port: "1143", User: "ada*proxy", Password: "sesame"}, ""},
		{"down", auth.Place{}, "Temporary"},
		{"code", auth.Place{}, "sorry"},
		{"none", auth.Place{}, "no Auth-Status"},
		{"eve", auth.Place{}, auth.ErrCredentials.Error()},
		{"a b", auth.Place{Host: "127.0.0.1", Port: "1143"}, ""},
	} {
		p, err := s.Place(t.Context(), Login{User: c.user, Password: password, Remote: remote}, false)
		if p != c.want || (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) || errors.Is(err, auth.ErrCredentials) != (c.user == "eve") {
			t.Errorf("%s: %+v, %v; want %+v, %s", c.user, p, err, c.want, c.err)
		}
	}
	for name, want := range map[string]string{"Auth-Method": "plain", "Auth-User": "a%20b", "Auth-Pass": "100%25%20é%0D%0AX-Evil:%201%7F", "Auth-Protocol": "imap", "Auth-Ssl": "on",
		"Auth-Login-Attempt": "1", "Client-Ip": "192.0.2.1", "X-Auth-Key": "key", "X-Evil": ""} {
		if got.Get(name) != want {
			t.Errorf("%s: %q, want %q", name, got.Get(name), want)
		}
	}
	if _, err := s.Place(t.Context(), Login{User: "ada"}, false); !errors.Is(err, errNoPassword) {
		t.Errorf("without a password: %v", err)
	}
	if _, err := s.Place(t.Context(), Login{User: "ada", Password: password, Remote: netip.MustParseAddr("127.0.0.1"), Protocol: "smtp"}, true); err != nil || got.Get("Auth-Protocol") != "smtp" || got.Get("Auth-SSL") != "" {
		t.Errorf("smtp without TLS: %v, %v", err, got)
	}
	// For local users the service only verifies the password.
	_, err := n.Verify(t.Context(), Login{User: "ada", Password: password, Remote: remote})
	wantAnswer(t, "local user", "", err, "", nil)
	_, err = n.Verify(t.Context(), Login{User: "eve", Password: password})
	wantAnswer(t, "wrong password", "", err, "", ErrRefused)
}

type roundTrip func(*http.Request) (*http.Response, error)

func (f roundTrip) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// TestNginxWait: the service may ask for a pause before the next question.
func TestNginxWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begun := time.Now()
		n := NewNginx(NginxOptions{URL: "http://localhost"})
		n.client.Transport = roundTrip(func(r *http.Request) (*http.Response, error) {
			h := http.Header{"Auth-Status": {"WAIT"}, "Auth-Wait": {"7"}}
			if r.Header.Get("Auth-Login-Attempt") == "3" {
				h.Set("Auth-Status", "OK")
			}
			return &http.Response{Header: h, Body: http.NoBody}, nil
		})
		if _, err := n.Find(t.Context(), Login{User: "ada", Password: "secret"}); err != nil || time.Since(begun) != 14*time.Second {
			t.Errorf("%v after %v", err, time.Since(begun))
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if _, err := n.Find(ctx, Login{User: "ada", Password: "secret"}); err == nil || !strings.Contains(fmt.Sprint(err), "longer pause") {
			t.Error(err)
		}
	})
}
