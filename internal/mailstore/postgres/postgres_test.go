package postgres

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/emersion/go-imap/v2"
	"github.com/jackc/pgx/v5"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/e2e/goroutines"
	"github.com/starling-mail/starling/e2e/pgtest"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob/fs"
	"github.com/starling-mail/starling/internal/mailstore/storetest"
	"github.com/starling-mail/starling/mailbox"
)

// server is the PostgreSQL server shared by this package's tests. Tests that stop a server start a
// separate one.
var server struct {
	sync.Mutex
	*pgtest.Server
	err      error
	template bool
	count    atomic.Int64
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
// STARLING_E2E, the test fails instead. For tests, the server does not wait for the disk, which can
// take long on a busy machine: the tests kill servers, but never the machine.
func start(t testing.TB, settings ...string) *pgtest.Server {
	t.Helper()
	if _, measures := t.(*testing.B); !measures {
		settings = append(settings, "fsync=off", "full_page_writes=off")
	}
	s, err := pgtest.Start(settings...)
	if errors.Is(err, pgtest.ErrMissing) && os.Getenv("STARLING_E2E") == "" {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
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
		server.Server = start(t)
	}
	if !server.template {
		create(t, server.Server, "template", "template0")
		config, err := pgx.ParseConfig(server.URL("template"))
		if err != nil {
			t.Fatal(err)
		}
		files, err := schemaFiles()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := migrate(t.Context(), config, files, false, zerolog.Nop()); err != nil {
			t.Fatal(err)
		}
		server.template = true
	}
	name := uniqueName("test")
	create(t, server.Server, name, "template")
	return server.URL(name) + patientConnect
}

// uniqueName returns a name for a database or a role on the shared server.
func uniqueName(prefix string) string { return fmt.Sprint(prefix, server.count.Add(1)) }

func create(t testing.TB, s *pgtest.Server, name, template string) {
	t.Helper()
	exec(t, s.URL("postgres"), `CREATE DATABASE "`+name+`" TEMPLATE "`+template+`"`)
}

// exec runs a statement on a separate connection.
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

// open opens a store, by default on a new database, and closes it at the end of the test.
func open(t testing.TB, o Options) *Store {
	t.Helper()
	if o.URL == "" {
		o.URL = database(t)
	}
	if o.Blobs == nil {
		o.Blobs = blobs(t)
	}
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
	if testing.Short() {
		t.Skip("internal/mailstore/sharded runs the same tests with two of these stores")
	}
	storetest.Run(t, func(t *testing.T, o storetest.Options) mailstore.Store {
		return open(t, Options{Publish: o.Publish, DefaultQuota: o.DefaultQuota, QuotaPolicy: o.QuotaPolicy, DefaultMailboxes: o.DefaultMailboxes, MaxMailboxes: o.MaxMailboxes, MaxKeywords: o.MaxKeywords,
			MaxCopy: o.MaxCopy, FeedRetention: o.FeedRetention, GroupRetention: o.GroupRetention, ExpungeRetention: o.ExpungeRetention, RemovedRetention: o.RemovedRetention,
			DeletedRetention: o.DeletedRetention})
	})
}

// addAccount adds a user and returns the account and its INBOX.
func addAccount(t testing.TB, s *Store, name string) (mailbox.AccountID, mailbox.ID) {
	t.Helper()
	u, err := s.AddUser(context.Background(), mailbox.User{Name: name}, nil)
	if err != nil {
		t.Fatal(err)
	}
	b, err := s.Lookup(context.Background(), u.Account, mailbox.Inbox)
	if err != nil {
		t.Fatal(err)
	}
	return u.Account, b.ID
}

// mail returns a message of about size bytes.
func mail(n, size int) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "From: Ada <ada@example.org>\r\nTo: Bob <bob@example.net>\r\nSubject: Message %d\r\nDate: Mon, 1 Jun 2026 10:00:00 +0200\r\nMessage-ID: <%d@example.org>\r\n\r\n", n, n)
	for line := 0; b.Len() < size; line++ {
		fmt.Fprintf(&b, "%d: the quick brown fox %x jumps over the lazy dog.\r\n", line, line*line*7919+n)
	}
	return b.Bytes()
}

func receiveMail(t testing.TB, s *Store, b []byte) mailstore.Draft {
	t.Helper()
	d, err := s.Receive(context.Background(), bytes.NewReader(b), 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// try appends one message and returns the change.
func try(s *Store, box mailbox.ID, b []byte, flags ...imap.Flag) (*mailbox.Change, error) {
	d, err := s.Receive(context.Background(), bytes.NewReader(b), 1<<30)
	if err != nil {
		return nil, err
	}
	defer d.Discard()
	a, err := s.Append(context.Background(), box, []mailstore.Incoming{{Draft: d, Flags: mailbox.NewFlags(flags...)}})
	return a.Change, err
}

// add appends one message and returns its UID.
func add(t testing.TB, s *Store, box mailbox.ID, b []byte, flags ...imap.Flag) imap.UID {
	t.Helper()
	c, err := try(s, box, b, flags...)
	if err != nil {
		t.Fatal(err)
	}
	return c.Added[0].Start
}

func body(t testing.TB, s *Store, box mailbox.ID, uid imap.UID) []byte {
	t.Helper()
	b, err := s.Body(context.Background(), box, uid)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	got, err := io.ReadAll(io.NewSectionReader(b, 0, b.Size()))
	if err != nil {
		t.Fatal(err)
	}
	return got
}
