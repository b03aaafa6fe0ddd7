//go:build linux

package diagnosis

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/netproxy"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// A verdict is the output of "imapd status --json".
type verdict struct {
	Healthy         bool
	Problems, Notes []finding
}

type finding struct {
	Kind, Text, Cause, Remedy, Docs string
	Users, Nodes                    []string
}

// askStatus runs "imapd status", and checks that the exit code agrees with its output.
func askStatus(t *testing.T, n *node.Node) verdict {
	t.Helper()
	out, err := n.Run(t.Context(), "", "status", "--json")
	var v verdict
	if json.Unmarshal([]byte(out), &v) != nil {
		t.Fatalf("status: %v\n%s", err, out)
	}
	exit, failed := errors.AsType[*exec.ExitError](err)
	if v.Healthy != (err == nil) || v.Healthy != (len(v.Problems) == 0) || failed && exit.ExitCode() != 3 {
		t.Fatalf("status: %v\n%s", err, out)
	}
	return v
}

// awaitVerdict asks a node until its status is accepted. It calls traffic before each question.
func awaitVerdict(t *testing.T, n *node.Node, wanted string, traffic func(), accept func(verdict) bool) {
	t.Helper()
	deadline := time.Now().Add(e2e.Soon)
	for {
		if traffic != nil {
			traffic()
		}
		v := askStatus(t, n)
		if accept(v) {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("the status does not show %s: %+v", wanted, v)
		}
		testwait.Pace(t.Context(), 200*time.Millisecond)
	}
}

// awaitFinding waits for a problem or a note whose fields contain all texts.
func awaitFinding(t *testing.T, n *node.Node, traffic func(), kind string, texts ...string) {
	t.Helper()
	matches := func(f finding) bool {
		lacks := func(text string) bool { return !strings.Contains(fmt.Sprint(f), text) }
		return f.Kind == kind && !slices.ContainsFunc(texts, lacks)
	}
	awaitVerdict(t, n, fmt.Sprint(kind, texts), traffic, func(v verdict) bool {
		return slices.ContainsFunc(slices.Concat(v.Problems, v.Notes), matches)
	})
}

func awaitHealthy(t *testing.T, n *node.Node, traffic func()) {
	t.Helper()
	awaitVerdict(t, n, "that all is well", traffic, func(v verdict) bool { return v.Healthy })
}

// A statusLab has two nodes in front of Dovecot, with proxies to Dovecot and to the streams of n2.
type statusLab struct {
	n1, n2          *node.Node
	server          *dovecot.Server
	backend, stream *netproxy.Proxy
	metrics         string // URL, of n1
}

func startStatusLab(t *testing.T, d dovecot.Config, upstream map[string]any) *statusLab {
	t.Helper()
	t.Parallel()
	d.Users, d.Password, d.IdleCheck = []string{e2e.User}, e2e.Password, time.Second
	server, err := dovecot.Start(t.Context(), d)
	if errors.Is(err, dovecot.ErrMissing) && !e2e.Strict() {
		t.Skip(err)
	}
	e2e.Must(t, err)
	t.Cleanup(func() { server.Close() })
	lab := &statusLab{server: server}
	spots := e2e.LoopbackSpots(t, 2)
	listen := func(to string) *netproxy.Proxy {
		r, err := netproxy.Listen("127.0.0.1", to, netproxy.Faults{})
		e2e.Must(t, err)
		t.Cleanup(func() { r.Close() })
		return r
	}
	lab.backend = listen(server.IMAP)
	lab.stream = listen(spots[1].Stream)
	spots[1].ViaStream = lab.stream.Addr()
	admin := e2e.FreeOn(t, 1)
	spots[0].Settings = node.Settings{"admin": {"listen": admin}}
	lab.metrics = "http://" + admin + "/metrics"

	upstream["tls"], upstream["users"] = "none", []string{"*"}
	upstream["address"] = server.IMAP
	if upstream["name"] == "relayed" {
		upstream["address"] = lab.backend.Addr()
	}
	p := e2e.Plan{Repair: "2s", Spots: spots, Settings: node.Settings{
		"store":    {"kind": "none"},
		"imap":     {"plaintext_auth": "always"},
		"upstream": {"mail": upstream},
	}}
	nodes := p.Start(t)
	lab.n1, lab.n2 = nodes[0], nodes[1]
	awaitHealthy(t, lab.n1, nil)
	return lab
}

func (lab *statusLab) wantMetrics(t *testing.T, texts ...string) {
	t.Helper()
	resp, err := http.Get(lab.metrics)
	e2e.Must(t, err)
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	e2e.Must(t, err)
	for _, text := range texts {
		if !strings.Contains(string(page), text) {
			t.Errorf("the metrics lack %s", text)
		}
	}
	if strings.Contains(string(page), e2e.User) {
		t.Error("the metrics name a user")
	}
}

