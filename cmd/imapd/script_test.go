package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/testsupport/emptystore"
)

func TestMain(m *testing.M) {
	testscript.Main(m, map[string]func(){"imapd": main})
}

// testConfig is a configuration that listens only on Unix sockets and hashes passwords cheaply.
// With the default reserve, each start would fill more than 40 MiB with zeros.
const testConfig = `store.reserve = "1MiB"
[server]
data_dir = "data"
log_format = "json"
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

// TestScripts runs the scripts in testdata/script, with a server. It is not parallel, because its
// commands change the working directory and the environment of this process.
func TestScripts(t *testing.T) {
	runScripts(t, "socket", new(inProcess).run)
}

// TestScriptProcesses runs the scripts with a process for each command, with and without a server.
func TestScriptProcesses(t *testing.T) {
	t.Parallel()
	testhost.SkipUnlessThorough(t)
	for _, mode := range []string{"direct", "socket"} {
		t.Run(mode, func(t *testing.T) { runScripts(t, mode, execImapd) })
	}
}

// runScripts runs all scripts. In the mode "socket", the command "server" starts a server, and
// subcommands use its control socket. In the mode "direct", it does nothing, and subcommands open the
// store themselves.
func runScripts(t *testing.T, mode string, runner scriptRunner) {
	if testing.Short() {
		t.Skip("runs hundreds of commands, slowly with the race detector")
	}
	dir, err := filepath.Abs("testdata/script")
	if err != nil {
		t.Fatal(err)
	}
	testscript.Run(t, testscript.Params{
		Dir:                 dir,
		RequireExplicitExec: true,
		Setup: func(e *testscript.Env) error {
			e.Setenv("IMAPD_CONFIG", filepath.Join(e.WorkDir, "config.toml"))
			e.Setenv("MODE", mode)
			e.Setenv("GOGC", "400") // most commands then end before their first garbage collection
			return os.WriteFile(filepath.Join(e.WorkDir, "config.toml"), []byte(testConfig), 0o600)
		},
		Condition: func(cond string) (bool, error) { return cond == mode, nil },
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"run":    runner.checkSuccess,
			"code":   runner.checkCode,
			"server": startServer,
			"stopped": func(ts *testscript.TestScript, neg bool, _ []string) {
				ts.Check(awaitNobody(filepath.Join(ts.Getenv("WORK"), "data", "control.sock")))
			},
		},
	})
}

// startServer starts "imapd serve" in the mode "socket", and stops it at the end of the script.
func startServer(ts *testscript.TestScript, neg bool, args []string) {
	if ts.Getenv("MODE") != "socket" {
		return
	}
	cmd := exec.Command("imapd", "serve")
	cmd.Dir = ts.Getenv("WORK")
	cmd.Env = append(os.Environ(), "IMAPD_CONFIG="+ts.Getenv("IMAPD_CONFIG"))
	data := filepath.Join(cmd.Dir, "data")
	if _, err := os.Stat(data); errors.Is(err, os.ErrNotExist) {
		ts.Check(emptystore.Create(data))
	}
	log, err := os.Create(filepath.Join(cmd.Dir, "server.log"))
	ts.Check(err)
	cmd.Stderr = log
	ts.Check(cmd.Start())
	ts.Defer(func() {
		defer log.Close()
		cmd.Process.Signal(os.Interrupt)
		if err := cmd.Wait(); err != nil {
			b, _ := os.ReadFile(log.Name())
			ts.Logf("server: %v\n%s", err, b)
		}
	})
	ts.Check(awaitSocket(filepath.Join(data, "control.sock")))
}

// awaitSocket waits until a server listens on the socket.
func awaitSocket(path string) error {
	return eventually(func() error {
		conn, err := net.Dial("unix", path)
		if err == nil {
			conn.Close()
		}
		return err
	})
}

// awaitNobody waits until no server listens on the socket.
func awaitNobody(path string) error {
	return eventually(func() error {
		conn, err := net.Dial("unix", path)
		if err != nil {
			return nil
		}
		conn.Close()
		return errors.New("somebody listens on " + path)
	})
}

// testTimeout is how long a test waits for an expected event. It is long, because the machine may be
// busy.
const testTimeout = time.Minute

// eventually calls f until it succeeds, or fails after a time limit.
func eventually(f func() error) error {
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	interval := 10 * time.Millisecond
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		err := f()
		if err == nil {
			return nil
		}
		select {
		case <-tick.C:
			interval = min(interval+interval/10, 200*time.Millisecond) // f may run a whole command
			tick.Reset(interval)
		case <-ctx.Done():
			return fmt.Errorf("still failing at the time limit: %w", err)
		}
	}
}

// leafSerial dials with TLS and returns the serial number of the certificate.
func leafSerial(addr string) (string, error) {
	conn, err := tls.Dial("tcp", addr, &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		return "", err
	}
	defer conn.Close()
	return conn.ConnectionState().PeerCertificates[0].SerialNumber.String(), nil
}
