package node

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/mailbox"
)

// TestCheck: check-config names the key of each fault, once, and finds none where there is none.
func TestCheck(t *testing.T) {
	const source = `auth.source = [{ name = "web", kind = "http", url = "https://127.0.0.1:1", ca_file = "missing" }]` + "\n"
	for name, c := range map[string]struct {
		keys   string
		change func(*config.Config)
		want   string // the beginning of the only fault
	}{
		"directories that the server creates": {change: func(c *config.Config) {
			c.Server.DataDir += "/a/b"
			c.Listen = []config.Listen{{Address: "unix:" + c.Server.DataDir + "/imap.sock"}, {Address: "127.0.0.1:143"}}
		}},
		"unused database": {change: func(c *config.Config) { c.Store.Postgres.DSN = "postgres://[" }},
		"database": {want: "store.postgres.dsn: ", change: func(c *config.Config) {
			c.Store.Kind, c.Store.Postgres.DSN = config.StorePostgres, "postgres://["
		}},
		"CAs of a source": {keys: source, want: "auth.source[0].ca_file: "},
		"unreadable users": {
			keys: `auth.source = [{ name = "file", kind = "passwd-file", file = "." }]`,
			want: "auth.source[0].file: ",
		},
		"domain, on which other checks depend": {
			keys: source + `upstream = [{ name = "far", address = "127.0.0.1:1", users = ["ada@example.org"] }]
				watch = [{ users = ["ada@example.org"] }]`,
			change: func(c *config.Config) { c.Auth.DefaultDomain = "a@b" },
			want:   "auth.default_domain: ",
		},
	} {
		cfg := newTestSite(t).configure(c.keys)
		if c.change != nil {
			c.change(cfg)
		}
		err := Check(cfg)
		if err == nil && c.want == "" {
			continue
		}
		if err == nil || c.want == "" || !strings.HasPrefix(err.Error(), c.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}

func TestQuotaNoticeInOtherEncoding(t *testing.T) {
	s := newTestSite(t)
	s.write("warning.txt", "From: help@example.org\nSubject: voll\n\nGr\xfc\xdfe\n")
	s.fails(Check(s.configure("quota.warning_message = 'warning.txt'")), "is not in UTF-8")
}

func TestQuotaNoticeForRemovedUser(t *testing.T) {
	t.Parallel()
	s := runSite(t, "")
	s.must(s.sendQuotaNotice(t.Context(), nil, mailbox.Event{Account: mailbox.AccountID{1}}, ""))
}

// TestBackupByConfiguration: a configuration file stands for a restored PostgreSQL database.
func TestBackupByConfiguration(t *testing.T) {
	s := newTestSite(t)
	s.configure("")
	_, err := openBackup(t.Context(), s.path("config.toml"), time.Time{})
	s.fails(err, "does not specify a PostgreSQL database")
}

// TestDirectoryIsExplained: only a failure is explained, and only if the directory is its cause.
func TestDirectoryIsExplained(t *testing.T) {
	s := newTestSite(t)
	s.write("file", "")
	impossible, cause := s.path("file/data"), errors.New("cannot open")
	s.must(explainDir(impossible, nil))
	s.fails(explainDir(impossible, cause), "write to "+impossible)
	s.fails(explainDir(s.path("missing"), cause), "cannot open")
}

// TestObjectStoreReplacesDirectory: with [store.s3], no large message goes to the local disk.
func TestObjectStoreReplacesDirectory(t *testing.T) {
	refusing := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
	}))
	defer refusing.Close()
	s := newTestSite(t)
	c := s.configure(`store.kind = "postgres"
		store.postgres.dsn = "postgres://127.0.0.1:1/mail"
		store.s3 = { bucket = "mail", region = "here", access_key = "a", secret_key = "b", tls = false, endpoint = "` + refusing.Listener.Addr().String() + `" }`)
	_, _ = openBlobs(t.Context(), c, "", zerolog.Nop()) // the refusal does not matter
	if _, err := os.Stat(s.path("blobs")); err == nil {
		t.Error("the directory is used")
	}
}

// TestShardsReplaceDatabase: with [[store.shards]], store.postgres.dsn is not used.
func TestShardsReplaceDatabase(t *testing.T) {
	s := newTestSite(t)
	c := s.configure(`store.kind = "postgres"
		store.shards = [{ name = "first", dsn = "postgres://127.0.0.1:1/of_shard" }]`)
	c.Store.Postgres.DSN = "postgres://127.0.0.1:1/unused"
	_, err := OpenAdmin(t.Context(), c, zerolog.Nop())
	s.fails(err, "of_shard")
}
