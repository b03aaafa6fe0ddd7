package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/e2e/pgtest"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// startPostgres starts a server, and returns it with a function that creates a database.
func startPostgres(t *testing.T) (server *pgtest.Server, create func(database, template string)) {
	if os.Getenv("STARLING_E2E") == "" {
		t.Skip("needs PostgreSQL: set STARLING_E2E=1")
	}
	server, err := pgtest.Start("fsync=off")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	return server, func(database, template string) {
		psql(t, server, "postgres", "CREATE DATABASE "+database+" TEMPLATE "+template)
	}
}

// TestStatusOfDifferentDatabases: one node has been left on the original of a restored database.
func TestStatusOfDifferentDatabases(t *testing.T) {
	server, create := startPostgres(t)
	keys, blobs := filepath.Join(t.TempDir(), "cluster.keys"), t.TempDir()
	write(t, keys, cluster.NewKey().String())
	start := func(name, database string, asShard bool, join ...string) (*Server, func()) {
		c := load(t, "")
		c.Store.Kind, c.Store.Postgres.Blobs = config.StorePostgres, blobs
		dsn := server.URL(database) + "&connect_timeout=60"
		if asShard {
			c.Store.Shards = []config.Shard{{Name: "first", DSN: dsn}}
		} else {
			c.Store.Postgres.DSN = dsn
		}
		c.Cluster.Enabled, c.Cluster.Name, c.Cluster.Profile = true, name, "local"
		c.Cluster.Gossip, c.Cluster.Stream = "127.0.0.1:0", "127.0.0.1:0"
		c.Cluster.KeysFile, c.Cluster.Join = keys, join
		return startQuiet(t, c)
	}
	create("original", "template0")
	_, stop := start("n0", "original", false)
	stop()
	create("restored", "original")

	n1, _ := start("n1", "restored", false)
	start("n2", "restored", false, n1.member.GossipAddress().String())
	start("n3", "original", true, n1.member.GossipAddress().String())
	testwait.Until(t, "the status names the database of each node", func() bool {
		problems := problemsOf(t, n1)
		return strings.Contains(problems, "settings_differ : n3: original on the server started at ") &&
			strings.Contains(problems, " UTC; n1, n2: restored on the server started at ")
	})
}

// TestStatusOfUnreachableUsers: a shard is left out of the configuration, and then the directory
// loses its rows.
func TestStatusOfUnreachableUsers(t *testing.T) {
	server, create := startPostgres(t)
	create("first", "template0")
	create("second", "template0")
	c := load(t, "")
	c.Store.Kind = config.StorePostgres
	c.Store.Postgres.Blobs = t.TempDir()
	c.Store.Shards = []config.Shard{
		{Name: "first", DSN: server.URL("first") + "&connect_timeout=60", Closed: true},
		{Name: "second", DSN: server.URL("second") + "&connect_timeout=60"},
	}
	n, stop := startQuiet(t, c)
	if _, err := n.local.AddUser(t.Context(), mailbox.User{Name: "ada@example.org"}, nil); err != nil {
		t.Fatal(err)
	}
	stop()
	if files, _ := filepath.Glob(filepath.Join(c.Server.DataDir, traceName+"*")); len(files) != 2 {
		t.Errorf("the timelines of two shards are kept in %q", files)
	}

	c.Store.Shards = c.Store.Shards[:1]
	n, _ = startQuiet(t, c)
	testwait.Until(t, "the status names the missing shard", func() bool {
		return strings.Contains(problemsOf(t, n), "store_unavailable second: the shard has accounts")
	})

	for _, table := range []string{"directory_names", "directory"} {
		damage := "CREATE TABLE saved AS TABLE " + table + "; DELETE FROM " + table
		repair := "INSERT INTO " + table + " TABLE saved; DROP TABLE saved"
		psql(t, server, "first", damage)
		err := n.lmtp.Deliver(t.Context(), "ada@example.org", "", strings.NewReader("Subject: hello\r\n\r\nx\r\n"))
		if mailbox.KindOf(err) != mailbox.Corrupt {
			t.Errorf("without the rows of %s: %v", table, err)
		}
		psql(t, server, "first", repair)
	}
	if problems := problemsOf(t, n); !strings.Contains(problems, "recipients_in_doubt : the database is damaged") {
		t.Errorf("problems: %s", problems)
	}
}

func psql(t *testing.T, server *pgtest.Server, database, sql string) {
	t.Helper()
	out, err := server.Tool("psql", server.URL(database), "-c", sql).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}
