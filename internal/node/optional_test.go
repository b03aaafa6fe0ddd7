package node

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/certificates"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/search"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestUnconfiguredParts: a node builds only what its configuration asks for, and the operations on
// the other parts say so or do nothing.
func TestUnconfiguredParts(t *testing.T) {
	t.Parallel()
	s := runSite(t, "search.index = false\nsharing.enabled = false")
	_, acmeErr := os.Stat(certificates.ACMEFile(s.config.Load()))
	for part, exists := range map[string]bool{
		"ACME":                 s.acme != nil || acmeErr == nil,
		"sources":              s.sources != nil,
		"upstreams":            s.upstreams != nil || len(s.serverStats()) > 0 || s.directorState() != "",
		"search index":         s.search != nil || s.openSearch != nil,
		"sharing":              s.sharing != nil,
		"HTTP listeners":       len(s.listeners) > 1,
		"signing certificate":  s.signer() != nil,
		"certificate of Apple": DescribePush(s.config.Load()) != "",
	} {
		if exists {
			t.Errorf("the node has %s", part)
		}
	}
	_, err := s.keys.Keys(t.Context())
	s.fails(err, "not in a cluster")
	s.hint("ada")
	if s.canWatch("ada") {
		t.Error("a local user can be watched")
	}
	if _, wrapped := s.rememberingNames(s.proxy).(namedUsers); wrapped {
		t.Error("names of users on upstreams are recorded")
	}
	s.must(Check(s.config.Load()))
	if host, err := hostname(s.config.Load()); host != "test.example" {
		t.Error(host, err)
	}
}

// TestFaultyReload: a file with a fault changes nothing, and a new source needs a restart.
func TestFaultyReload(t *testing.T) {
	t.Parallel()
	const upstream = `upstream = [{ name = "far", address = "127.0.0.1:1", users = ["ada@example.org"]`
	s := runSite(t, upstream+" }]")
	before := s.config.Load()
	s.write("config.toml", "[")
	s.reload()
	if s.config.Load() != before || !s.lines.has("the configuration is not reloaded") {
		t.Error("the fault is not noticed")
	}

	s.write("users", "")
	s.configure(upstream + `, lookup = "new" }]
		auth.source = [{ name = "new", kind = "passwd-file", file = "users" }]`)
	s.reload()
	if s.config.Load().Upstreams[0].Lookup != "" || !s.lines.has("the new source") {
		t.Error("the upstream has a source that is not open")
	}
}

func TestStoppedBeforeStoreIsOpen(t *testing.T) {
	s := newTestSite(t)
	c := s.configure("store.kind = 'postgres'\nstore.postgres.dsn = 'postgres://127.0.0.1:1/mail'")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Start(ctx, c, Options{}); !errors.Is(err, ErrStopped) {
		t.Error(err)
	}
}

// TestSearchEngine: with OpenSearch the node builds no index of its own.
func TestSearchEngine(t *testing.T) {
	t.Parallel()
	s := newTestSite(t)
	n, _ := startQuiet(t, s.configure("search.engine = 'opensearch'\nsearch.opensearch.url = 'http://127.0.0.1:1'"))
	if n.openSearch == nil || n.search.indexer != nil {
		t.Errorf("engine %v, indexer %v", n.openSearch, n.search.indexer)
	}
}

// TestSearchEngineNeverAnswers: the status reports it, although no events are queued.
func TestSearchEngineNeverAnswers(t *testing.T) {
	t.Parallel()
	s := newTestSite(t)
	n, _ := startQuiet(t, s.configure("search.engine = 'opensearch'\nsearch.opensearch.url = 'http://127.0.0.1:1'"))
	namesEngine := func(p status.Problem) bool { return strings.Contains(p.Cause, "search engine 127.0.0.1:1") }
	testwait.Until(t, "the status names the engine", func() bool {
		return slices.ContainsFunc(n.checkStatus().Problems, namesEngine)
	})
}

func TestSearchWithoutCache(t *testing.T) {
	c := config.Default()
	c.Search.Cache = 0
	if _, remembers := remember(c, nil).(*search.Memory); remembers {
		t.Error("results are remembered")
	}
}

// TestLoginsWithoutCache: cache_life = 0 also turns off the longer memory of passwords.
func TestLoginsWithoutCache(t *testing.T) {
	c := config.Default().Auth
	c.CacheLife, c.RememberPasswords = 0, time.Hour
	memory := newLoginMemory(&c)
	memory.AddVerified("ada", "hash", "secret")
	if memory.Verified("ada", "hash", "secret") {
		t.Error("the password is remembered")
	}
}

// TestSocketOfEarlierServer: only a socket without a listener is replaced.
func TestSocketOfEarlierServer(t *testing.T) {
	s := newTestSite(t)
	l := config.Listen{Address: "unix:" + s.path("lmtp.sock"), SocketMode: "0600"}
	earlier, err := listenOn(t.Context(), l)
	s.must(err)
	if _, err := listenOn(t.Context(), l); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("while the earlier server runs: %v", err)
	}

	earlier.(*net.UnixListener).SetUnlinkOnClose(false) // as if it was killed
	s.must(earlier.Close())
	later, err := listenOn(t.Context(), l)
	s.must(err)
	s.must(later.Close())
}

func TestFailedHTTPListener(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ln.Close()
	n := bareNode(config.Default(), zerolog.Nop())
	if err := n.serveHTTP(t.Context(), ln, http.NotFoundHandler(), httpLimits{connections: 1}); err == nil {
		t.Error("the failure is not reported")
	}
}

// TestNotify: systemd gets the state, and its absence does no harm.
func TestNotify(t *testing.T) {
	s := newTestSite(t)
	t.Setenv("NOTIFY_SOCKET", s.path("notify"))
	notifySystemd("nobody listens")

	systemd, err := net.ListenPacket("unixgram", s.path("notify"))
	s.must(err)
	defer systemd.Close()
	notifySystemd("READY=1")
	s.must(systemd.SetDeadline(time.Now().Add(testTimeout)))
	state := make([]byte, 100)
	n, _, err := systemd.ReadFrom(state)
	if string(state[:n]) != "READY=1" {
		t.Errorf("%q, %v", state[:n], err)
	}
}

// TestClosedControlSocket: its shutdown is no failure of the server.
func TestClosedControlSocket(t *testing.T) {
	t.Parallel()
	n, _ := startQuiet(t, load(t, ""))
	running := &tasks{fail: func(err error) { t.Error(err) }}
	n.serveControl(t.Context(), running).Close()
	running.Wait()
}
