package postgres

import (
	"context"
	"io/fs"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/mailbox"
)

// later returns the migrations of this version, and an additional migration with the given SQL.
func later(t *testing.T, sql string) fs.FS {
	t.Helper()
	files, err := schemaFiles()
	if err != nil {
		t.Fatal(err)
	}
	all := fstest.MapFS{"99999_later.sql": {Data: []byte(sql)}}
	names, err := fs.Glob(files, "*.sql")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		b, err := fs.ReadFile(files, name)
		if err != nil {
			t.Fatal(err)
		}
		all[name] = &fstest.MapFile{Data: b}
	}
	return all
}

// everywhere returns a migration that adds columns to all tables.
func everywhere(t *testing.T) string {
	t.Helper()
	b, err := os.ReadFile("testdata/later.sql")
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// one returns the only value of a query.
func one[T any](t *testing.T, url, sql string) (v T) {
	t.Helper()
	c, err := pgx.Connect(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(context.Background())
	if err := c.QueryRow(t.Context(), sql).Scan(&v); err != nil {
		t.Fatal(err)
	}
	return v
}

// TestNoUpgrade checks that the schema of an earlier version stays, if the caller wants this.
func TestNoUpgrade(t *testing.T) {
	url, files := database(t), blobs(t)
	open(t, Options{URL: url, Blobs: files, NoUpgrade: true})
	const migrations = `SELECT count(*) FROM goose_db_version`
	before := one[int](t, url, migrations)
	s, err := Open(t.Context(), Options{URL: url, Blobs: files, NoUpgrade: true, migrations: later(t, everywhere(t))})
	if err == nil {
		s.Close()
	}
	if mailbox.KindOf(err) != mailbox.Cannot || !strings.Contains(err.Error(), "Start a server") {
		t.Errorf("open: %v", err)
	}
	if after := one[int](t, url, migrations); after != before {
		t.Errorf("%d migrations instead of %d", after, before)
	}
}

// TestSchemaChanges has a node of a later version change the schema while a node of this version
// writes. No write may fail, and another node of this version must be able to start afterwards.
func TestSchemaChanges(t *testing.T) {
	url, files := database(t), blobs(t)
	old := open(t, Options{URL: url, Blobs: files, Inline: 5000, MaintainEvery: 20 * time.Millisecond})
	a, inbox := populate(t, old)
	sub, err := old.Create(t.Context(), a, "sub", nil)
	if err != nil {
		t.Fatal(err)
	}
	boxes := []mailbox.ID{inbox, sub.ID}
	var done atomic.Int64
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	for w := range 4 {
		wg.Go(func() {
			for i := w; ctx.Err() == nil; i++ {
				if err := work(old, boxes, i); err != nil {
					t.Error(err)
					return
				}
				done.Add(1)
			}
		})
	}
	more := func() {
		t.Helper()
		seen := done.Load()
		eventually(t, func() bool { return done.Load() > seen+100 })
	}
	more()
	young := open(t, Options{URL: url, Blobs: files, migrations: later(t, everywhere(t))})
	more()
	besides := open(t, Options{URL: url, Blobs: files})
	stop()
	wg.Wait()
	for _, s := range []*Store{old, young, besides} {
		for _, box := range boxes {
			compareNow(t, s, box)
		}
		add(t, s, inbox, mail(1, 10_000))
		addAccount(t, s, "user"+strings.Repeat("x", int(done.Add(1)%50)))
		if err := s.Maintain(t.Context()); err != nil {
			t.Error(err)
		}
		if list := check(t, s, true); len(list) > 0 {
			t.Errorf("findings: %+v", list)
		}
	}
	if n := one[int](t, url, `SELECT count(*) FROM messages WHERE later <> 'later'`); n > 0 {
		t.Errorf("%d messages without the default", n)
	}
}

// TestSchemaLocked reads a table in a long transaction while a migration wants to change it. Mail
// must continue, and the migration must succeed when the transaction ends.
func TestSchemaLocked(t *testing.T) {
	url, files := database(t), blobs(t)
	old := open(t, Options{URL: url, Blobs: files})
	_, inbox := addAccount(t, old, "ada")
	var wg sync.WaitGroup
	defer wg.Wait()
	c, err := pgx.Connect(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(context.Background())
	for _, sql := range []string{`begin`, `SELECT count(*) FROM messages`} {
		if _, err := c.Exec(t.Context(), sql); err != nil {
			t.Fatal(err)
		}
	}
	opened := make(chan struct{})
	wg.Go(func() {
		defer close(opened)
		s, err := Open(context.Background(), Options{URL: url, Blobs: files, migrations: later(t, everywhere(t))})
		if err != nil {
			t.Error(err)
			return
		}
		s.Close()
	})
	eventually(t, func() bool {
		return one[bool](t, url, `SELECT EXISTS (SELECT FROM pg_locks WHERE relation = 'messages'::regclass AND NOT granted)`)
	})
	add(t, old, inbox, mail(1, 100)) // this waited for the migration, which has paused since
	select {
	case <-opened:
		t.Error("the schema was changed during a query")
	default:
	}
	if _, err := c.Exec(t.Context(), `rollback`); err != nil {
		t.Fatal(err)
	}
	<-opened
	if have := one[int64](t, url, `SELECT max(version_id) FROM goose_db_version`); have <= old.schema {
		t.Errorf("the schema is %d", have)
	}
}

// TestSchemaOnce starts several nodes of a later version at the same time. One node must change the
// schema while the others wait.
func TestSchemaOnce(t *testing.T) {
	url, files := database(t), blobs(t)
	open(t, Options{URL: url, Blobs: files})
	migrations := later(t, `-- +goose Up
		CREATE TABLE later AS SELECT 1 AS n;
		SELECT pg_sleep(0.5);`)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			s, err := Open(context.Background(), Options{URL: url, Blobs: files, migrations: migrations})
			if err != nil {
				t.Error(err)
				return
			}
			s.Close()
		})
	}
	wg.Wait()
	if n := one[int](t, url, `SELECT count(*) FROM later`); n != 1 {
		t.Errorf("%d rows", n)
	}
}

