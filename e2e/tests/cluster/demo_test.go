//go:build unix

package cluster

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2/imapclient"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/pgtest"
	"github.com/starling-mail/starling/e2e/testhost"
)

// A demonstration is a running demo with its output.
type demonstration struct {
	*exec.Cmd
	out  *bufio.Scanner
	temp string // parent of the demo's temporary directories
	said strings.Builder
	errs strings.Builder
}

// demonstrate starts a demo.
func demonstrate(t *testing.T, name string, args ...string) *demonstration {
	t.Helper()
	d := &demonstration{Cmd: exec.Command(name, args...), temp: t.TempDir()}
	if err := os.Chmod(filepath.Dir(d.temp), 0o755); err != nil { // PostgreSQL does not run as root, and its user must be able to enter the directory
		t.Fatal(err)
	}
	d.Env = append(os.Environ(), "TMPDIR="+d.temp)
	d.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	d.Stderr = &d.errs
	out, err := d.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := d.Start(); err != nil {
		t.Fatal(err)
	}
	watchdog := time.AfterFunc(e2e.TestTimeout, func() { d.Process.Signal(syscall.SIGQUIT) })
	t.Cleanup(func() {
		watchdog.Stop()
		d.Process.Kill() // only if the test failed
		d.Wait()
		if t.Failed() {
			t.Logf("%s\n%s", d.said.String(), d.errs.String())
		}
	})
	d.out = bufio.NewScanner(out)
	return d
}

// next reads up to the next line that matches the pattern, and returns its groups.
func (d *demonstration) next(t *testing.T, pattern string) []string {
	t.Helper()
	re := regexp.MustCompile(pattern)
	for d.out.Scan() {
		d.said.WriteString(d.out.Text() + "\n")
		if m := re.FindStringSubmatch(d.out.Text()); m != nil {
			return m
		}
	}
	t.Fatalf("the demo has printed no line like %q", pattern)
	return nil
}

// round matches the line that the probe prints after a round. It has the latencies in all six
// directions between three nodes.
const round = `^\d\d:\d\d:\d\d  n1>n2 [0-9.]+\S?s +n1>n3 [0-9.]+\S?s +n2>n1 [0-9.]+\S?s +n2>n3 [0-9.]+\S?s +n3>n1 [0-9.]+\S?s +n3>n2 [0-9.]+\S?s$`

// end stops the demo like Ctrl-C. No notification may be missing, and no file may be left.
func (d *demonstration) end(t *testing.T) {
	t.Helper()
	if err := d.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	d.next(t, `^FROM +TO +CHANGE`)
	for range 18 {
		if m := d.next(t, `^n\d +n\d +\w+ +(\d+) +0 +(\d+) `); m[1] == "0" || m[2] != "0" {
			t.Errorf("%s", m[0])
		}
	}
	for d.out.Scan() {
		d.said.WriteString(d.out.Text() + "\n")
	}
	if err := d.Wait(); err != nil {
		t.Errorf("ended with %v", err)
	}
	if left, err := os.ReadDir(d.temp); err != nil || len(left) > 0 {
		t.Errorf("temporary files left: %v, %v", left, err)
	}
}

// TestDemo runs three nodes in one process with the embedded store. The probe and other clients
// must see changes made on other nodes. At the end no file may be left.
func TestDemo(t *testing.T) {
	d := demonstrate(t, e2e.Binary, "demo", "--any-port", "--interval", "50ms")
	folder := d.next(t, `share a store in (\S+):$`)[1]
	d.try(t, folder, "n2.toml")
}

// TestDemoProxy does the same with three proxies. They must also notice mail that only the backend gets.
func TestDemoProxy(t *testing.T) {
	d := demonstrate(t, e2e.Binary, "demo", "--proxy", "--any-port", "--interval", "50ms")
	folder := d.next(t, `keeps mail, in (\S+):$`)[1]
	if out := e2e.Run(t, e2e.Binary, "upstream", "list", "-c", filepath.Join(folder, "n1.toml")); !strings.Contains(out, "127.0.0.10:") {
		t.Errorf("backends:\n%s", out)
	}
	d.try(t, folder, "backend.toml")
}

