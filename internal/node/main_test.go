package node

import (
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/testsupport/emptystore"
)

// testConfig is a configuration that listens only on Unix sockets and hashes passwords cheaply.
const testConfig = `
[server]
data_dir = "data"
hostname = "test.example"

[tls]
certificates = []

[auth]
argon2_memory = "8KiB"
argon2_time = 1

[[listen]]
address = "unix:lmtp.sock"
protocol = "lmtp"
`

// testTimeout is how long a test waits for an expected event. The machine may be busy.
const testTimeout = time.Minute

// load returns the configuration that consists of testConfig and more, with a new data directory.
func load(t *testing.T, more string) *config.Config {
	t.Helper()
	dir, err := os.MkdirTemp("", "imapd") // the path of t.TempDir would be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	file := filepath.Join(dir, "config.toml")
	write(t, file, testConfig+more)
	c, err := config.Load(file)
	if err != nil {
		t.Fatal(err)
	}
	c.Store.Reserve = emptystore.SmallReserve
	return c
}

func write(t *testing.T, file, content string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// startQuiet starts a server without TLS and listeners for mail. It is closed when the test ends, or by the
// returned function.
func startQuiet(t *testing.T, c *config.Config) (*Server, func()) {
	t.Helper()
	c.Listen = nil
	c.TLS.Certificates = nil
	c.Server.ControlSocket = filepath.Join(t.TempDir(), "control")
	c.Store.Reserve = emptystore.SmallReserve
	c.Store.Readers = emptystore.FewReaders
	writeEmptyStores(t, c)
	s, err := Start(t.Context(), c, Options{Log: zerolog.Nop()})
	if err != nil {
		t.Fatal(err)
	}
	stop := sync.OnceFunc(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	return s, stop
}

// bareNode returns a Node that has only its base, and an empty store.
func bareNode(c *config.Config, log zerolog.Logger) *Node {
	local := memoryStore{memory.New(memory.Options{}).Open(memory.Node{})}
	store := &storeStage{base: newBase(c, log), local: local, lastLogins: newLastLogins(local, log), proxy: new(proxy.Proxy)}
	return &Node{eventStage: &eventStage{clusterStage: &clusterStage{storeStage: store}}}
}

// A memoryStore is a localStore without blobs and cleaners.
type memoryStore struct{ *memory.Store }

func (memoryStore) Blobs() blob.Stats            { return blob.Stats{} }
func (memoryStore) Cleaners() []*cleanup.Cleaner { return nil }
