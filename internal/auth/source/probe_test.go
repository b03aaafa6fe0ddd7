package source

import (
	"database/sql"
	"errors"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/e2e/pgtest"
	"github.com/starling-mail/starling/e2e/testhost"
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
		s.o.ProbeLocal = true
		sources = append(sources, s)
	}
	set := NewSet(Options{Sources: sources, Accounts: store, Names: testNames(t)})
	t.Cleanup(func() { set.Close() })
	return set, store
}

// TestNginxProbes: each user is probed once, until the result is forgotten or expires.
func TestNginxProbes(t *testing.T) {
	for _, c := range []struct {
		ifWrong           string
		noProbe, admitted bool
		probed            string
	}{
		{ifWrong: "Invalid login", admitted: true, probed: "ada bob ada ada"},
		{ifWrong: "OK", probed: "ada bob ada ada"},
		{ifWrong: "Temporary failure", probed: "ada bob ada ada bob ada"},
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
			s, _ := setOf(t, service)
			logIn := func(users ...string) {
				for _, user := range users {
					_, err := s.Verify(t.Context(), netip.Addr{}, user+"@example.org", "secret")
					if (err == nil) != c.admitted {
						t.Errorf("%+v: login of %s: %v", c, user, err)
					}
				}
			}
			logIn("ada", "bob", "ada")
			s.ForgetProbes("ada@example.org")
			logIn("ada", "bob")
			time.Sleep(probeLife)
			logIn("ada")
			if got := strings.Join(probed, " "); got != c.probed {
				t.Errorf("%+v: wrong passwords for %q", c, got)
			}
		})
	}
}

// TestNoPassword: the next source, which has the password "secret", decides for a local user.
func TestNoPassword(t *testing.T) {
	const ada = "ada@example.org"
	file := filepath.Join(t.TempDir(), "empty.db")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		columns, condition, password string
		noProbe                      bool
		want                         error
	}{
		{columns: "'Y' AS nopassword", password: "secret"},
		{columns: "'Y' AS nopassword", password: "wrong", want: auth.ErrCredentials},
		{columns: "'Y ' AS nopassword, NULL AS password", password: "wrong", want: auth.ErrCredentials},
		{columns: "2 AS nopassword, NULL AS password", password: "wrong", want: auth.ErrCredentials},
		{columns: "0 AS nopassword, NULL AS password", password: "wrong", want: auth.ErrCredentials},
		{columns: "'off' AS nopassword, NULL AS password", password: "wrong", want: auth.ErrCredentials},
		{columns: "'Y' AS nopassword, 'former' AS host", password: "secret"},
		{columns: "'Y' AS nopassword, 1 AS nologin", password: "secret", want: auth.ErrDisabled},
		{columns: "'Y' AS nopassword, '10.0.0.0/8' AS allow_nets", password: "secret", want: auth.ErrAddress},
		{columns: "'Y' AS nopassword, '203.0.113.0/24' AS allow_nets", password: "secret"},
		{columns: "'Y' AS nopassword", condition: " AND {password} = 'own'", password: "own"},
		{columns: "'Y' AS nopassword FROM (SELECT {password} AS given)", condition: " AND given = 'own'", password: "own"},
		{columns: "'Y' AS nopassword, given FROM (SELECT {password} AS given)", password: "wrong", want: auth.ErrCredentials},
		{columns: "'Y' AS nopassword, given FROM (SELECT {password} AS given)", password: "wrong", noProbe: true},
		{columns: "'Y' AS nopassword, CAST({password} AS text) pass", password: "wrong", noProbe: true, want: auth.ErrCredentials},
		{columns: "1 AS allowed, lower({password}) AS x", password: "wrong", want: auth.ErrCredentials},
		{columns: "{password} = 'own' AS allowed", password: "own"},
		{columns: "'{PLAIN}' || {password} AS password", password: "wrong", want: auth.ErrCredentials},
		{columns: "'{PLAIN}' || {password} AS password", password: "secret"},
		{columns: "'{PLAIN}own' AS password, {password} AS userdb_key", password: "own"},
		{columns: "'Y' AS nopassword, {password} <> 'own' AS nologin", password: "own"},
		{columns: "{password} = 'own' AS nopassword, NULL AS password", password: "own"},
		{columns: "{password} = 'own' AS nopassword", password: "own"},
		{columns: "CASE WHEN {password} <> 'own' THEN 'x' END AS password, 1 AS nopassword", password: "own"},
		{columns: "'Y' AS nopassword, 0 AS allowed", password: "secret", want: auth.ErrCredentials},
		{columns: "'Y' AS nopassword, 1 AS disabled, 0 AS disabled", password: "secret", want: auth.ErrDisabled},
		{columns: "'Y' AS nopassword, {password} AS userdb_key", password: "wrong", want: auth.ErrCredentials},
		{columns: "'Y' AS nopassword, {password} = 'own' AS allowed", password: "wrong", want: auth.ErrCredentials},
	} {
		query := "SELECT " + c.columns + " WHERE {user} <> ''" + c.condition
		lookup, err := NewSQL(SQLOptions{DSN: "sqlite:" + file, Query: query, Connections: 1, Hashes: Hashes{Hasher: testHasher(t)}})
		if err != nil {
			t.Fatal(err)
		}
		s, store := setOf(t, lookup, &fakeBackend{users: map[string]string{ada: ""}})
		s.Source("a").o.ProbeLocal = !c.noProbe
		store.users[ada] = mailbox.User{Name: ada}
		u, err := s.Verify(t.Context(), netip.MustParseAddr("203.0.113.7"), ada, c.password)
		if !errors.Is(err, c.want) {
			t.Errorf("%+v: %v", c, err)
		}
		if err != nil {
			continue
		}
		limited := strings.Contains(query, "allow_nets")
		revoked := s.Revoked(t.Context(), u.VerifiedBy, ada, netip.MustParseAddr("198.51.100.1"), func(string) bool { return true })
		if (u.From != nil) != limited || revoked != limited {
			t.Errorf("%+v: valid from %v, revoked at another address: %v", c, u.From, revoked)
		}
	}
}

