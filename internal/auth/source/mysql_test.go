package source

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/auth"
)

// TestMySQLConnections tries the ways to connect, and the faults that administrators meet.
func TestMySQLConnections(t *testing.T) {
	s := startMariaDB(t)
	if err := s.Exec(t.Context(), "USE mail; "+userTable+" CREATE USER careful@'127.0.0.1' IDENTIFIED BY 'x' REQUIRE SSL; GRANT SELECT ON mail.* TO careful@'127.0.0.1'"); err != nil {
		t.Fatal(err)
	}
	plain, careful := s.URL("mail", "starling", mariaPassword), s.URL("mail", "careful", "x")
	for _, c := range []struct{ dsn, want string }{
		{plain, ""},
		{plain + "?ssl-mode=disabled", ""},
		{careful, ""}, // by PREFERRED
		{careful + "?ssl-mode=REQUIRED", ""},
		{careful + "?ssl-ca=" + s.CertFile, ""},
		{strings.Replace(plain, s.Addr, "", 1) + "?socket=" + s.Socket, ""},
		{careful + "?ssl-mode=DISABLED", "Access denied"},
		{careful + "?ssl-mode=VERIFY_IDENTITY", "certificate"},
		{s.URL("mail", "starling", "wrong"), "Access denied for user 'starling'"},
		{s.URL("nowhere", "starling", mariaPassword), "'nowhere'"},
	} {
		_, err := newSQL(t, c.dsn, "SELECT hash AS password FROM users WHERE login = {local} OR email = {user} OR login = {user}").
			Verify(t.Context(), Login{User: "alice", Password: "secret"})
		if c.want == "" && err != nil || c.want != "" && (err == nil || errors.Is(err, auth.ErrCredentials) || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: %v, want %q", c.dsn, err, c.want)
		}
	}
}

// TestNameOutsideCharset: such a user is unknown, unless the query fails for all names.
func TestNameOutsideCharset(t *testing.T) {
	s := startMariaDB(t)
	err := s.Exec(t.Context(), `USE mail;
		CREATE TABLE old (login varchar(99), alias varchar(99) COLLATE latin1_german1_ci, hash varchar(99)) CHARSET latin1;
		INSERT INTO old VALUES ('jörg', '', '{PLAIN}secret'), ('???', '', '{PLAIN}secret');`)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		condition, user string
		want            error
		faulty          bool
	}{
		{condition: "login = {user}", user: "jörg"},
		{condition: "login = {user}", user: "иван", want: ErrUnknown},
		{condition: "login = {user}", user: "ива", want: ErrUnknown}, // a row has its ASCII stand-in
		{condition: "login = {local} OR login = {domain}", user: "ann@почта.example", want: ErrUnknown},
		{condition: "login IN ({user}, {local})", user: "иван", want: ErrUnknown},
		{condition: "login IN ({user}, {local}, {domain})", user: "иван", want: ErrUnknown},
		{condition: "login = {user} OR login = alias", user: "ann", faulty: true},
		{condition: "login = {user} OR login = alias", user: "jörg", faulty: true},
		{condition: "login = {user} OR missing", user: "иван", faulty: true},
	} {
		source := newSQL(t, s.URL("mail", "starling", mariaPassword), "SELECT hash AS password FROM old WHERE "+c.condition)
		for _, password := range []string{"", "secret"} {
			_, err := source.Find(t.Context(), Login{User: c.user, Password: password})
			faulty := err != nil && !errors.Is(err, ErrUnknown)
			if faulty != c.faulty || !faulty && !errors.Is(err, c.want) {
				t.Errorf("%+v: got %v", c, err)
			}
		}
	}
}

// TestNameOutsideCharsetIsLogged: otherwise nothing explains why an existing user is unknown.
func TestNameOutsideCharsetIsLogged(t *testing.T) {
	s := startMariaDB(t)
	err := s.Exec(t.Context(), "USE mail; CREATE TABLE narrow (login varchar(99), hash varchar(99)) CHARSET latin1;")
	if err != nil {
		t.Fatal(err)
	}
	const lookup = "SELECT hash AS password FROM narrow WHERE login = {user}"
	const check = "SELECT 1 AS allowed FROM narrow WHERE login = {user} AND hash = {password}"
	for _, c := range []struct {
		query string
		login Login
		want  error
		lines int
	}{
		{lookup, Login{User: "иван"}, ErrUnknown, 1},
		{lookup, Login{User: "иван", Password: "secret"}, ErrUnknown, 1},
		{check, Login{User: "иван", Password: "secret"}, ErrRefused, 1},
		{lookup, Login{User: "jörg"}, ErrUnknown, 0},
		{lookup, Login{User: "ann"}, ErrUnknown, 0},
	} {
		backend := newSQL(t, s.URL("mail", "starling", mariaPassword), c.query)
		source := NewSource(SourceOptions{Backend: backend, Timeout: time.Minute, Connections: 1, Remember: time.Minute, Size: 10})
		var log strings.Builder
		source.log = zerolog.New(&log)
		for range 3 {
			if _, err := source.ask(t.Context(), c.login, true); !errors.Is(err, c.want) {
				t.Errorf("%s: got %v, want %v", c.login.User, err, c.want)
			}
		}
		logged := log.String()
		if strings.Count(logged, "character set of a column") != c.lines || strings.Contains(logged, "secret") {
			t.Errorf("%s: got %q, want %d lines", c.login.User, logged, c.lines)
		}
		if c.lines > 0 && !strings.Contains(logged, "latin1") {
			t.Errorf("%q lacks the error of the database", logged)
		}
	}
}

