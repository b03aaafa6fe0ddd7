package postgres

import (
	"crypto/x509"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e/pgtest"
	"github.com/starling-mail/starling/e2e/testhost"
)

// A loginSite is a server of its own. Its role "blue" has the password "first", and owns the database.
type loginSite struct {
	*pgtest.Server
	t *testing.T
}

func startLoginSite(t *testing.T) loginSite {
	site := loginSite{start(t, "password_encryption=scram-sha-256"), t}
	t.Cleanup(func() { site.Close() })
	site.run(`CREATE USER blue PASSWORD 'first'`)
	site.run(`CREATE DATABASE mail OWNER blue`)
	return site
}

func (site loginSite) run(statement string) {
	site.t.Helper()
	exec(site.t, site.URL("postgres"), statement)
}

func (site loginSite) url(user, password string) string {
	return fmt.Sprintf("postgres://%s@%s/mail?sslmode=disable%s", url.UserPassword(user, password), site.Addr(), patientConnect)
}

func openWithLogin(t *testing.T, url string) (*Store, *Login) {
	t.Helper()
	login, err := NewLogin(url)
	if err != nil {
		t.Fatal(err)
	}
	return open(t, Options{URL: url, Login: login, Connections: 2, MaintainEvery: time.Hour}), login
}

// wantReconnect checks that a store works with new connections.
func wantReconnect(t *testing.T, s *Store, when string) {
	t.Helper()
	s.pool.Reset()
	c, err := s.acquire(t.Context())
	if err != nil {
		t.Fatalf("%s: %v", when, err)
	}
	c.Release()
}

func TestChangePassword(t *testing.T) {
	site := startLoginSite(t)
	s, login := openWithLogin(t, site.url("blue", "first"))

	site.run(`ALTER USER blue PASSWORD 'second'`)
	eventually(t, func() bool { return s.Rejection() != nil })
	outcome := login.Change(t.Context(), site.url("blue", "second"))
	if err := outcome(); err != nil {
		t.Errorf("server first: %v", err)
	}
	wantReconnect(t, s, "server first")
	eventually(t, func() bool { return s.Rejection() == nil })

	outcome = login.Change(t.Context(), site.url("blue", "third"))
	if err := outcome(); stateOf(err) != "28P01" || strings.Contains(err.Error(), "third") {
		t.Errorf("node first: %v", err)
	}
	wantReconnect(t, s, "node first")
	site.run(`ALTER USER blue PASSWORD 'third'`)
	wantReconnect(t, s, "server afterwards")
	if err := outcome(); err != nil {
		t.Errorf("server afterwards: %v", err)
	}

	outcome = login.Change(t.Context(), site.url("blue", "fourth"))
	site.run(`ALTER USER blue PASSWORD 'fourth'`)
	eventually(t, func() bool { return outcome() == nil }) // without any request
}

func TestChangeUser(t *testing.T) {
	site := startLoginSite(t)
	s, login := openWithLogin(t, site.url("blue", "first"))
	site.run(`CREATE USER green PASSWORD 'other'`)
	outcome := login.Change(t.Context(), site.url("green", "other"))
	if outcome() == nil {
		t.Fatal("a role without rights is taken")
	}
	exec(t, site.URL("mail"), `GRANT ALL ON ALL TABLES IN SCHEMA public TO green`)
	outcome = login.Change(t.Context(), site.url("green", "other"))
	if err := outcome(); err == nil || !strings.Contains(err.Error(), `GRANT blue TO "green"`) {
		t.Fatalf("a role that cannot add partitions: %v", err)
	}
	site.run(`GRANT blue TO green`)
	outcome = login.Change(t.Context(), site.url("green", "other"))
	if err := outcome(); err != nil {
		t.Fatal(err)
	}
	eventually(t, func() bool {
		return one[bool](t, site.URL("postgres"), `SELECT NOT EXISTS (SELECT FROM pg_stat_activity WHERE usename = 'blue')`)
	})
	addAccount(t, s, "ada")
}

func TestClosedDatabaseIsARejection(t *testing.T) {
	site := startLoginSite(t)
	s, _ := openWithLogin(t, site.url("blue", "first"))
	site.run(`ALTER DATABASE mail ALLOW_CONNECTIONS false`)
	eventually(t, func() bool { return s.Rejection() != nil })
	site.run(`ALTER DATABASE mail ALLOW_CONNECTIONS true`)
	eventually(t, func() bool { return s.Rejection() == nil })
}

func TestChangeUserWithoutDatabase(t *testing.T) {
	t.Setenv("PGDATABASE", "")
	login, err := NewLogin("host=127.0.0.1 port=1 user=blue")
	if err != nil {
		t.Fatal(err)
	}
	outcome := login.Change(t.Context(), "host=127.0.0.1 port=1 user=green")
	if err := outcome(); err != errOtherDatabase {
		t.Error(err)
	}
}

func TestChangePasswordBehindBouncer(t *testing.T) {
	site := startLoginSite(t)
	b := bounce(t, site.Server, "pool_mode = session", "auth_user = starling", "default_pool_size = 2")
	address, err := url.Parse(b.URL("mail"))
	if err != nil {
		t.Fatal(err)
	}
	through := func(password string) string {
		return strings.Replace(site.url("blue", password), site.Addr(), address.Host, 1)
	}
	s, login := openWithLogin(t, through("first"))
	s.pool.Reset()
	outcome := login.Change(t.Context(), through("second"))
	if err := outcome(); !Refused(err) {
		t.Errorf("node first: %v", err)
	}
	wantReconnect(t, s, "node first")
	site.run(`ALTER USER blue PASSWORD 'second'`)
	wantReconnect(t, s, "server afterwards")
	if err := outcome(); err != nil {
		t.Errorf("server afterwards: %v", err)
	}
}

// TestChangeAuthority replaces the CA and the client certificate at the node, and then at the server.
func TestChangeAuthority(t *testing.T) {
	for _, mode := range []string{"verify-ca", "verify-full"} {
		site := startLoginSite(t)
		dir := t.TempDir()
		issue := func() (cert, key string) {
			cert, key, err := testhost.SelfSigned(dir)
			if err != nil {
				t.Fatal(err)
			}
			return cert, key
		}
		cert, key := issue()
		demandCertificate(t, site.Server, cert, key)
		files := fmt.Sprintf("%s&sslrootcert=%s&sslcert=%[2]s&sslkey=%s", mode, cert, key)
		dsn := strings.Replace(site.url("blue", "first"), "disable", files, 1)
		s, login := openWithLogin(t, dsn)

		issue()
		eventually(t, func() bool { return s.Rejection() != nil }) // of the new client certificate
		outcome := login.Change(t.Context(), dsn)
		if err := outcome(); !has[x509.UnknownAuthorityError](err) {
			t.Errorf("%s, node first: %v", mode, err)
		}
		demandCertificate(t, site.Server, cert, key)
		eventually(t, func() bool { return login.Change(t.Context(), dsn)() == nil })
		wantReconnect(t, s, mode)
		eventually(t, func() bool { return s.Rejection() == nil })
	}
}
