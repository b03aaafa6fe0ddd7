package node

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/config"
)

// An empty file would be a valid configuration, without the backends and watches of the present one.
func TestEmptyFileIsNotReloaded(t *testing.T) {
	file := filepath.Join(t.TempDir(), "config.toml")
	write(t, file, "")
	if _, err := loadAgain(file); err == nil || !strings.HasSuffix(err.Error(), "is empty") {
		t.Errorf("an empty file: %v", err)
	}
	write(t, file, "# Only defaults.\n")
	if _, err := loadAgain(file); err != nil {
		t.Errorf("a file without settings: %v", err)
	}
}

// TestReloadOfFirstOrLastUpstream: the change is refused, and only the others are logged as applied.
func TestReloadOfFirstOrLastUpstream(t *testing.T) {
	t.Parallel()
	const upstream = `upstream = [{ name = "far", address = "127.0.0.1:1", users = ["ada@example.org"] }]`
	for _, c := range []struct{ before, after, wantError, wantKeys string }{
		{after: upstream, wantError: "adding the first [[upstream]] needs a restart", wantKeys: "imap.max_per_user"},
		{before: upstream, wantError: "removing the last [[upstream]] needs a restart", wantKeys: "imap.max_per_user"},
		{after: `proxy.local = ["root@example.org"]`, wantKeys: "imap.max_per_user proxy.local"},
	} {
		s := runSite(t, c.before)
		s.configure(c.after + "\nimap.max_per_user = 7")
		s.reload()
		if got := s.status.reload.Load().Error; got != c.wantError {
			t.Errorf("%+v: error %q", c, got)
		}
		if !s.lines.has(`"keys":"` + c.wantKeys + `"`) {
			t.Errorf("%+v: other keys are logged as applied", c)
		}
	}
}

// A stop can drain for half an hour, and the command must not wait for that.
func TestNoReloadWhileStopping(t *testing.T) {
	requests := newReloadRequests()
	requests.close()
	if _, err := requests.Reload(t.Context()); err == nil || !strings.Contains(err.Error(), "is stopping") {
		t.Errorf("got %v", err)
	}
}

// A reload must not advise a restart that would fail.
func TestFaultyDatabaseIsNotReloaded(t *testing.T) {
	withDSN := func(dsn string) *config.Config {
		c := new(config.Config)
		c.Store.Kind = config.StorePostgres
		c.Store.Postgres.DSN = dsn
		return c
	}
	current := withDSN("postgres://imapd:first@db/mail")
	for dsn, isRefused := range map[string]bool{
		"postgres://imapd:second@db/mail":   false,
		"postgres://imapd:first@other/mail": false,
		"postgres://imapd:se%cr/et@db/mail": true,
	} {
		if err := checkChangedDatabases(current, withDSN(dsn)); (err != nil) != isRefused {
			t.Errorf("%s: got %v", dsn, err)
		}
	}
}
