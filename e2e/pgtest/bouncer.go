//go:build unix

package pgtest

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/starling-mail/starling/e2e/testhost"
)

// ErrNoBouncer is returned if PgBouncer is not installed.
var ErrNoBouncer = errors.New("PgBouncer is not installed (Debian: apt-get install pgbouncer)")

// A Bouncer is a PgBouncer in front of a Server.
type Bouncer struct {
	server *Server
	dir    string
	addr   string
	cmd    *exec.Cmd
	exited chan struct{} // closed when cmd has ended
}

// Bounce starts PgBouncer on a free loopback port. Settings are further lines of its configuration
// ("pool_mode = session").
func (s *Server) Bounce(settings ...string) (_ *Bouncer, err error) {
	program, err := exec.LookPath("pgbouncer")
	if err != nil {
		return nil, ErrNoBouncer
	}
	b := &Bouncer{server: s}
	if b.addr, err = testhost.FreeAddr(); err != nil {
		return nil, err
	}
	if b.dir, err = os.MkdirTemp("", "starling-pgbouncer-"); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, b.Close())
		}
	}()
	users := filepath.Join(b.dir, "users")
	config := filepath.Join(b.dir, "pgbouncer.ini")
	log := filepath.Join(b.dir, "log")
	host, port, _ := net.SplitHostPort(b.addr)
	lines := []string{
		"[databases]",
		"* = host=127.0.0.1 port=" + s.port(),
		"[pgbouncer]",
		"listen_addr = " + host,
		"listen_port = " + port,
		"unix_socket_dir =",
		"auth_type = scram-sha-256",
		"auth_file = " + users,
		"logfile = " + log,
	}
	lines = append(lines, settings...)
	files := map[string]string{
		users:  fmt.Sprintf("%q %q\n", "starling", s.password),
		config: strings.Join(lines, "\n") + "\n",
		log:    "",
	}
	for path, text := range files {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			return nil, err
		}
	}
	if c := s.attr.Credential; c != nil { // PgBouncer refuses to run as root
		for _, path := range []string{b.dir, users, config, log} {
			if err := os.Chown(path, int(c.Uid), int(c.Gid)); err != nil {
				return nil, err
			}
		}
	}
	b.cmd = exec.Command(program, "-q", config)
	b.cmd.Dir, b.cmd.SysProcAttr = b.dir, s.attr
	if err := b.cmd.Start(); err != nil {
		b.cmd = nil
		return nil, err
	}
	exited := make(chan struct{})
	b.exited = exited
	go func() {
		b.cmd.Wait() // the error does not matter: the clients notice how it ended
		close(exited)
	}()
	for deadline := time.After(startTime); ; {
		if nc, err := net.Dial("tcp", b.addr); err == nil {
			return b, nc.Close()
		}
		select {
		case <-exited:
			text, _ := os.ReadFile(log)
			return nil, fmt.Errorf("pgbouncer ended immediately: %s", text)
		case <-deadline:
			return nil, errors.New("pgbouncer did not start")
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// URL is like Server.URL, but the connections go through PgBouncer.
func (b *Bouncer) URL(database string) string {
	u, err := url.Parse(b.server.URL(database))
	if err != nil {
		panic(err) // the server has just formatted it
	}
	u.Host = b.addr
	return u.String()
}

// Close stops PgBouncer and removes its directory.
func (b *Bouncer) Close() error {
	if b.cmd != nil {
		if err := b.cmd.Process.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
			return err
		}
		<-b.exited
	}
	return os.RemoveAll(b.dir)
}
