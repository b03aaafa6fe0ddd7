//go:build linux

package postgres

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e/pgtest"
	"github.com/starling-mail/starling/e2e/testhost"
)

// asRole returns the URL of a database for another role, whose password is its name.
func asRole(t *testing.T, database, role string) string {
	t.Helper()
	u, err := url.Parse(database)
	if err != nil {
		t.Fatal(err)
	}
	u.User = url.UserPassword(role, role)
	return u.String()
}

// TestAlternatingRoles: two members of the tables' owner log in by turns. Each can drop the other's partitions.
// For a partition of a foreign owner, the error names the remedy.
func TestAlternatingRoles(t *testing.T) {
	admin := database(t)
	owner, member := uniqueName("owner"), uniqueName("member")
	exec(t, admin, fmt.Sprintf(`CREATE ROLE %[1]s LOGIN PASSWORD '%[1]s'; CREATE ROLE %[2]s LOGIN PASSWORD '%[2]s' IN ROLE %[1]s;
		DROP SCHEMA public CASCADE; CREATE SCHEMA public AUTHORIZATION %[1]s`, owner, member))
	files := blobs(t)
	open(t, Options{URL: asRole(t, admin, owner), Blobs: files, MaintainEvery: time.Hour}).Close()

	s := open(t, Options{URL: asRole(t, admin, member), Blobs: files, MaintainEvery: time.Hour})
	exec(t, admin, `REVOKE USAGE ON LANGUAGE plpgsql FROM PUBLIC`) // only changes of the schema need it
	list := parts(t, s)
	exec(t, admin, `DROP TABLE `+list[len(list)-1])
	if err := s.Maintain(t.Context()); err != nil {
		t.Fatal(err)
	}
	const owners = `SELECT string_agg(DISTINCT relowner::regrole::text, ' ') FROM pg_class JOIN pg_inherits ON inhrelid = oid
		WHERE inhparent = 'feed'::regclass`
	if got := one[string](t, admin, owners); got != owner || len(parts(t, s)) < len(list) {
		t.Errorf("the partitions %q belong to %s, want %s", parts(t, s), got, owner)
	}

	exec(t, admin, `CREATE TABLE feed_foreign PARTITION OF feed FOR VALUES FROM ('2020-01-01') TO ('2020-01-02')`)
	err := s.Maintain(t.Context())
	if err == nil || !strings.Contains(err.Error(), "ALTER TABLE feed_foreign OWNER TO "+owner) {
		t.Errorf("got %v, want an error with the remedy", err)
	}
	exec(t, admin, `ALTER TABLE feed_foreign OWNER TO `+owner)
	if err := s.Maintain(t.Context()); err != nil {
		t.Error(err)
	}
}

// TestOwnerWithoutSchemaRights: only the member that logs in may create tables.
func TestOwnerWithoutSchemaRights(t *testing.T) {
	admin := database(t)
	owner, member := uniqueName("owner"), uniqueName("member")
	exec(t, admin, fmt.Sprintf(`CREATE ROLE %[1]s; CREATE ROLE %[2]s LOGIN PASSWORD '%[2]s' IN ROLE %[1]s;
		DROP SCHEMA public CASCADE; CREATE SCHEMA public; GRANT USAGE, CREATE ON SCHEMA public TO %[2]s`, owner, member))
	s := open(t, Options{URL: asRole(t, admin, member), Blobs: blobs(t), MaintainEvery: time.Hour})
	exec(t, admin, `REASSIGN OWNED BY `+member+` TO `+owner)

	list := parts(t, s)
	exec(t, admin, `DROP TABLE `+list[len(list)-1])
	if err := s.Maintain(t.Context()); err != nil || len(parts(t, s)) < len(list) {
		t.Errorf("got the partitions %q, and %v", parts(t, s), err)
	}
}

// demandCertificate lets a server admit only clients with this certificate, besides the tests' own connections.
func demandCertificate(t *testing.T, s *pgtest.Server, certFile, keyFile string) {
	t.Helper()
	admin := s.URL("postgres")
	data := one[string](t, admin, `SHOW data_directory`)
	info, err := os.Stat(data)
	if err != nil {
		t.Fatal(err)
	}
	owner := info.Sys().(*syscall.Stat_t)
	write := func(name string, content []byte, err error) {
		path := filepath.Join(data, name)
		if err == nil {
			err = os.WriteFile(path, content, 0o600)
		}
		if err == nil {
			err = os.Chown(path, int(owner.Uid), int(owner.Gid))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	cert, err := os.ReadFile(certFile)
	write("server.crt", cert, err)
	key, err := os.ReadFile(keyFile)
	write("server.key", key, err)
	write("pg_hba.conf", []byte(`hostssl all all all md5 clientcert=verify-ca
host all all all md5
host replication all all md5
`), nil)
	exec(t, admin, `ALTER SYSTEM SET ssl_ca_file = 'server.crt'`)
	exec(t, admin, `ALTER SYSTEM SET ssl = on`)
	exec(t, admin, `SELECT pg_reload_conf()`)
	eventually(t, func() bool { return one[string](t, admin, `SHOW ssl`) == "on" })
}

// TestClientCertificate: each host of a list gets the certificate, also after a failover.
func TestClientCertificate(t *testing.T) {
	p := startPair(t)
	cert, key, err := testhost.SelfSigned(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	demandCertificate(t, p.old, cert, key)
	demandCertificate(t, p.standby, cert, key)

	o := p.options(p.standby, p.old)
	o.URL = strings.Replace(o.URL, "sslmode=disable", "sslmode=require", 1)
	if s, err := Open(t.Context(), o); err == nil {
		s.Close()
		t.Fatal("the servers demand no certificate")
	}
	o.URL += "&sslcert=" + cert + "&sslkey=" + key
	s := open(t, o)
	_, inbox := addAccount(t, s, "ada")
	add(t, s, inbox, mail(1, 100))

	p.catchUp(p.standby)
	if err := p.old.Kill(); err != nil {
		t.Fatal(err)
	}
	exec(t, p.standby.URL("postgres"), `SELECT pg_promote()`)
	eventually(t, func() bool {
		_, err := try(s, inbox, mail(2, 100))
		return err == nil
	})

	if err := os.WriteFile(key, []byte("half a key"), 0o600); err != nil {
		t.Fatal(err)
	}
	eventually(t, func() bool { return s.Rejection() != nil })
}