// TestStatusOfDeadBackend: a dead server is found with and without clients, and so is its return.
func TestStatusOfDeadBackend(t *testing.T) {
	lab := startStatusLab(t, dovecot.Config{}, map[string]any{})
	lab.wantMetrics(t, "starling_problems 0")
	lab.server.Crash()
	v := askStatus(t, lab.n1)
	if v.Healthy || v.Problems[0].Kind != "backend_unreachable" || !strings.Contains(v.Problems[0].Cause, "refused") {
		t.Fatalf("the first status after the crash: %+v", v)
	}
	lab.wantMetrics(t, `starling_problem{kind="backend_unreachable",subject="mail/`+lab.server.IMAP+`"} 1`)
	e2e.Must(t, lab.server.Restart(t.Context()))
	awaitHealthy(t, lab.n1, nil)

	e2e.RawLogin(t, lab.n2.IMAP).Command(t, "SELECT INBOX")
	lab.server.Crash()
	awaitFinding(t, lab.n1, nil, "backend_unreachable", e2e.User, "[n1 n2]")
	e2e.Must(t, lab.server.Restart(t.Context()))
	awaitHealthy(t, lab.n1, nil)
}

func TestStatusOfSlowBackend(t *testing.T) {
	lab := startStatusLab(t, dovecot.Config{}, map[string]any{"name": "relayed"})
	c := e2e.RawLogin(t, lab.n1.IMAP)
	c.Command(t, "SELECT INBOX")
	noop := func() { c.Command(t, "NOOP") }
	lab.backend.SetDelay(350 * time.Millisecond) // in each direction
	awaitFinding(t, lab.n2, noop, "backend_slow", e2e.User)
	lab.wantMetrics(t, `starling_problem{kind="backend_slow"`, "starling_server_response_seconds_count")
	lab.backend.SetDelay(0)
	awaitHealthy(t, lab.n2, noop)
}

// TestStatusAtConnectionLimit: on a server without NOTIFY, a user has more mailboxes than connections.
func TestStatusAtConnectionLimit(t *testing.T) {
	// With a higher limit, Dovecot may admit all further connections: it does not count logins in progress.
	lab := startStatusLab(t, dovecot.Config{PerUser: 1, Capability: dovecot.NoQResync}, map[string]any{})
	var clients []*e2e.Raw
	for i := range 5 {
		c := e2e.RawLogin(t, lab.n1.IMAP)
		c.Command(t, fmt.Sprint("CREATE box", i))
		c.Command(t, fmt.Sprint("SELECT box", i))
		clients = append(clients, c)
	}
	awaitFinding(t, lab.n2, nil, "mailboxes_polled", e2e.User, "mail_max_userip_connections")
	awaitFinding(t, lab.n2, nil, "user_limit", e2e.User, "Maximum number of connections")
	for _, c := range clients {
		c.Command(t, "LOGOUT")
	}
	awaitVerdict(t, lab.n2, "that polling has ended", nil, func(v verdict) bool {
		return !slices.ContainsFunc(v.Problems, func(f finding) bool { return f.Kind == "mailboxes_polled" })
	})
}

func TestStatusOfRefusedMaster(t *testing.T) {
	lab := startStatusLab(t, dovecot.Config{Master: "boss"},
		map[string]any{"login": "master", "master_user": "boss", "master_password": "mistyped"})
	for i := range 2 { // further connections are the master's
		c := e2e.RawLogin(t, lab.n1.IMAP)
		c.Command(t, fmt.Sprint("CREATE box", i))
		c.Command(t, fmt.Sprint("SELECT box", i))
	}
	awaitFinding(t, lab.n2, nil, "master_refused", e2e.User)
	e2e.Reconfigure(t, lab.n1, "mistyped", e2e.Password)
	e2e.Reconfigure(t, lab.n2, "mistyped", e2e.Password)
	awaitHealthy(t, lab.n2, nil)
}

func TestStatusOfCutLink(t *testing.T) {
	lab := startStatusLab(t, dovecot.Config{}, map[string]any{})
	lab.stream.SetDelay(3 * time.Second) // the round trips of a handshake take too long
	lab.stream.Cut()
	awaitFinding(t, lab.n1, nil, "link_cut", "between n1 and n2")
	awaitVerdict(t, lab.n1, "that n2 answers by the gossip port", nil, func(v verdict) bool {
		return len(v.Problems) == 1 && v.Problems[0].Kind == "link_cut"
	})
	lab.stream.SetDelay(0)
	awaitHealthy(t, lab.n1, nil)
}

