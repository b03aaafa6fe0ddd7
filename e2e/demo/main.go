// Demo runs three nodes of Starling, each as a process, with a PostgreSQL server in a temporary
// directory, and a probe. `make demo-postgres` calls it. `imapd demo` does the same in one process,
// without PostgreSQL.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/pgtest"
)

const (
	size   = 3
	user   = "alice@localhost"
	prober = "bob@localhost" // user of the probe

	stopTime = 30 * time.Second
)

func main() {
	imapd := flag.String("imapd", "bin/imapd", "path of the built `program`")
	interval := flag.Duration("interval", 2*time.Second, "pause between the probe's rounds")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends this program immediately, and PostgreSQL with it
	err := run(ctx, *imapd, *interval)
	if err != nil && !errors.Is(err, context.Canceled) {
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(1)
	}
}

// A demo holds the running servers.
type demo struct {
	imapd     string
	folder    string
	nodes     []*node.Node
	passwords map[string]string
}

// run starts everything and waits until ctx ends. It then stops everything in the opposite order.
func run(ctx context.Context, imapd string, interval time.Duration) (err error) {
	if imapd, err = filepath.Abs(imapd); err != nil {
		return err
	}
	folder, err := os.MkdirTemp("", "starling-demo-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(folder)) }()
	db, err := pgtest.Start()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Stop(), db.Close()) }()
	d := &demo{imapd: imapd, folder: folder, passwords: map[string]string{}}
	defer func() { err = errors.Join(err, node.Close(d.nodes)) }()
	if err := d.start(ctx, db.URL("postgres")); err != nil {
		return err
	}
	for _, name := range []string{user, prober} {
		d.passwords[name] = strings.ToLower(rand.Text()[:12])
		if err := d.nodes[0].AddUser(ctx, name, d.passwords[name]); err != nil {
			return err
		}
	}
	d.introduce(os.Stdout, db.Addr())
	return d.probe(ctx, interval)
}

// start starts the nodes.
func (d *demo) start(ctx context.Context, dsn string) (err error) {
	d.nodes, err = node.StartCluster(ctx, d.imapd, d.folder, size, node.Settings{
		"server":  {"log_level": "error"},
		"auth":    {"default_domain": "localhost"},
		"imap":    {"plaintext_auth": "loopback", "max_connections": 500},
		"store":   {"kind": "postgres", "postgres": map[string]any{"dsn": dsn, "blobs": filepath.Join(d.folder, "blobs")}},
		"cluster": {"profile": "local"},
	})
	return err
}

// introduce prints the addresses of the nodes and a first example.
func (d *demo) introduce(w io.Writer, db string) {
	fmt.Fprintf(w, "\nA cluster of three nodes is running, each as a process, over PostgreSQL on %s:\n\n", db)
	fmt.Fprint(w, "  NODE  HOSTNAME   SSL/TLS  STARTTLS  LMTP   PROCESS\n")
	port := func(addr string) string { return addr[strings.LastIndexByte(addr, ':')+1:] }
	for i, n := range d.nodes {
		fmt.Fprintf(w, "  n%d    127.0.0.1  %-7s  %-8s  %-5s  %d\n", i+1, port(n.IMAPS), port(n.IMAP), port(n.LMTP), n.PID())
	}
	fmt.Fprintf(w, `
In Thunderbird: New Account > Email, then Configure manually: IMAP, hostname and a port
from the table, SSL/TLS (accept the self-signed certificate), Normal password, username
%s, password %s. In another terminal, deliver a message on node 3, and show the
cluster as node 2 sees it:

  printf 'Subject: Hello\n\nIt works.\n' | %[3]s deliver %[1]s -c %[4]s
  %[3]s cluster members -c %[5]s

Meanwhile a probe is logged in on each node as %[6]s. It appends, flags and expunges a
message on each node, and measures how soon the other nodes report this to their clients.
n1>n2 is the longest of the three delays from n1 to n2. Ctrl-C stops everything.

`, user, d.passwords[user], d.imapd, d.nodes[2].ConfigFile, d.nodes[1].ConfigFile, prober)
}

// probe runs "imapd probe" until ctx ends.
func (d *demo) probe(ctx context.Context, interval time.Duration) error {
	args := []string{"probe", "--user", prober, "--count", "0", "--verbose", "--interval", interval.String(), "--max-latency", "10s"}
	for i, n := range d.nodes {
		args = append(args, "--node", fmt.Sprintf("n%d=plain://%s", i+1, n.IMAP))
	}
	cmd := exec.CommandContext(ctx, d.imapd, args...)
	cmd.Env = append(os.Environ(), "IMAPD_PROBE_PASSWORD="+d.passwords[prober])
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // only this program receives Ctrl-C from the terminal
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = stopTime
	err := cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 1 {
		return nil // a notification was late or a round failed; the probe has printed it
	}
	return err
}
