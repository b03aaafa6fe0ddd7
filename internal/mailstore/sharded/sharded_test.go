package sharded

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/e2e/goroutines"
	"github.com/starling-mail/starling/e2e/pgtest"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob/fs"
	"github.com/starling-mail/starling/internal/mailstore/postgres"
	"github.com/starling-mail/starling/internal/mailstore/storetest"
	"github.com/starling-mail/starling/mailbox"
)

// server is the PostgreSQL server shared by this package's tests. Its data need not survive a
// crash, because the server stops at the end of the tests. Tests that stop a server start a
// separate one.
var server struct {
	sync.Mutex
	*pgtest.Server
	template bool
	count    int
}

func TestMain(m *testing.M) {
	code := m.Run()
	if server.Server != nil {
		if err := server.Close(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
	}
	if code == 0 {
		if err := goroutines.AwaitEnd(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
	}
	os.Exit(code)
}

// start starts a server. If PostgreSQL is not installed, start skips the test. In CI and with
// STARLING_E2E, it fails the test instead.
func start(t testing.TB, settings ...string) *pgtest.Server {
	t.Helper()
	s, err := pgtest.Start(settings...)
	if errors.Is(err, pgtest.ErrMissing) && os.Getenv("STARLING_E2E") == "" {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// exec runs statements on a separate connection.
func exec(t testing.TB, url, sql string, args ...any) {
	t.Helper()
	c, err := pgx.Connect(context.Background(), url)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(context.Background())
	if _, err := c.Exec(context.Background(), sql, args...); err != nil {
		t.Fatal(err)
	}
}

// patientConnect is a parameter of URLs: on a busy machine, a new connection may take longer than
// the store waits by default.
const patientConnect = "&connect_timeout=60"

// database creates a database on the shared server and returns its URL.
func database(t testing.TB) string {
	t.Helper()
	server.Lock()
	defer server.Unlock()
	if server.Server == nil {
		server.Server = start(t, "fsync=off", "full_page_writes=off")
	}
	if !server.template {
		exec(t, server.URL("postgres"), `CREATE DATABASE "template" TEMPLATE template0`)
		s, err := postgres.Open(context.Background(), postgres.Options{URL: server.URL("template") + patientConnect, Blobs: blobs(t)})
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		exec(t, server.URL("template"), `TRUNCATE store`) // each copy must become a separate store
		// The template gets no partitions of the feed, because their length depends on the store's
		// options. Each store creates its own partitions.
		exec(t, server.URL("template"), `DO $$ DECLARE part text; BEGIN FOR part IN DELETE FROM feed_parts RETURNING name LOOP EXECUTE 'DROP TABLE ' || part; END LOOP; END $$`)
		server.template = true
	}
	server.count++
	name := fmt.Sprint("test", server.count)
	exec(t, server.URL("postgres"), `CREATE DATABASE "`+name+`" TEMPLATE "template"`)
	return server.URL(name) + patientConnect
}

// blobs returns a blob store in a temporary directory.
func blobs(t testing.TB) *fs.Store {
	t.Helper()
	files, err := fs.OS(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	b, err := fs.Open(files)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// shards returns n new shards named a, b, c ...
func shards(t testing.TB, n int) (list []Shard) {
	t.Helper()
	for i := range n {
		list = append(list, Shard{Name: string(rune('a' + i)), Postgres: postgres.Options{URL: database(t), Blobs: blobs(t), Connections: 8}})
	}
	return list
}

// open opens a store and closes it at the end of the test.
func open(t testing.TB, o Options) *Store {
	t.Helper()
	s, err := Open(context.Background(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

func TestContract(t *testing.T) {
	storetest.Run(t, func(t *testing.T, o storetest.Options) mailstore.Store {
		list := shards(t, 2)
		for i := range list {
			p := &list[i].Postgres
			p.Publish, p.DefaultQuota, p.MaxMailboxes, p.MaxKeywords, p.MaxCopy = o.Publish, o.DefaultQuota, o.MaxMailboxes, o.MaxKeywords, o.MaxCopy
			p.FeedRetention, p.GroupRetention, p.ExpungeRetention, p.RemovedRetention = o.FeedRetention, o.GroupRetention, o.ExpungeRetention, o.RemovedRetention
			p.QuotaPolicy, p.DeletedRetention, p.DefaultMailboxes = o.QuotaPolicy, o.DeletedRetention, o.DefaultMailboxes
		}
		return open(t, Options{Shards: list, TempDir: t.TempDir()})
	}, "write all users or none")
}

// spread adds one user on each named shard, and returns their accounts and INBOXes.
func spread(t testing.TB, s *Store, names ...string) (accounts []mailbox.AccountID, boxes []mailbox.ID) {
	t.Helper()
	for _, name := range names {
		user := fmt.Sprintf("user-on-%s-%d", name, time.Now().UnixNano())
		// AddUser chooses a shard by the account's random ID. So all shards except the wanted one
		// accept no new accounts meanwhile.
		was := make([]bool, len(s.shards))
		for i, sh := range s.shards {
			was[i], sh.Closed = sh.Closed, sh.Name != name
		}
		u, err := s.AddUser(t.Context(), mailbox.User{Name: user}, nil)
		for i, sh := range s.shards {
			sh.Closed = was[i]
		}
		if err != nil {
			t.Fatal(err)
		}
		b, err := s.Lookup(t.Context(), u.Account, mailbox.Inbox)
		if err != nil {
			t.Fatal(err)
		}
		accounts, boxes = append(accounts, u.Account), append(boxes, b.ID)
	}
	return accounts, boxes
}

// add appends one message of about size bytes.
func add(ctx context.Context, s *Store, box mailbox.ID, n, size int, flags ...imap.Flag) (imap.UID, error) {
	d, err := s.Receive(ctx, bytes.NewReader(mail(n, size)), 1<<30)
	if err != nil {
		return 0, err
	}
	defer d.Discard()
	a, err := s.Append(ctx, box, []mailstore.Incoming{{Draft: d, Flags: mailbox.NewFlags(flags...)}})
	if err != nil {
		return 0, err
	}
	return a.Change.Added[0].Start, nil
}

func mail(n, size int) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "From: Ada <ada@example.org>\r\nSubject: Message %d\r\nMessage-ID: <%d@example.org>\r\nIn-Reply-To: <%d@example.org>\r\n\r\n", n, n, n/3)
	for line := 0; b.Len() < size; line++ {
		fmt.Fprintf(&b, "%d: the quick brown fox %x jumps over the lazy dog.\r\n", line, line*line*7919+n)
	}
	return b.Bytes()
}