// try follows the demo's instructions, and ends it. deliverTo is the configuration file for a delivery.
func (d *demonstration) try(t *testing.T, folder, deliverTo string) {
	var imaps, plain []string
	for range 3 {
		m := d.next(t, `^  n\d +(127\.0\.0\.1\d) +(\d+) +(\d+) +\d+$`)
		imaps, plain = append(imaps, m[1]+":"+m[2]), append(plain, m[1]+":"+m[3])
	}
	name := d.next(t, `^  Username +(\S+)$`)[1]
	secret := d.next(t, `^  Password +(\S+)$`)[1]
	for range 3 {
		d.next(t, round)
	}

	pem, err := os.ReadFile(filepath.Join(folder, "tls.crt"))
	if err != nil {
		t.Fatal(err)
	}
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(pem)
	told := make(chan uint32, 100)
	one, err := imapclient.DialInsecure(plain[0], nil)
	if err != nil {
		t.Fatal(err)
	}
	three, err := imapclient.DialTLS(imaps[2], &imapclient.Options{TLSConfig: &tls.Config{RootCAs: trusted},
		UnilateralDataHandler: &imapclient.UnilateralDataHandler{Mailbox: func(m *imapclient.UnilateralDataMailbox) {
			if m.NumMessages != nil {
				told <- *m.NumMessages
			}
		}}})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []*imapclient.Client{one, three} {
		defer c.Close()
		if err := c.Login(name, secret).Wait(); err != nil {
			t.Fatal(err)
		}
	}
	e2e.Select(t, three, "INBOX")
	idle, err := three.Idle()
	if err != nil {
		t.Fatal(err)
	}
	e2e.Append(t, one, "INBOX", e2e.Mail("to node three"))
	// Also deliver with a subcommand.
	deliver := exec.CommandContext(t.Context(), e2e.Binary, "deliver", name, "-c", filepath.Join(folder, deliverTo))
	deliver.Stdin = strings.NewReader(e2e.Mail("delivered by a subcommand"))
	if out, err := deliver.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for last := uint32(0); last < 2; { // on a busy machine, one notification may report both
		select {
		case n := <-told:
			if n <= last || n > 2 {
				t.Fatalf("notified of %d messages after %d", n, last)
			}
			last = n
		case <-time.After(e2e.Soon):
			t.Fatalf("no notification after %d messages on node 3", last)
		}
	}
	if err := idle.Close(); err != nil {
		t.Error(err)
	}
	if out := e2e.Run(t, e2e.Binary, "cluster", "members", "-c", filepath.Join(folder, "n3.toml")); strings.Count(out, "out+in") != 2 {
		t.Errorf("members:\n%s", out)
	}

	// Draining node 2 disconnects the probe too. When the drain is ended, the probe connects again.
	two := filepath.Join(folder, "n2.toml")
	e2e.Run(t, e2e.Binary, "cluster", "drain", "--delay", "1ms", "-c", two)
	d.next(t, `^\d\d:\d\d:\d\d  failed: n2: `)
	e2e.Run(t, e2e.Binary, "cluster", "drain", "--off", "-c", two)
	for range 3 {
		d.next(t, round)
	}
	d.end(t)
}

// TestDemoPortTaken checks that a demo with a port in use gives the reason and the solution, and
// leaves no file.
func TestDemoPortTaken(t *testing.T) {
	if l, err := net.Listen("tcp", "127.0.0.12:7947"); err == nil { // otherwise another process uses the port
		defer l.Close()
	}
	d := demonstrate(t, e2e.Binary, "demo")
	for d.out.Scan() {
		t.Error(d.out.Text())
	}
	d.Wait()
	if d.ProcessState.ExitCode() != 1 || !strings.Contains(d.errs.String(), "in use; --any-port listens on free ports instead") {
		t.Errorf("%v\n%s", d.ProcessState, d.errs.String())
	}
	if left, err := os.ReadDir(d.temp); err != nil || len(left) > 0 {
		t.Errorf("temporary files left: %v, %v", left, err)
	}
}

// TestDemoPostgres is like TestDemo for three processes with PostgreSQL, but uses only the probe.
func TestDemoPostgres(t *testing.T) {
	if !pgtest.Installed() && !e2e.Strict() {
		t.Skip(pgtest.ErrMissing)
	}
	program := filepath.Join(t.TempDir(), "demo")
	demo := testhost.Program{Package: "github.com/starling-mail/starling/e2e/demo"}
	e2e.Must(t, demo.Build(t.Context(), program))
	d := demonstrate(t, program, "-imapd", e2e.Binary, "-interval", "50ms")
	db := d.next(t, `over PostgreSQL on (\S+):$`)[1]
	var pids []string
	for range 3 {
		pids = append(pids, d.next(t, `^  n\d +127\.0\.0\.1 +\d+ +\d+ +\d+ +(\d+)$`)[1])
	}
	for range 3 {
		d.next(t, round)
	}
	d.end(t)
	if c, err := net.Dial("tcp", db); err == nil {
		c.Close()
		t.Error("PostgreSQL is still running")
	}
	for _, pid := range pids {
		if _, err := os.Stat("/proc/" + pid); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("process %s is still running: %v", pid, err)
		}
	}
}
