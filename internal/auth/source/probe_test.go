package source

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// setOf returns a Set of sources with probes, and its store.
func setOf(t *testing.T, backends ...Backend) (*Set, *fakeAccounts) {
	store := &fakeAccounts{users: map[string]mailbox.User{}}
	var sources []*Source
	for i, backend := range backends {
		s := placeSource(backend)
		s.o.Name = string(rune('a' + i))
		s.o.ProbePasswords = true
		sources = append(sources, s)
	}
	set := NewSet(Options{Sources: sources, Accounts: store, Names: testNames(t)})
	t.Cleanup(func() { set.Close() })
	return set, store
}

// TestHTTPOutage: the error page may look like a success, and a probe may time out.
func TestHTTPOutage(t *testing.T) {
	for _, page := range []string{"Back in an hour", ""} {
		synctest.Test(t, func(t *testing.T) {
			broken := true
			var last question
			service := NewHTTP(HTTPOptions{URL: "http://127.0.0.1/"})
			service.client.Transport = roundTrip(func(r *http.Request) (*http.Response, error) {
				json.NewDecoder(r.Body).Decode(&last)
				switch {
				case broken:
					return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(page))}, nil
				case last.Password == "secret":
					return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
				}
				<-r.Context().Done()
				return nil, r.Context().Err()
			})
			s, store := setOf(t, service)
			remote := netip.MustParseAddr("203.0.113.7")

			_, err := s.Verify(t.Context(), remote, "ada@example.org", "wrong")
			if mailbox.KindOf(err) != mailbox.Unavailable || len(store.users) > 0 || s.ProbeReports()["a"].Unchecked == nil {
				t.Errorf("during the outage: %v, accounts %q, %v", err, store.names(), s.ProbeReports())
			}
			isRealClient := !strings.HasPrefix(last.Address, "192.0.2.")
			if isRealClient || last.User == "ada@example.org" || !strings.HasSuffix(last.User, "@example.org") {
				t.Errorf("the probe is %+v", last)
			}

			broken = false
			time.Sleep(10 * time.Second)
			_, err = s.Verify(t.Context(), remote, "ada@example.org", "secret")
			if err != nil || s.ProbeReports()["a"].Unchecked != nil {
				t.Errorf("after the outage: %v, %v", err, s.ProbeReports())
			}
			if stats := s.Stats()[0]; stats.OK != 1 || stats.Errors != 1 {
				t.Errorf("probes are counted: %+v", stats)
			}
		})
	}
}

// TestNginxProbes: ada and bob have accounts, and eve is new.
func TestNginxProbes(t *testing.T) {
	for _, c := range []struct {
		ifWrong           string
		noProbe, admitted bool
		probed            string
	}{
		{ifWrong: "Invalid login", admitted: true, probed: "ada eve"},
		{ifWrong: "OK", probed: "ada bob eve ada"},
		{ifWrong: "Temporary failure", probed: "ada bob eve ada"},
		{ifWrong: "OK", noProbe: true, admitted: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			var probed []string
			service := NewNginx(NginxOptions{URL: "http://127.0.0.1/", NoProbe: c.noProbe})
			service.client.Transport = roundTrip(func(r *http.Request) (*http.Response, error) {
				status := "OK"
				if r.Header.Get("Auth-Pass") != "secret" {
					status = c.ifWrong
					probed = append(probed, strings.TrimSuffix(r.Header.Get("Auth-User"), "@example.org"))
				}
				return &http.Response{Header: http.Header{"Auth-Status": {status}}, Body: http.NoBody}, nil
			})
			s, store := setOf(t, service)
			for _, name := range []string{"ada@example.org", "bob@example.org"} {
				store.users[name] = mailbox.User{Name: name}
			}
			for _, user := range []string{"ada", "bob", "eve", "ada"} {
				_, err := s.Verify(t.Context(), netip.Addr{}, user+"@example.org", "secret")
				if (err == nil) != c.admitted {
					t.Errorf("%+v: login of %s: %v", c, user, err)
				}
				time.Sleep(24 * time.Hour)
			}
			if got := strings.Join(probed, " "); got != c.probed {
				t.Errorf("%+v: wrong passwords for %q", c, got)
			}
		})
	}
}

// TestNoPasswordOfLookup: the next source, which has the password "secret", decides for a local user.
func TestNoPasswordOfLookup(t *testing.T) {
	const ada = "ada@example.org"
	file := filepath.Join(t.TempDir(), "empty.db")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		columns, condition, password string
		noLookup                     bool
		want                         error
	}{
		{columns: "'Y' AS nopassword", password: "secret"},
		{columns: "'Y' AS nopassword", password: "wrong", want: auth.ErrCredentials},
		{columns: "'Y' AS nopassword", password: "wrong", noLookup: true},
		{columns: "'Y ' AS nopassword, NULL AS password", password: "wrong", noLookup: true},
		{columns: "2 AS nopassword, NULL AS password", password: "wrong", noLookup: true},
		{columns: "0 AS nopassword, NULL AS password", password: "wrong", noLookup: true, want: auth.ErrCredentials},
		{columns: "'off' AS nopassword, NULL AS password", password: "wrong", noLookup: true, want: auth.ErrCredentials},
		{columns: "'Y' AS nopassword, 'former' AS host", password: "secret"},
		{columns: "'Y' AS nopassword, 1 AS nologin", password: "secret", want: auth.ErrDisabled},
		{columns: "'Y' AS nopassword, '10.0.0.0/8' AS allow_nets", password: "secret", want: auth.ErrAddress},
		{columns: "'Y' AS nopassword, '203.0.113.0/24' AS allow_nets", password: "secret"},
		{columns: "'Y' AS nopassword", condition: " AND {password} = 'own'", password: "own"},
		{columns: "'Y' AS nopassword FROM (SELECT {password} AS given)", condition: " AND given = 'own'", password: "own"},
		{columns: "'Y' AS nopassword, given FROM (SELECT {password} AS given)", password: "wrong"},
		{columns: "'Y' AS nopassword, {password} AS userdb_key", password: "wrong", want: auth.ErrCredentials},
		{columns: "'Y' AS nopassword, {password} = 'own' AS allowed", password: "wrong", want: auth.ErrCredentials},
	} {
		query := "SELECT " + c.columns + " WHERE {user} <> ''" + c.condition
		lookup, err := NewSQL(SQLOptions{DSN: "sqlite:" + file, Query: query, Connections: 1, Hashes: Hashes{Hasher: testHasher(t)}})
		if err != nil {
			t.Fatal(err)
		}
		s, store := setOf(t, lookup, &fakeBackend{users: map[string]string{ada: ""}})
		s.Source("a").o.IsLookup = func() bool { return !c.noLookup }
		store.users[ada] = mailbox.User{Name: ada}
		u, err := s.Verify(t.Context(), netip.MustParseAddr("203.0.113.7"), ada, c.password)
		if !errors.Is(err, c.want) {
			t.Errorf("%+v: %v", c, err)
		}
		if err != nil {
			continue
		}
		limited := strings.Contains(query, "allow_nets")
		revoked := s.Revoked(t.Context(), *u.Source, ada, netip.MustParseAddr("198.51.100.1"), func(string) bool { return true })
		if (u.From != nil) != limited || revoked != limited {
			t.Errorf("%+v: valid from %v, revoked at another address: %v", c, u.From, revoked)
		}
	}
}
