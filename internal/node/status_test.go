package node

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

func problemsOf(t *testing.T, s *Server) string {
	t.Helper()
	summary, err := s.admin.Do(t.Context(), admin.GetStatus{})
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(mapped(summary.Problems, func(p status.Problem) string { return fmt.Sprint(p.Kind, " ", p.Subject, ": ", p.Cause) }), "\n")
}

func awaitProblem(t *testing.T, s *Server, text string) {
	t.Helper()
	testwait.Until(t, text, func() bool { return strings.Contains(problemsOf(t, s), text) })
}

func TestStatusOfHealthyNode(t *testing.T) {
	s, _ := startQuiet(t, load(t, ""))
	testwait.Until(t, "no problems", func() bool { return problemsOf(t, s) == "" })
}

func TestStatusOfDeadUpstreamAndItsWatch(t *testing.T) {
	s, _ := startQuiet(t, load(t, `
[[upstream]]
name = "mail"
address = "127.0.0.1:1"
tls = "none"
users = ["*"]
[[watch]]
users = ["ada"]
password = "secret"
[[webhook]]
name = "crm"
url = "http://127.0.0.1:1/"
secret = "whsec_MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5"
`))
	awaitProblem(t, s, "backend_unreachable mail/127.0.0.1:1")
	awaitProblem(t, s, "watch_failing mail")
}

// TestUpstreamCommandsAgreeWithStatus: they find a dead server too while no client connects.
func TestUpstreamCommandsAgreeWithStatus(t *testing.T) {
	s, _ := startQuiet(t, load(t, "[[upstream]]\nname = 'mail'\naddress = '127.0.0.1:1'\ntls = 'none'\nusers = ['*']\n"))
	list, err := s.admin.Do(t.Context(), admin.ListServers{})
	if err != nil || len(list.Servers) != 1 || len(list.Servers[0].Failing) != 1 || !s.upstreamStats()[0].Down {
		t.Errorf("%+v, %v", list, err)
	}

	s.auth.Authenticate(t.Context(), netip.MustParseAddr("192.0.2.1"), auth.Credentials{User: "Bob", Password: "secret"})
	p := slices.DeleteFunc(s.checkStatus().Problems, func(p status.Problem) bool { return p.Kind == status.NoIMAPListener })
	if len(p) != 1 || !slices.Equal(p[0].Users, []string{"bob"}) {
		t.Errorf("after a login: %+v", p)
	}
}

func TestStatusOfDeadWebhook(t *testing.T) {
	s, _ := startQuiet(t, load(t, `
[[webhook]]
name = "crm"
url = "http://127.0.0.1:1/"
secret = "whsec_MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5"
`))
	if _, err := s.admin.Do(t.Context(), admin.NewUser{Name: "ada", Password: "correct horse"}); err != nil {
		t.Fatal(err)
	}
	if err := s.lmtp.Deliver(t.Context(), "ada", "", strings.NewReader("Subject: x\r\n\r\n")); err != nil {
		t.Fatal(err)
	}
	awaitProblem(t, s, "events_late webhook:crm: send to 127.0.0.1:1")
}

// An unreadyStore answers Ready by a function.
type unreadyStore struct {
	mailstore.Served
	ready func() error
}

func (s unreadyStore) Ready(context.Context) error { return s.ready() }

func TestStatusOfFailingStore(t *testing.T) {
	for want, ready := range map[string]func() error{
		"store_unavailable : ready":     func() error { return &mailbox.Error{Kind: mailbox.Unavailable, Op: "ready"} },
		"store_unavailable : no answer": func() error { <-t.Context().Done(); return t.Context().Err() }, // ignores its time limit
	} {
		s, _ := startQuiet(t, load(t, "[admin]\nprobe_timeout = '10ms'\n"))
		s.store = unreadyStore{s.store, ready}
		awaitProblem(t, s, want)
	}
}

func TestStatusOfRefusedConnections(t *testing.T) {
	c := load(t, "[lmtp]\ntrusted = ['192.0.2.1/32']\n")
	s, _ := startQuiet(t, c)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	var serving sync.WaitGroup
	serving.Go(func() { s.lmtp.Serve(ctx, ln) })
	defer serving.Wait()
	defer stop()
	mta, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer mta.Close()
	awaitProblem(t, s, "clients_refused lmtp: 127.0.0.1: this address is not trusted (lmtp.trusted)")
}

func TestStatusOfFailedReload(t *testing.T) {
	c := load(t, "")
	s, _ := startQuiet(t, c)
	s.file = filepath.Join(filepath.Dir(c.Server.DataDir), "config.toml")
	s.setLevel = func(string) {}
	write(t, s.file, testConfig+"max_per_usr = 5\n")
	s.reload()
	awaitProblem(t, s, "max_per_usr")
	write(t, s.file, testConfig)
	s.reload()
	if problems := problemsOf(t, s); strings.Contains(problems, "reload_failed") {
		t.Error(problems)
	}
}

// TestStatusOfBrokenFiles: the node works on with its earlier keys, but would not start again.
func TestStatusOfBrokenFiles(t *testing.T) {
	t.Parallel()
	s := newTestSite(t)
	s.write("cluster.keys", cluster.NewKey().String())
	c := s.configure("")
	c.TLS.Certificates = []config.Certificate{s.selfSigned("a")}
	c.Cluster.Enabled, c.Cluster.Name, c.Cluster.KeysFile = true, "n1", s.path("cluster.keys")
	c.Cluster.Gossip, c.Cluster.Stream = "127.0.0.1:0", "127.0.0.1:0"
	s.start(c, Options{Shared: new(SharedStore)})

	for _, name := range []string{"a.key", "cluster.keys"} {
		content, err := os.ReadFile(s.path(name))
		s.must(err)
		s.write(name, "broken")
		awaitProblem(t, s.Server, "reload_failed")
		if problems := problemsOf(t, s.Server); !strings.Contains(problems, name) {
			t.Errorf("%s is not named: %s", name, problems)
		}
		s.write(name, string(content))
		testwait.Until(t, "the problem has ended", func() bool { return !strings.Contains(problemsOf(t, s.Server), "reload_failed") })
	}
}

func TestWarningsOfHalfEditedFile(t *testing.T) {
	for want, change := range map[string]func(*config.Config){
		"cluster.join has no effect":       func(c *config.Config) { c.Cluster.Join = []string{"192.0.2.1"} },
		"store.postgres.dsn has no effect": func(c *config.Config) { c.Store.Postgres.DSN = "postgres://db/mail" },
	} {
		c := load(t, "")
		c.Store.Kind = config.StoreNone
		if warnings := unusedSettings(c); len(warnings) > 0 {
			t.Errorf("before the change: %v", warnings)
		}
		change(c)
		if warnings := strings.Join(Warnings(c, ""), "\n"); !strings.Contains(warnings, want) {
			t.Errorf("got %q, want %q", warnings, want)
		}
	}
}