// TestBadMySQLAddress: the errors name the fault, and contain no password.
func TestBadMySQLAddress(t *testing.T) {
	for dsn, want := range map[string]string{
		"mysql://ada:sesame%@host/mail":                            "%25",
		"mysql:ada:sesame@tcp(host)/mail":                          "not a URL",
		"mysql://ada:sesame@host":                                  "name of the database",
		"mysql://ada:sesame@/mail":                                 "host is missing",
		"mysql://ada:sesame@host/mail?sslmode=require":             `"sslmode"`,
		"mysql://ada:sesame@host/mail?ssl-mode=VERIFY":             "VERIFY_IDENTITY",
		"mysql://ada:sesame@host/mail?ssl-mode=REQUIRED&ssl-ca=/x": "no effect",
		"mysql://ada:sesame@host/mail?ssl-ca=/missing":             "/missing",
		"mysql://ada:sesame@host/mail?ssl-ca=/dev/null":            "no certificate",
	} {
		_, err := NewSQL(SQLOptions{DSN: dsn, Query: "SELECT {user}"})
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "sesame") {
			t.Errorf("%s: %v, want %s", dsn, err, want)
		}
	}
}

// FuzzMySQLAddress: no address causes a panic, and no error contains the password.
func FuzzMySQLAddress(f *testing.F) {
	for _, rest := range []string{"@host/mail", "@[::1]:3306/mail?ssl-mode=REQUIRED", "@/mail?socket=/s", "%zz@host/mail", "@host:x/mail?a=1;b=2"} {
		f.Add(rest)
	}
	f.Fuzz(func(t *testing.T, rest string) {
		const password = "sesame-opens"
		if c, err := mysqlConfig("mysql://ada:" + password + rest); err != nil && strings.Contains(err.Error(), password) || err == nil && c.DBName == "" {
			t.Errorf("%q: %v", rest, err)
		}
	})
}

// TestMySQLDefaults: new rows and accents are found, whatever an administrator has set for new connections.
func TestMySQLDefaults(t *testing.T) {
	s := startMariaDB(t)
	run := func(statements string) {
		if err := s.Exec(t.Context(), "USE mail; "+statements+"; COMMIT"); err != nil {
			t.Fatal(err)
		}
	}
	run("CREATE TABLE people (name varchar(99)) CHARACTER SET utf8mb4; SET GLOBAL autocommit = 0, GLOBAL init_connect = 'SET NAMES latin1'")
	source := newSQL(t, s.URL("mail", "starling", mariaPassword), "SELECT '' AS password FROM people WHERE name = {user}")
	if _, err := source.Lookup(t.Context(), "zoë"); !errors.Is(err, ErrUnknown) {
		t.Fatal(err)
	}
	run("INSERT INTO people VALUES (_utf8mb4 x'7a6fc3ab')")
	if _, err := source.Lookup(t.Context(), "zoë"); err != nil {
		t.Error(err)
	}
}

// TestMySQLKeepsCollation: with another collation, this query would fail for all users.
func TestMySQLKeepsCollation(t *testing.T) {
	s := startMariaDB(t)
	err := s.Exec(t.Context(), `USE mail;
		CREATE TABLE people (name varchar(99)) CHARACTER SET utf8mb4 COLLATE utf8mb4_unicode_ci;
		INSERT INTO people VALUES ('ann');
		SET GLOBAL init_connect = 'SET NAMES utf8mb4 COLLATE utf8mb4_unicode_ci';`)
	if err != nil {
		t.Fatal(err)
	}
	source := newSQL(t, s.URL("mail", "starling", mariaPassword), "SELECT '' AS password FROM people WHERE name = CAST({user} AS CHAR)")
	if _, err := source.Lookup(t.Context(), "ann"); err != nil {
		t.Error(err)
	}
}
