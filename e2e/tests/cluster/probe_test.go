//go:build unix

package cluster

import (
	"bufio"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
)

// probing returns an "imapd probe" command for nodes, with time limits for a busy machine.
func probing(t *testing.T, password string, nodes []string, args ...string) *exec.Cmd {
	t.Helper()
	all := []string{"probe", "--user", e2e.User, "--wait", "60s", "--timeout", "60s", "--max-latency", "60s", "--poll", "20ms", "--interval", "10ms"}
	for _, n := range nodes {
		all = append(all, "--node", n)
	}
	cmd := exec.CommandContext(t.Context(), e2e.Binary, append(all, args...)...)
	cmd.Env = append(os.Environ(), "IMAPD_PROBE_PASSWORD="+password)
	return cmd
}

// probe runs a probe, which must end with this exit code. It returns standard output and standard
// error.
func probe(t *testing.T, cmd *exec.Cmd, code int) (out, complaint string) {
	t.Helper()
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && !ok || cmd.ProcessState.ExitCode() != code {
		t.Fatalf("%v, want code %d; %v\n%s%s", err, code, exit, stdout.String(), stderr.String())
	}
	return stdout.String(), stderr.String()
}

// probeReport is the JSON output of a probe.
type probeReport struct {
	InTime  bool   `json:"in_time"`
	Error   string `json:"error"`
	Rounds  int    `json:"rounds"`
	Figures []struct {
		From, To, Kind      string
		Told, Late, Missing int
		Max                 float64 `json:"max_ms"`
	} `json:"figures"`
}

func readReport(t *testing.T, out string) (r probeReport) {
	t.Helper()
	if err := json.Unmarshal([]byte(out), &r); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return r
}

// TestProbeDovecot runs the probe on another server, with and without IDLE and over each kind of
// connection. The probe must leave nothing behind.
func TestProbeDovecot(t *testing.T) {
	for name, c := range map[string]dovecot.Config{"idle": {}, "poll": {Capability: dovecot.NoIdle}} {
		t.Run(name, func(t *testing.T) {
			c.Users, c.Password, c.IdleCheck = []string{e2e.User}, e2e.Password, time.Second
			s, err := dovecot.Start(t.Context(), c)
			if errors.Is(err, dovecot.ErrMissing) && !e2e.Strict() {
				t.Skip(err)
			}
			if err != nil {
				t.Fatal(err)
			}
			defer func() {
				if err := s.Close(); err != nil {
					t.Error(err)
				}
			}()
			nodes := []string{"imaps://" + s.IMAPS, "imap://" + s.IMAP, "plain://" + s.IMAP}
			probed := nodes
			if c.Capability == "" {
				probed = nodes[:2] // fewer, to save time: this Dovecot delays each notification by half a second
			}
			out, _ := probe(t, probing(t, e2e.Password, probed, "--upstream-ca", s.CertFile, "--upstream-name", "localhost", "--count", "1"), 0)
			if lines := strings.Split(out, "\n"); len(lines) != 1+len(probed)*(len(probed)-1)*3+1 || !strings.HasPrefix(out, "FROM ") {
				t.Errorf("%s", out)
			}
			boxes, err := os.ReadDir(s.Mail("ada"))
			if err != nil {
				t.Fatal(err)
			}
			for _, b := range boxes {
				if strings.Contains(b.Name(), "probe") {
					t.Errorf("%s was not deleted", b.Name())
				}
			}

			if c.Capability != "" { // without IDLE there are no notifications between polls
				out, _ := probe(t, probing(t, e2e.Password, nodes[2:], "--node", nodes[2], "--count", "1", "--wait", "10ms", "--poll", "1h", "--json"), 1)
				if r := readReport(t, out); r.InTime || len(r.Figures) == 0 || r.Figures[0].Missing == 0 || !strings.Contains(out, `"missing": true`) {
					t.Errorf("missing notifications are not reported: %s", out)
				}
			}
			_, complaint := probe(t, probing(t, "guess", nodes[2:], "--node", nodes[2]), 2)
			if !strings.Contains(complaint, "login of "+e2e.User) {
				t.Errorf("wrong password: %s", complaint)
			}
			_, complaint = probe(t, probing(t, e2e.Password, nodes[:2]), 2)
			if !strings.Contains(complaint, "certificate") {
				t.Errorf("the probe's error about a certificate from an unknown authority: %s", complaint)
			}
		})
	}
}

// TestProbeCluster checks that the probe sees each change on all other nodes. While one node is
// dead, rounds fail, but the probe still measures the others. It recovers when the node is back. At
// SIGINT it prints the figures so far.
func TestProbeCluster(t *testing.T) {
	nodes := e2e.StartCluster(t, 3, "2s")
	var addrs []string
	for _, n := range nodes {
		addrs = append(addrs, "plain://"+n.IMAP)
	}
	out, _ := probe(t, probing(t, e2e.Password, addrs, "--json", "--count", "5"), 0)
	r := readReport(t, out)
	if !r.InTime || r.Rounds != 5 || len(r.Figures) != 6*3 {
		t.Errorf("%s", out)
	}
	for _, f := range r.Figures {
		if f.Told != 5 || f.From == f.To {
			t.Errorf("%+v", f)
		}
	}
	list, err := e2e.Login(t, nodes[1], nil).List("", "*probe*", &imap.ListOptions{}).Collect()
	if err != nil || len(list) > 0 {
		t.Errorf("temporary mailboxes left: %v, %v", list, err)
	}

	cmd := probing(t, e2e.Password, addrs, "--count", "0", "--verbose", "--retry", "100ms")
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	var stderr, said strings.Builder
	cmd.Stderr = &stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	watchdog := time.AfterFunc(e2e.TestTimeout, func() { cmd.Process.Signal(syscall.SIGQUIT) })
	defer watchdog.Stop()
	in := bufio.NewScanner(stdout)
	next := func(pattern string) {
		t.Helper()
		re := regexp.MustCompile(pattern)
		for in.Scan() {
			said.WriteString(in.Text() + "\n")
			if re.MatchString(in.Text()) {
				return
			}
		}
		t.Fatalf("no line %s\n%s%s", pattern, said.String(), stderr.String())
	}
	const whole = `1>2 \S+ +1>3 \S+ +2>1 \S+ +2>3 \S+ +3>1 \S+ +3>2 `
	next(whole)
	nodes[2].Kill()
	next("failed: " + addrs[2] + ": .*refused")
	next(`1>2 \S+ +2>1 \S+$`)
	if err := nodes[2].Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	next(whole)
	if err := cmd.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	next("^FROM ")
	next(`^\d+ of \d+ rounds failed:$`)
	next(` times, .*: ` + addrs[2] + `: .*refused`)
	for in.Scan() {
	}
	cmd.Wait()
	if code := cmd.ProcessState.ExitCode(); code != 1 || stderr.Len() > 0 {
		t.Errorf("code %d\n%s%s", code, said.String(), stderr.String())
	}
	list, err = e2e.Login(t, nodes[0], nil).List("", "*probe*", &imap.ListOptions{}).Collect()
	if err != nil || len(list) > 0 {
		t.Errorf("temporary mailboxes left: %v, %v", list, err)
	}
}
