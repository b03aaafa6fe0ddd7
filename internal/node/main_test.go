package node

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/starling-mail/starling/config"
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

// patience is how long a test waits for an expected event. The machine may be busy.
const patience = 2 * time.Minute

// load returns the configuration that consists of testConfig and more, with a new data folder.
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
	return c
}

func write(t *testing.T, file, content string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}
