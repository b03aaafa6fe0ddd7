package node

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/testsupport/emptystore"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// siteKeys begin the configuration of a testSite. They open no table, so tests can add any key.
const siteKeys = `
server.data_dir = "."
server.hostname = "test.example"
auth.default_domain = "example.org"
auth.argon2_memory = "8KiB"
auth.argon2_time = 1
store.reserve = "1MiB" # also keeps the log small, which each start fills with zeros
store.readers = 2 # each one parses the schema
tls.certificates = []
imap.plaintext_auth = "always"
listen = [{ address = "127.0.0.1:0", protocol = "imap" }]
`

// A testSite is a data directory with a configuration, and the server that runs with it.
type testSite struct {
	*Server // nil until start
	t       *testing.T
	dir     string
	lines   siteLog
	stop    func() // ends and closes the server
}

func newTestSite(t *testing.T) *testSite {
	dir, err := os.MkdirTemp("", "imapd") // the path of t.TempDir would be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return &testSite{t: t, dir: dir}
}

func (s *testSite) path(name string) string { return filepath.Join(s.dir, name) }

func (s *testSite) write(name, content string) { write(s.t, s.path(name), content) }

// configure writes and loads a configuration with these keys after siteKeys.
func (s *testSite) configure(keys string) *config.Config {
	s.t.Helper()
	s.write("config.toml", siteKeys+keys)
	c, err := config.Load(s.path("config.toml"))
	s.must(err)
	return c
}

// start runs a server until the test ends.
func (s *testSite) start(c *config.Config, o Options) *testSite {
	s.t.Helper()
	o.File, o.Log, o.SetLevel = s.path("config.toml"), zerolog.New(&s.lines), func(string) {}
	writeEmptyStores(s.t, c)
	var err error
	s.Server, err = Start(s.t.Context(), c, o)
	s.must(err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- s.Run(ctx, nil) }()
	s.stop = sync.OnceFunc(func() {
		cancel()
		if err := errors.Join(<-ended, s.Close()); err != nil {
			s.t.Error(err)
		}
	})
	s.t.Cleanup(s.stop)
	testwait.Until(s.t, "the server serves", func() bool { return s.lines.has(`"serving"`) })
	return s
}

// runSite returns a running site with these keys.
func runSite(t *testing.T, keys string) *testSite {
	t.Helper()
	s := newTestSite(t)
	return s.start(s.configure(keys), Options{})
}

// writeEmptyStores saves a server the migrations at its first start.
func writeEmptyStores(t *testing.T, c *config.Config) {
	t.Helper()
	var dirs []string
	if c.Store.Kind == config.StoreSQLite {
		dirs = append(dirs, c.Server.DataDir)
	}
	if len(c.Upstreams) > 0 {
		dirs = append(dirs, filepath.Join(c.Server.DataDir, "upstream-events"))
	}
	for _, dir := range dirs {
		if _, err := os.Stat(filepath.Join(dir, "mail.db")); errors.Is(err, os.ErrNotExist) {
			emptystore.Write(t, dir)
		}
	}
}

func (s *testSite) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// fails checks that the error contains a text.
func (s *testSite) fails(err error, text string) {
	s.t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		s.t.Errorf("error %v, want %q", err, text)
	}
}

func (s *testSite) failsWithKind(err error, kind mailbox.Kind) {
	s.t.Helper()
	if err == nil || mailbox.KindOf(err) != kind {
		s.t.Errorf("error %v, want the kind %v", err, kind)
	}
}

type siteLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *siteLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

func (l *siteLog) has(text string) bool { return l.count(text) > 0 }

func (l *siteLog) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), text)
}

// hasLine reports whether one line has all the texts.
func (l *siteLog) hasLine(texts ...string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range strings.Lines(l.text.String()) {
		isMissing := func(text string) bool { return !strings.Contains(line, text) }
		if !slices.ContainsFunc(texts, isMissing) {
			return true
		}
	}
	return false
}
