//go:build unix

// Package pgtest runs temporary PostgreSQL servers for tests and demonstrations. It uses the server
// programs of Debian's package postgresql.
package pgtest

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/starling-mail/starling/e2e/testhost"
)

// ErrMissing is returned if PostgreSQL's server programs are not installed.
var ErrMissing = errors.New("PostgreSQL's server is not installed (Debian: apt-get install postgresql)")

// startTime limits how long a server may take to start or stop.
const startTime = 60 * time.Second

// A Server is a PostgreSQL server on a loopback port. Its data are durable, with fsync on, until
// Close removes them. Only one goroutine may use it.
type Server struct {
	bin, dir string
	addr     string
	password string
	attr     *syscall.SysProcAttr
	settings []string
	log      *os.File
	cmd      *exec.Cmd
	exited   chan struct{} // closed when cmd has ended
}

// binDir returns the directory with initdb and postgres: from PATH, or the newest version in Debian's
// directory for PostgreSQL.
func binDir() (string, error) {
	if p, err := exec.LookPath("initdb"); err == nil {
		p, err = filepath.EvalSymlinks(p) // to the directory with the other programs
		return filepath.Dir(p), err
	}
	dirs, err := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if err != nil || len(dirs) == 0 {
		return "", ErrMissing
	}
	version := func(p string) int {
		n, _ := strconv.Atoi(filepath.Base(filepath.Dir(filepath.Dir(p))))
		return n
	}
	return filepath.Dir(slices.MaxFunc(dirs, func(a, b string) int { return version(a) - version(b) })), nil
}

// Installed reports whether Start finds the server programs.
func Installed() bool {
	_, err := binDir()
	return err == nil
}

// Start creates a server in a temporary directory and starts it. Settings are further lines of its
// configuration ("log_statement = all"). The error is ErrMissing if PostgreSQL is not installed.
// PostgreSQL refuses to run as root, so root starts it as the user postgres or nobody.
func Start(settings ...string) (_ *Server, err error) {
	s := &Server{settings: settings, attr: procAttr()}
	if s.bin, err = binDir(); err != nil {
		return nil, err
	}
	if s.dir, err = os.MkdirTemp("", "starling-postgres-"); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	if os.Geteuid() == 0 {
		if err := s.drop(); err != nil {
			return nil, err
		}
	}
	secret := make([]byte, 16)
	rand.Read(secret)
	s.password = hex.EncodeToString(secret)
	if err := s.init(); err != nil {
		return nil, err
	}
	if s.addr, err = testhost.FreeAddr(); err != nil {
		return nil, err
	}
	if s.log, err = os.Create(filepath.Join(s.dir, "log")); err != nil {
		return nil, err
	}
	return s, s.Run()
}

// Tool returns a command that runs one of PostgreSQL's client programs, such as pg_dump, with this
// server.
func (s *Server) Tool(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(s.bin, program), args...)
	cmd.Dir, cmd.SysProcAttr = s.dir, s.attr
	cmd.Env = append(os.Environ(), "PGHOST=127.0.0.1", "PGPORT="+s.port(), "PGUSER=starling", "PGPASSWORD="+s.password)
	return cmd
}

// Standby creates a streaming standby of a running server and starts it. "SELECT pg_promote()"
// promotes it. Settings are as for Start.
func (s *Server) Standby(settings ...string) (_ *Server, err error) {
	b := &Server{bin: s.bin, password: s.password, attr: s.attr, settings: settings}
	if b.dir, err = os.MkdirTemp("", "starling-postgres-"); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, b.Close())
		}
	}()
	if c := s.attr.Credential; c != nil {
		if err := os.Chown(b.dir, int(c.Uid), int(c.Gid)); err != nil {
			return nil, err
		}
	}
	if out, err := s.Tool("pg_basebackup", "-D", b.data(), "-R", "-c", "fast", "--no-sync").CombinedOutput(); err != nil {
		return nil, fmt.Errorf("pg_basebackup: %w: %s", err, out)
	}
	if b.addr, err = testhost.FreeAddr(); err != nil {
		return nil, err
	}
	if b.log, err = os.Create(filepath.Join(b.dir, "log")); err != nil {
		return nil, err
	}
	return b, b.Run()
}

// Backup makes a base backup of a running server. It replaces the previous backup.
func (s *Server) Backup() error {
	if err := os.RemoveAll(s.backup()); err != nil {
		return err
	}
	if out, err := s.Tool("pg_basebackup", "-D", s.backup(), "-c", "fast", "--no-sync").CombinedOutput(); err != nil {
		return fmt.Errorf("pg_basebackup: %w: %s", err, out)
	}
	return nil
}

// Restore replaces the data of a stopped server by the backup.
func (s *Server) Restore() error {
	if err := os.RemoveAll(s.data()); err != nil {
		return err
	}
	return os.Rename(s.backup(), s.data())
}

func (s *Server) backup() string { return filepath.Join(s.dir, "backup") }

