package source

import (
	"database/sql"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/starling-mail/starling/e2e/pgtest"
	"github.com/starling-mail/starling/e2e/slapd"
	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/base/secret"
)

// A rotation is a Backend whose secret is "first", and whose server has alice with the password "secret".
type rotation struct {
	Backend
	atServer func(password string) // also ends the sessions of the old password
	atNode   func(password string) secret.Outcome
}

// test changes the secret at the server first, at the node first, and wrongly.
func (r rotation) test(t *testing.T) {
	expect := func(when string, outcome secret.Outcome, warns bool) {
		t.Helper()
		for range 2 {
			if _, err := r.Verify(t.Context(), Login{User: "alice@example.org", Password: "wrong"}); err == nil {
				t.Errorf("%s: a wrong password is accepted", when)
			}
			if _, err := r.Verify(t.Context(), Login{User: "alice@example.org", Password: "secret"}); err != nil {
				t.Errorf("%s: %v", when, err)
			}
		}
		err := outcome()
		if (err != nil) != warns || strings.Contains(fmt.Sprint(err), "mistyped") {
			t.Errorf("%s: the outcome is %v", when, err)
		}
	}
	r.atServer("second")
	expect("server first", r.atNode("second"), false)
	outcome := r.atNode("third")
	expect("node first", outcome, true)
	r.atServer("third")
	expect("server afterwards", outcome, false)
	expect("wrong secret", r.atNode("mistyped"), true)
	expect("taken back", r.atNode("third"), false)
}

func TestRotateHeaders(t *testing.T) {
	headers := func(token string) http.Header { return http.Header{"X-Token": {token}} }
	for _, status := range []int{http.StatusUnauthorized, http.StatusForbidden} {
		var token atomic.Value
		service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			switch {
			case r.Header.Get("X-Token") != token.Load():
				w.WriteHeader(status)
			case r.URL.Path == "/lookup":
				w.WriteHeader(http.StatusNotFound)
			case r.Header.Get("Auth-Pass") == "secret", strings.Contains(string(body), "secret"):
				w.Header().Set("Auth-Status", "OK")
				io.WriteString(w, `{"success": true}`)
			default:
				w.Header().Set("Auth-Status", "Invalid login")
				w.WriteHeader(http.StatusUnauthorized)
			}
		}))
		defer service.Close()
		atServer := func(password string) { token.Store(password) }
		for name, lookup := range map[string]string{"http": "", "http with lookups": service.URL + "/lookup"} {
			t.Run(fmt.Sprint(name, " ", status), func(t *testing.T) {
				h := NewHTTP(HTTPOptions{URL: service.URL, LookupURL: lookup, Headers: headers("first")})
				defer h.Close()
				atNode := func(password string) secret.Outcome { return h.ChangeHeaders(t.Context(), headers(password)) }
				rotation{h, atServer, atNode}.test(t)
			})
		}
		t.Run(fmt.Sprint("nginx ", status), func(t *testing.T) {
			n := NewNginx(NginxOptions{URL: service.URL, Headers: headers("first")})
			defer n.Close()
			atNode := func(password string) secret.Outcome { return n.ChangeHeaders(headers(password)) }
			rotation{n, atServer, atNode}.test(t)
		})
	}
}

func TestRotateLDAP(t *testing.T) {
	s, config := startLDAP(t)
	if err := s.AddUser("node", "node@example.org", "first"); err != nil {
		t.Fatal(err)
	}
	const dn = "uid=node," + slapd.People
	d := newLDAP(t, LDAPOptions{URLs: []string{"ldap://" + s.Addr}, TLS: config, BindDN: dn, BindPassword: "first",
		Base: slapd.Suffix, Filter: "(mail={user})"})
	atServer := func(password string) {
		if err := s.Set(dn, "userPassword", password); err != nil {
			t.Fatal(err)
		}
	}
	atNode := func(password string) secret.Outcome { return d.ChangePassword(t.Context(), password) }
	rotation{d, atServer, atNode}.test(t)
}

// testRotateSQL needs the users node and idle with the password "first". Only node may read the table.
func testRotateSQL(t *testing.T, dsn func(user, password string) string, setPassword func(string) error) {
	s := newSQL(t, dsn("node", "first"), "SELECT hash AS password FROM users WHERE email = {user}")
	atServer := func(password string) {
		if err := setPassword(password); err != nil {
			t.Fatal(err)
		}
		s.pool.current.SetMaxIdleConns(0)
	}
	atNode := func(password string) secret.Outcome { return s.ChangeDSN(t.Context(), dsn("node", password)) }
	rotation{s, atServer, atNode}.test(t)
	if outcome := s.ChangeDSN(t.Context(), dsn("idle", "first")); outcome() == nil {
		t.Error("a user without rights is taken")
	}

	busy := s.pool.acquire()
	atServer("last")
	if err := atNode("last")(); err != nil {
		t.Fatal(err)
	}
	if err := busy.PingContext(t.Context()); err != nil {
		t.Errorf("a running query has lost its connections: %v", err)
	}
	s.pool.release(busy)
	if busy.PingContext(t.Context()) == nil {
		t.Error("the connections of the old login stay open")
	}
}

func TestRotatePostgres(t *testing.T) {
	testhost.NeedReal(t)
	pg, err := pgtest.Start("fsync=off")
	if err != nil {
		t.Fatal(err)
	}
	defer pg.Close()
	db, err := sql.Open("pgx", pg.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	_, err = db.Exec(userTable + "CREATE USER node PASSWORD 'first'; CREATE USER idle PASSWORD 'first'; GRANT SELECT ON users TO node")
	if err != nil {
		t.Fatal(err)
	}
	dsn := func(user, password string) string {
		return fmt.Sprintf("postgres://%s@%s/postgres?sslmode=disable", url.UserPassword(user, password), pg.Addr())
	}
	testRotateSQL(t, dsn, func(password string) error {
		_, err := db.Exec("ALTER USER node PASSWORD '" + password + "'")
		return err
	})
}

func TestRotateMariaDB(t *testing.T) {
	s := startMariaDB(t)
	err := s.Exec(t.Context(), "USE mail; "+userTable)
	for _, host := range []string{"localhost", "'127.0.0.1'"} {
		err = errors.Join(err, s.Exec(t.Context(), fmt.Sprintf(
			"GRANT SELECT ON mail.* TO node@%s IDENTIFIED BY 'first'; GRANT INSERT ON mail.* TO idle@%[1]s IDENTIFIED BY 'first'", host)))
	}
	if err != nil {
		t.Fatal(err)
	}
	dsn := func(user, password string) string { return s.URL("mail", user, password) }
	testRotateSQL(t, dsn, func(password string) error {
		return s.Exec(t.Context(), fmt.Sprintf("ALTER USER node@localhost IDENTIFIED BY '%s', node@'127.0.0.1' IDENTIFIED BY '%[1]s'", password))
	})
}