// TestSQLProbes: the procedure counts failures, and skips the comparison for bob, who has no password.
func TestSQLProbes(t *testing.T) {
	testhost.NeedReal(t)
	pg, err := pgtest.Start()
	if err != nil {
		t.Fatal(err)
	}
	defer pg.Close()
	dsn := pg.URL("postgres")
	db, err := sql.Open("pgx", dsn)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	_, err = db.Exec(`CREATE TABLE people (name text, secret text, failures int);
		INSERT INTO people VALUES ('ada', 'secret', 0), ('bob', NULL, 0), ('eve', 'secret', 0);
		CREATE SEQUENCE calls;
		CREATE FUNCTION login(who text, given text) RETURNS boolean LANGUAGE plpgsql AS $$ BEGIN
			PERFORM nextval('calls');
			UPDATE people SET failures = failures + 1 WHERE name = who AND secret <> given;
			IF FOUND AND who = 'eve' THEN RAISE 'wrong password'; END IF;
			RETURN NOT FOUND;
		END $$`)
	if err != nil {
		t.Fatal(err)
	}
	s, _ := setOf(t, newSQL(t, dsn, "SELECT 'Y' AS nopassword WHERE login({local}, {password})"))
	for _, user := range []string{"ada", "bob", "eve", "ada", "bob", "eve"} {
		_, err := s.Verify(t.Context(), netip.Addr{}, user+"@example.org", "secret")
		if (err == nil) != (user != "bob") {
			t.Errorf("%s: %v", user, err)
		}
	}
	var failures, calls int
	err = db.QueryRow(`SELECT sum(failures), (SELECT last_value FROM calls) FROM people`).Scan(&failures, &calls)
	if err != nil || failures != 0 || calls != 9 {
		t.Errorf("%d failures in %d calls, want none in 6 logins and 3 probes: %v", failures, calls, err)
	}

	_, err = db.Exec(`CREATE PROCEDURE check_pin(who text, pin smallint, INOUT allowed boolean) LANGUAGE plpgsql AS $$ BEGIN
			allowed = pin = 1234;
			COMMIT;
		END $$`)
	if err != nil {
		t.Fatal(err)
	}
	s, _ = setOf(t, newSQL(t, dsn, "CALL check_pin({local}, {password}, NULL)"))
	if _, err := s.Verify(t.Context(), netip.Addr{}, "ada@example.org", "1234"); err != nil {
		t.Errorf("a procedure that takes a number and commits: %v", err)
	}
	s, _ = setOf(t, newSQL(t, dsn, "SELECT 1 / ({password} = 'secret')::int AS allowed WHERE {user} <> ''"))
	if _, err := s.Verify(t.Context(), netip.Addr{}, "ada@example.org", "secret"); err != nil {
		t.Errorf("a query that fails on wrong passwords: %v", err)
	}
}
