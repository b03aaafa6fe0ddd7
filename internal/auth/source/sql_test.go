package source

import (
	"database/sql"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/e2e/mariadb"
	"github.com/starling-mail/starling/e2e/pgtest"
	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/auth"
)

func testHasher(t testing.TB) *auth.Hasher {
	t.Helper()
	h, err := auth.NewHasher(auth.HashOptions{Memory: 8, Time: 1})
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// userTable creates a table as a web application may have it. All passwords are "secret".
const userTable = `CREATE TABLE users (email text, login text, hash text, active boolean);
INSERT INTO users VALUES
	('alice@example.org', 'alice', '{SHA256}K7gNU3sdo+OL0wNhqoVWhr3g6s1xYv72ol/pe/Unols=', true),
	('bob@example.org', 'bob', '{PLAIN}secret', false),
	('carol@example.org', 'carol', NULL, true),
	('dave@example.org', 'dave', '{MD4}xxxx', true),
	('twin@example.org', 'twin1', '{PLAIN}secret', true),
	('twin@example.org', 'twin2', '{PLAIN}secret', true);`

// startMariaDB starts a server with the database mail, which the user starling can read with the
// password "p@ss/word%".
func startMariaDB(t *testing.T) *mariadb.Server {
	t.Helper()
	testhost.NeedReal(t)
	s, err := mariadb.Start(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	err = s.Exec(t.Context(), `SET GLOBAL sql_mode = 'PIPES_AS_CONCAT'; CREATE DATABASE mail; GRANT SELECT ON mail.* TO starling@'127.0.0.1' IDENTIFIED BY '`+mariaPassword+`';
		GRANT SELECT ON mail.* TO starling@localhost IDENTIFIED BY '`+mariaPassword+`'`)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

const mariaPassword = "p@ss/word%"

// TestSQL runs the same queries with SQLite, PostgreSQL and MariaDB.
func TestSQL(t *testing.T) {
	file := filepath.Join(t.TempDir(), "users & more?.db")
	db, err := sql.Open("sqlite", "file:"+strings.ReplaceAll(file, "?", "%3f"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := db.Exec(userTable); err != nil {
		t.Fatal(err)
	}
	db.Close()
	t.Run("sqlite", func(t *testing.T) { testSQL(t, "sqlite:"+file) })
	t.Run("postgres", func(t *testing.T) {
		testhost.NeedReal(t)
		pg, err := pgtest.Start()
		if err != nil {
			t.Fatal(err)
		}
		defer pg.Close()
		db, err := sql.Open("pgx", pg.URL("postgres"))
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		if _, err := db.Exec(userTable); err != nil {
			t.Fatal(err)
		}
		testSQL(t, pg.URL("postgres"))
	})
	t.Run("mariadb", func(t *testing.T) {
		s := startMariaDB(t)
		if err := s.Exec(t.Context(), "USE mail; "+userTable); err != nil {
			t.Fatal(err)
		}
		testSQL(t, s.URL("mail", "starling", mariaPassword))
	})
}

func testSQL(t *testing.T, dsn string) {
	const (
		stored  = "SELECT hash AS password, NOT active AS disabled, email AS name FROM users WHERE email = {user} OR login = {user}"
		checked = "SELECT hash = '{PLAIN}' || {password} AS allowed FROM users WHERE login = {local} AND {domain} = 'example.org'"
		found   = "SELECT true AS allowed FROM users WHERE email = {user} AND hash = '{PLAIN}' || {password}"
	)
	wantUsers(t, newSQL(t, dsn, stored), "SELECT email FROM users WHERE login IN ('alice', 'bob')", "alice@example.org", "bob@example.org")
	wantUsers(t, newSQL(t, dsn, stored), "SELECT email, login FROM users")
	for _, c := range []struct {
		query, user, password string
		name                  string
		want, lookup          error
	}{
		{stored, "alice@example.org", "secret", "alice@example.org", nil, nil},
		{stored, "alice", "secret", "alice@example.org", nil, nil},
		{stored, "alice", "wrong", "", auth.ErrCredentials, nil},
		{stored, "bob", "secret", "", auth.ErrDisabled, auth.ErrDisabled},
		{stored, "bob", "wrong", "", auth.ErrCredentials, auth.ErrDisabled},
		{stored, "carol", "secret", "", auth.ErrCredentials, nil}, // has no password
		{stored, "' OR 1=1 --", "secret", "", ErrUnknown, ErrUnknown},
		{checked, "bob@example.org", "secret", "", nil, ErrNoLookup},
		{checked, "bob@example.org", "wrong", "", auth.ErrCredentials, ErrNoLookup},
		{checked, "bob@example.com", "secret", "", ErrRefused, ErrNoLookup},
		{found, "bob@example.org", "secret", "", nil, ErrNoLookup},
		{found, "bob@example.org", "' OR ''='", "", ErrRefused, ErrNoLookup},
	} {
		s := newSQL(t, dsn, c.query)
		got, err := s.Verify(t.Context(), Login{User: c.user, Password: c.password})
		wantAnswer(t, c.user+" with "+c.password, got, err, c.name, c.want)
		_, err = s.Lookup(t.Context(), c.user)
		wantAnswer(t, "lookup of "+c.user, "", err, "", c.lookup)
	}

	// Columns that restrict logins, with the names of Dovecot.
	for columns, want := range map[string]error{
		"NULL AS allow_nets, NULL AS nologin": nil, "0 AS nologin": nil, "'10.0.0.0/8, 192.0.2.1' AS allow_nets": nil,
		"'10.0.0.0/8' AS allow_nets": auth.ErrAddress, "1 AS nologin": auth.ErrDisabled, "'Y' AS fail": auth.ErrDisabled, "2 AS disabled": auth.ErrDisabled,
	} {
		_, err := newSQL(t, dsn, "SELECT hash AS password, "+columns+" FROM users WHERE login = {user}").
			Verify(t.Context(), Login{User: "alice", Password: "secret", Remote: netip.MustParseAddr("192.0.2.1")})
		wantAnswer(t, columns, "", err, "", want)
	}

	// A fault in the query or in the table must not be reported as a wrong password.
	for _, c := range []struct{ query, user, want string }{
		{stored, "dave", "unusable"},
		{stored, "twin@example.org", "several rows"},
		{"SELECT email FROM users WHERE login = {user}", "alice", `neither the column "password"`},
		{"SELECT true AS allowed FROM users WHERE login = {user}", "alice", "would accept any password"},
		{"SELECT hash AS password, 'x' AS proxy FROM users WHERE login = {user}", "alice", "on another server"},
		{"SELECT hash AS password, 'lan' AS allow_nets FROM users WHERE login = {user}", "alice", "neither an IP address"},
		{"SELECT hash AS password, 'y' AS nopassword FROM users WHERE login = {user}", "alice", "although nopassword"},
		{"SELECT hash AS password FROM nowhere WHERE login = {user}", "alice", "nowhere"},
	} {
		_, err := newSQL(t, dsn, c.query).Verify(t.Context(), Login{User: c.user, Password: "secret"})
		if err == nil || errors.Is(err, auth.ErrCredentials) || errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %s", c.query, err, c.want)
		}
	}
}

func newSQL(t *testing.T, dsn, query string) *SQL {
	t.Helper()
	s, err := NewSQL(SQLOptions{DSN: dsn, Query: query, Connections: 2, Timeout: time.Minute, Hashes: Hashes{Hasher: testHasher(t)}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

// TestBadSQL: options that cannot work are refused at the start, and a missing file is not created.
func TestBadSQL(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing.db")
	for _, o := range []SQLOptions{
		{DSN: "sqlite:users.db", Query: "SELECT {user}"},
		{DSN: "postgres://ada:sesame@host:port/", Query: "SELECT {user}"},
		{DSN: "sqlite:" + missing, Query: "SELECT 1"},
	} {
		if _, err := NewSQL(o); err == nil || strings.Contains(err.Error(), "sesame") {
			t.Errorf("%s: %v", o.DSN, err)
		}
	}
	if _, err := newSQL(t, "sqlite:"+missing, "SELECT {user} AS password").Lookup(t.Context(), "alice"); err == nil || errors.Is(err, ErrUnknown) {
		t.Errorf("missing file: got %v, want an error other than ErrUnknown", err)
	}
	if _, err := os.Stat(missing); err == nil {
		t.Error("the missing file was created")
	}
}

// TestReplacedSQLiteFile: deployment tools replace a file by renaming another one.
func TestReplacedSQLiteFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "users.db")
	synctest.Test(t, func(t *testing.T) {
		s := newSQL(t, "sqlite:"+file, "SELECT name AS user FROM users WHERE name = {user}")
		for _, user := range []string{"alice", "bob"} {
			db, err := sql.Open("sqlite", "file:"+file+".new")
			if err != nil {
				t.Fatal(err)
			}
			_, err = db.Exec("CREATE TABLE users AS SELECT ? AS name", user)
			if err := errors.Join(err, db.Close(), os.Rename(file+".new", file)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * reopenAfter)
			if _, err := s.Lookup(t.Context(), user); err != nil {
				t.Errorf("%s: %v", user, err)
			}
		}
	})
}
