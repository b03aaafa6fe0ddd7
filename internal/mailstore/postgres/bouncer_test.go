package postgres

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/e2e/pgtest"
	"github.com/starling-mail/starling/mailbox"
)

// bounce starts PgBouncer in front of a server. If PgBouncer is not installed, the test is skipped, as
// in start.
func bounce(t *testing.T, s *pgtest.Server, settings ...string) *pgtest.Bouncer {
	t.Helper()
	b, err := s.Bounce(settings...)
	if errors.Is(err, pgtest.ErrNoBouncer) && os.Getenv("STARLING_E2E") == "" {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	})
	return b
}

// bounced returns the URL of a new database on the shared server, behind PgBouncer.
func bounced(t *testing.T, settings ...string) string {
	t.Helper()
	url := database(t)
	name, _, _ := strings.Cut(url[strings.LastIndexByte(url, '/')+1:], "?")
	return bounce(t, server.Server, settings...).URL(name)
}

// impatientConnect shortens the wait for a connection that PgBouncer never serves. On a busy machine it
// also ends others, so tests repeat the attempt.
const impatientConnect = "&connect_timeout=1"

// TestBouncerSession opens two stores through PgBouncer. The second must warn that there are too few
// connections for both.
func TestBouncerSession(t *testing.T) {
	url := bounced(t, "pool_mode = session", "default_pool_size = 9")
	var log bytes.Buffer
	o := Options{
		URL:           url + patientConnect,
		Blobs:         blobs(t),
		Connections:   5,
		MaintainEvery: time.Hour,
		Log:           zerolog.New(&log).Level(zerolog.WarnLevel),
	}
	first := open(t, o)
	if strings.Contains(log.String(), "default_pool_size") {
		t.Errorf("the first store warns: %s", &log)
	}
	addAccount(t, first, "ada")
	eventually(t, func() bool { return first.Stats().Pool.Open == o.Connections })

	o.URL = url + impatientConnect
	var secondLog bytes.Buffer
	o.Log = o.Log.Output(&secondLog)
	var second *Store
	var err error
	eventually(t, func() bool {
		second, err = Open(t.Context(), o)
		return mailbox.KindOf(err) != mailbox.Unavailable
	})
	if err != nil {
		t.Fatal(err)
	}
	defer second.Close()
	if !strings.Contains(secondLog.String(), "default_pool_size") {
		t.Errorf("the second store does not warn: %s", &secondLog)
	}
	addAccount(t, second, "bob")
}

// TestBouncerRefuses opens stores that cannot work. The error must name the cause, and the start of
// a node must not wait for a change.
func TestBouncerRefuses(t *testing.T) {
	url := bounced(t, "pool_mode = transaction") + patientConnect
	if _, err := Open(t.Context(), Options{URL: url, Blobs: blobs(t)}); mailbox.KindOf(err) != mailbox.Cannot || !strings.Contains(err.Error(), "pool_mode = session") {
		t.Errorf("transaction mode: %v", err)
	}
	small := bounced(t, "default_pool_size = 1") + impatientConnect
	eventually(t, func() bool {
		_, err := Open(t.Context(), Options{URL: small, Blobs: blobs(t)})
		if mailbox.KindOf(err) != mailbox.Unavailable {
			t.Fatalf("a pool with one connection: %v", err)
		}
		return strings.Contains(err.Error(), "default_pool_size")
	})
	secret := url[strings.Index(url, "starling:")+9 : strings.IndexByte(url, '@')]
	_, err := Open(t.Context(), Options{URL: strings.Replace(url, secret, "wrong", 1), Blobs: blobs(t)})
	if !Refused(err) {
		t.Errorf("wrong password: %v", err)
	}
}

// TestBouncerAlone opens a store while the server behind PgBouncer is down. The start of a node must
// wait for the server.
func TestBouncerAlone(t *testing.T) {
	s := start(t)
	defer s.Close()
	b := bounce(t, s)
	if err := s.Stop(); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(t.Context(), Options{URL: b.URL("postgres") + impatientConnect, Blobs: blobs(t)}); mailbox.KindOf(err) != mailbox.Unavailable || Refused(err) {
		t.Error(err)
	}
}