func TestStatusOfDeadNode(t *testing.T) {
	lab := startStatusLab(t, dovecot.Config{}, map[string]any{})
	lab.n2.Kill()
	_, err := lab.n2.Run(t.Context(), "", "status")
	if err == nil || !strings.Contains(err.Error(), "exit status 1: imapd: no server is running") {
		t.Errorf("status of the dead node: %v", err)
	}
	awaitVerdict(t, lab.n1, "the missing node", nil, func(v verdict) bool {
		if v.Healthy {
			t.Fatal("all is well without n2")
		}
		return slices.ContainsFunc(v.Problems, func(f finding) bool { return f.Text == "Node n2 is missing from the cluster." })
	})
	e2e.Must(t, lab.n2.Start(t.Context()))
	awaitHealthy(t, lab.n1, nil)
}

// TestStatusOfFaultyClients: the faults of clients are notes, and no problems.
func TestStatusOfFaultyClients(t *testing.T) {
	lab := startStatusLab(t, dovecot.Config{}, map[string]any{})
	c := e2e.RawLogin(t, lab.n2.IMAP)
	for range 3 {
		c.Try("FETCH 1 FLAGS")
	}
	awaitFinding(t, lab.n1, nil, "bad_commands", e2e.User, "3 bad commands", "FETCH")

	e2e.RawConnect(t, lab.n2.IMAP).Try("LOGIN " + e2e.User + " wrong")
	awaitFinding(t, lab.n1, nil, "logins_refused", e2e.User, "Authentication failed")

	large := e2e.Mail("large") + strings.Repeat("A line of the text.\r\n", 50_000)
	c.Command(t, fmt.Sprintf("APPEND INBOX {%d+}\r\n%s", len(large), large))
	c.Command(t, "SELECT INBOX")
	_, err := io.WriteString(c.Conn, strings.Repeat("a FETCH 1 BODY[]\r\n", 20))
	e2e.Must(t, err)
	awaitFinding(t, lab.n1, nil, "client_stalled", e2e.User)
	awaitHealthy(t, lab.n1, nil)
	lab.wantMetrics(t, "starling_problems 0")
}

func TestStatusOfFullDisk(t *testing.T) {
	t.Parallel()
	disk := t.TempDir()
	if err := syscall.Mount("starling", disk, "tmpfs", 0, "size=16m,mode=0700"); err != nil {
		t.Skipf("cannot mount a small file system here: %v", err)
	}
	t.Cleanup(func() { syscall.Unmount(disk, syscall.MNT_DETACH) })
	n := e2e.StartNode(t, node.Settings{"server": {"data_dir": disk}})
	awaitHealthy(t, n, nil)

	ballast := filepath.Join(disk, "ballast")
	if err := os.WriteFile(ballast, make([]byte, 16<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("filling the disk: %v", err)
	}
	awaitFinding(t, n, nil, "disk_low", "is full", disk)
	deliver := func() { n.Run(t.Context(), e2e.Mail("for a full disk"), "deliver", e2e.User) }
	awaitFinding(t, n, deliver, "store_full", "no space left")
	e2e.Must(t, os.Remove(ballast))
	awaitHealthy(t, n, nil)
}

// TestStatusOfHangingSessions: the server greets and accepts logins, but a user's processes are stuck.
func TestStatusOfHangingSessions(t *testing.T) {
	lab := startStatusLab(t, dovecot.Config{}, map[string]any{})
	e2e.RawLogin(t, lab.n1.IMAP).Command(t, "SELECT INBOX")
	testwait.Until(t, "INBOX is watched", func() bool {
		out, _ := lab.n2.Run(t.Context(), "", "who", e2e.User)
		return regexp.MustCompile(`INBOX .* (IDLE|NOTIFY)`).MatchString(out)
	})
	table, err := lab.server.Doveadm(t.Context(), "", "-f", "tab", "who", "-1")
	e2e.Must(t, err)
	signal := func(s syscall.Signal) {
		for _, row := range strings.Split(strings.TrimSpace(table), "\n")[1:] {
			pid, err := strconv.Atoi(strings.Split(row, "\t")[2])
			e2e.Must(t, err)
			syscall.Kill(pid, s) // it may have ended
		}
	}
	signal(syscall.SIGSTOP)
	defer signal(syscall.SIGCONT)
	testwait.Until(t, "who --check names the session", func() bool {
		out, _ := lab.n2.Run(t.Context(), "", "who", e2e.User, "--check")
		return strings.Contains(out, "does not answer some commands")
	})
	awaitFinding(t, lab.n2, nil, "backend_stuck", e2e.User)
}

// TestStatusWithFaultyConfiguration: a typo does not disable the diagnosis of the running node.
func TestStatusWithFaultyConfiguration(t *testing.T) {
	t.Parallel()
	n := e2e.StartNode(t, nil)
	e2e.Reconfigure(t, n, "[imap]", "[imap]\nmax_per_usr = 5")
	awaitFinding(t, n, nil, "reload_failed", "max_per_usr")
	_, err := n.Run(t.Context(), "", "who", e2e.User)
	e2e.Must(t, err)
	e2e.Reconfigure(t, n, "max_per_usr = 5", "")
	awaitHealthy(t, n, nil)
}
