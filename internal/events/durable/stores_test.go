package durable_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e/goroutines"
	"github.com/starling-mail/starling/e2e/pgtest"
	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/eventbus/codec"
	"github.com/starling-mail/starling/eventbus/eventbustest"
	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/events/durable/durabletest"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob/fs"
	"github.com/starling-mail/starling/internal/mailstore/postgres"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/internal/testsupport/emptystore"
)

func TestMain(m *testing.M) {
	if where := os.Getenv(childStore); where != "" {
		if err := child(context.Background(), where, os.Getenv(childNode)); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	goroutines.RunTests(m)
}

// brief are options that make the suite fast in real time.
var brief = durable.Options{Lease: 3 * time.Second, Attempts: 4, RetryBase: 5 * time.Millisecond, RetryMax: 50 * time.Millisecond, Record: 20 * time.Millisecond}

// connect returns three nodes. The function open opens the store of one node. A node must not lose
// a lease because the machine is busy for a moment, so leases are longer than in brief.
func connect(t *testing.T, lease time.Duration, open func(publish mailstore.Publish) mailstore.Store) durabletest.Nodes {
	n := durabletest.Nodes{Options: brief}
	n.Options.Lease = lease
	for range 3 {
		bus := eventbus.New(eventbus.Options{})
		s := open(bus.Publish)
		t.Cleanup(func() {
			if err := errors.Join(s.Close(), bus.Close(context.Background())); err != nil {
				t.Error(err)
			}
		})
		n.Stores, n.Buses = append(n.Stores, s), append(n.Buses, bus)
	}
	eventbustest.Mesh(t, codec.MessagePack, n.Buses...)
	return n
}

// TestSQLite runs the suite with three nodes in one process, like imapd demo.
func TestSQLite(t *testing.T) {
	durabletest.Run(t, func(t *testing.T) durabletest.Nodes {
		t.Parallel() // most of the time is spent waiting for the end of leases
		var first *sqlite.Store
		return connect(t, 6*time.Second, func(publish mailstore.Publish) mailstore.Store {
			if first != nil {
				return first.Share(publish)
			}
			s, err := emptystore.Open(t, sqlite.Options{Publish: publish})
			if err != nil {
				t.Fatal(err)
			}
			first = s
			return s
		})
	})
}

// TestPostgres runs the suite with three nodes over one PostgreSQL.
func TestPostgres(t *testing.T) {
	url, dir := database(t), t.TempDir()
	durabletest.Run(t, func(t *testing.T) durabletest.Nodes {
		return connect(t, 5*time.Second, func(publish mailstore.Publish) mailstore.Store {
			s, err := openPostgres(t.Context(), url, dir, publish)
			if err != nil {
				t.Fatal(err)
			}
			return s
		})
	})
}

// database starts a PostgreSQL server for one test. Without STARLING_E2E=1 it skips the test.
func database(t *testing.T) (url string) {
	t.Helper()
	testhost.NeedReal(t)
	s, err := pgtest.Start("fsync=off", "full_page_writes=off")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s.URL("postgres")
}

func openPostgres(ctx context.Context, url, dir string, publish mailstore.Publish) (*postgres.Store, error) {
	files, err := fs.OS(dir)
	if err != nil {
		return nil, err
	}
	blobs, err := fs.Open(files)
	if err != nil {
		return nil, err
	}
	return postgres.Open(ctx, postgres.Options{URL: url, Blobs: blobs, Publish: publish, Connections: 6})
}