// drop makes the server run as another user than root.
func (s *Server) drop() error {
	u, err := user.Lookup("postgres")
	if err != nil {
		if u, err = user.Lookup("nobody"); err != nil {
			return err
		}
	}
	uid, err := strconv.ParseUint(u.Uid, 10, 32)
	if err != nil {
		return err
	}
	gid, err := strconv.ParseUint(u.Gid, 10, 32)
	if err != nil {
		return err
	}
	s.attr.Credential = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	return os.Chown(s.dir, int(uid), int(gid))
}

func (s *Server) data() string { return filepath.Join(s.dir, "data") }

// init creates the data directory.
func (s *Server) init() error {
	secret := filepath.Join(s.dir, "password")
	if err := os.WriteFile(secret, []byte(s.password), 0o644); err != nil { // other users cannot enter the directory
		return err
	}
	defer os.Remove(secret)
	// SCRAM would cost each connection more than most tests' statements do.
	cmd := exec.Command(filepath.Join(s.bin, "initdb"), "-D", s.data(), "-U", "starling", "--pwfile="+secret,
		"--auth=md5", "--encoding=UTF8", "--locale=C", "--no-sync", "--no-instructions")
	cmd.Dir, cmd.SysProcAttr = s.dir, s.attr
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("initdb: %w: %s", err, out)
	}
	return nil
}

// Addr returns the server's host:port.
func (s *Server) Addr() string { return s.addr }

func (s *Server) port() string { return s.addr[strings.LastIndexByte(s.addr, ':')+1:] }

// URL returns the address of a database on this server, for the server's superuser. The database
// "postgres" always exists.
func (s *Server) URL(database string) string {
	u := url.URL{
		Scheme:   "postgres",
		User:     url.UserPassword("starling", s.password),
		Host:     s.Addr(),
		Path:     database,
		RawQuery: "sslmode=disable",
	}
	return u.String()
}

// Run starts the server again after Stop or Kill, and waits until it answers.
func (s *Server) Run() error {
	args := []string{"-D", s.data(), "-p", s.port(), "-h", "127.0.0.1", "-k", ""}
	// Autovacuum would make the results of test runs differ.
	for _, set := range append([]string{"autovacuum=off", "max_connections=200", "shared_buffers=64MB"}, s.settings...) {
		args = append(args, "-c", set)
	}
	s.cmd = exec.Command(filepath.Join(s.bin, "postgres"), args...)
	s.cmd.Dir = s.dir
	s.cmd.SysProcAttr = s.attr
	s.cmd.Stdout = s.log
	s.cmd.Stderr = s.log
	if err := s.cmd.Start(); err != nil {
		s.cmd = nil
		return err
	}
	exited := make(chan struct{})
	s.exited = exited
	go func(cmd *exec.Cmd) {
		cmd.Wait() // the error does not matter: the clients of the server notice how it ended
		close(exited)
	}(s.cmd)
	return s.ready()
}

// accepts reports whether the pid file is that of the running server, and says that it accepts
// connections.
func (s *Server) accepts() bool {
	const pidLine, statusLine = 0, 7
	b, _ := os.ReadFile(filepath.Join(s.data(), "postmaster.pid"))
	lines := strings.Split(string(b), "\n")
	if len(lines) <= statusLine || lines[pidLine] != strconv.Itoa(s.Pid()) {
		return false
	}
	status := strings.TrimSpace(lines[statusLine])
	return status == "ready" || status == "standby"
}

// ready waits until the server accepts connections.
func (s *Server) ready() error {
	deadline := time.After(startTime)
	for {
		if s.accepts() {
			return nil
		}
		select {
		case <-s.exited:
			return fmt.Errorf("postgres ended immediately: %s", s.tail())
		case <-deadline:
			return fmt.Errorf("postgres did not start: %s", s.tail())
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// tail returns the end of the server's log.
func (s *Server) tail() []byte {
	b, _ := os.ReadFile(s.log.Name())
	if i := len(b) - 2000; i > 0 {
		b = b[i:]
	}
	return bytes.TrimSpace(b)
}

// Stop shuts the server down in "fast" mode, which disconnects clients.
func (s *Server) Stop() error { return s.end(syscall.SIGINT) }

// Kill stops the server as a crash would. The server recovers at the next Run.
func (s *Server) Kill() error { return s.end(syscall.SIGQUIT) }

func (s *Server) end(sig os.Signal) error {
	if s.cmd == nil {
		return nil
	}
	if err := s.cmd.Process.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	select {
	case <-s.exited:
	case <-time.After(startTime):
		s.cmd.Process.Kill()
		<-s.exited
	}
	s.cmd = nil
	return nil
}

// Pid returns the process ID of the running server. Each of its children serves one connection.
func (s *Server) Pid() int { return s.cmd.Process.Pid }

// Close stops the server and removes its directory.
func (s *Server) Close() error {
	err := s.Kill()
	if s.log != nil {
		s.log.Close()
	}
	return errors.Join(err, os.RemoveAll(s.dir))
}