// TestSchemaFails has a migration fail half-way. The node must not start, the migration must be
// undone, and old nodes must continue. A corrected migration must succeed later.
func TestSchemaFails(t *testing.T) {
	url, files := database(t), blobs(t)
	old := open(t, Options{URL: url, Blobs: files})
	_, inbox := addAccount(t, old, "ada")
	const half = "-- +goose Up\nALTER TABLE messages ADD COLUMN later text;\n"
	s, err := Open(t.Context(), Options{URL: url, Blobs: files, migrations: later(t, half+"SELECT 1 / 0;")})
	if err == nil {
		s.Close()
		t.Fatal("the store was opened in spite of the failed migration")
	}
	if !strings.Contains(err.Error(), "to 99999") || !strings.Contains(err.Error(), "division by zero") {
		t.Errorf("the error does not say what failed: %v", err)
	}
	add(t, old, inbox, mail(1, 100))
	if have := one[int64](t, url, `SELECT max(version_id) FROM goose_db_version`); have != old.schema {
		t.Errorf("schema %d, want %d", have, old.schema)
	}
	if one[bool](t, url, `SELECT EXISTS (SELECT FROM pg_attribute WHERE attrelid = 'messages'::regclass AND attname = 'later')`) {
		t.Error("the failed migration was not undone")
	}
	open(t, Options{URL: url, Blobs: files})
	add(t, open(t, Options{URL: url, Blobs: files, migrations: later(t, half)}), inbox, mail(2, 100))
}

// TestSchemaNewer changes the schema so that this version cannot work on it. No store can be
// opened, and a running one gets no new connections. The same happens if a restore brings back an
// older schema.
func TestSchemaNewer(t *testing.T) {
	o := Options{URL: database(t), Blobs: blobs(t), MaintainEvery: time.Hour}
	s := open(t, o)
	_, inbox := addAccount(t, s, "ada")
	refused := func(says string) {
		t.Helper()
		s.pool.Reset()
		if _, err := try(s, inbox, mail(1, 100)); mailbox.KindOf(err) != mailbox.Unavailable || !strings.Contains(err.Error(), says) {
			t.Errorf("append by a running node: %v", err)
		}
		if err := s.Ready(t.Context()); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("running node is ready: %v", err)
		}
	}
	newer := o
	newer.migrations = later(t, "-- +goose Up\nUPDATE compatibility SET since = 99999;")
	open(t, newer)
	refused("for programs that know schema 99999")
	if _, err := Open(t.Context(), o); mailbox.KindOf(err) != mailbox.Cannot || !strings.Contains(err.Error(), "use the newer program") {
		t.Errorf("Open by an old program: %v", err)
	}
	exec(t, o.URL, `UPDATE compatibility SET since = 1`)
	add(t, s, inbox, mail(2, 100))
	exec(t, o.URL, `DELETE FROM goose_db_version WHERE version_id > 3`)
	refused("restart the program")
}
